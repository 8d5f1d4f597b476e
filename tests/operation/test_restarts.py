"""A rebalance, restarts node by node, and a node that is replaced at its address."""

import shutil
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.operation.site import TIMEOUT_S, Site, used_site
from tests.support.processes import wait_until
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with used_site(tmp_path_factory.mktemp("site"), "--primaries", 2, password="secret") as used:
        yield used


def test_an_interrupted_rebalance_runs_again(site: Site) -> None:
    command = [sys.executable, "-m", "trivet_deploy.cli", "cluster", "rebalance", str(site.address), "--yes"]
    before = site.primaries()[0].slots
    with site.writes():
        with subprocess.Popen([*command, "--password", site.password]) as first:
            wait_until(lambda: site.primaries()[0].slots != before, TIMEOUT_S, "the first slots have moved")
            first.kill()
        site.trivet("cluster", "rebalance", site.address, "--threshold", 0, "--yes")
    site.wait_until_settled()
    assert [len(node.owned_slots()) for node in site.primaries()] == [8192, 8192]
    site.compare()


def test_restarts_node_by_node(site: Site) -> None:
    def restart(address: Address) -> None:
        site.trivet("restart", address)
        site.wait_until_settled()

    primaries, replicas = site.primaries(), site.replicas()
    with site.writes():
        for replica in replicas:
            restart(replica.address)
        for replica in replicas:
            site.fail_over(replica.address)
        for server in (*primaries, *site.plan.sentinels):
            restart(server.address)
    assert [node.id for node in site.replicas()] == [node.id for node in primaries]
    site.compare()


def test_a_primary_hands_over_at_its_shutdown(site: Site) -> None:
    primary = site.primaries()[0]
    site.call(primary.address, "CONFIG", "SET", "shutdown-on-sigterm", "failover")
    with site.writes():
        site.trivet("restart", primary.address)
        site.wait_until_settled()
    assert primary.id in [node.id for node in site.replicas()]
    site.compare()


@pytest.mark.release
def test_a_node_is_replaced_at_its_address_and_gets_the_secret_of_the_bus(site: Site) -> None:
    lost = site.replicas()[0]
    _, secret = site.call(lost.address, "CONFIG", "GET", "cluster-secret")
    assert len(secret) == 64
    folder = site.folder / f"node-{lost.address.port}"
    with site.writes():
        site.trivet("kill", lost.address)
        shutil.rmtree(folder)
        site.up()
    site.wait_until_settled()
    assert lost.address in [node.address for node in site.replicas()]
    assert lost.id not in [node.id for node in site.nodes()]
    assert {site.call(node.address, "CONFIG", "GET", "cluster-secret")[1] for node in site.nodes()} == {secret}
    assert (folder / "redis.conf").stat().st_mode & 0o077 == 0
    site.compare()
