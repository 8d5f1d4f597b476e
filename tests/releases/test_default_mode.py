"""A deployment of release 0.10 that names no replication mode gets the default at its upgrade, and loses nothing."""

import contextlib

import pytest

from tests.operation.site import DURABLE, LIKE_REDIS, Site, durability
from tests.releases.servers import running, server_of, upgrade
from tests.releases.versions import install, output_of
from tests.support.processes import HOST
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long


@pytest.fixture
def site(tmp_path):
    """A cluster that `trivet up` of release 0.10 has started with its defaults."""
    with contextlib.closing(Site(tmp_path)) as site:
        variable = f"XDG_STATE_HOME={tmp_path / 'state'}"
        options = ("--dir", site.folder, "--port", 0, "--sentinel-port", 0, "--primaries", 1, "--down-after-ms", 10_000)
        output_of("env", variable, *install("0.10").trivet, "up", "--detach", *options)
        with site.client() as client:
            site.write(client, 100)
        yield site


@pytest.mark.parametrize(("options", "wanted"), [((), DURABLE), (("--no-sync",), LIKE_REDIS)])
def test_up_upgrades_a_whole_cluster(site, options, wanted):
    for given in (options, ()):
        site.trivet("down")
        site.up(*given)
        assert durability(site) == wanted
    site.compare()


def test_up_switches_when_the_last_node_is_upgraded(site):
    with site.writes(retry_lost="safe"):
        for server in (*site.plan.sentinels, *reversed(site.plan.nodes)):
            if server in site.plan.nodes:
                assert "before 0.11" in site.up()
            site.trivet("restart", server.name)
        assert "no failover loses" in site.up()
    assert durability(site) == DURABLE
    site.compare()


def test_form_switches_when_the_last_node_is_upgraded(tmp_path):
    release, site = install("0.10"), Site(tmp_path)
    lines = ("cluster-enabled yes", "appendonly yes", "cluster-replica-no-failover yes", "shutdown-on-sigterm failover")
    nodes = [server_of(release, "node", tmp_path, *lines) for _ in range(2)]
    monitor = f"sentinel monitor-cluster trivet {HOST} {nodes[0].port} 2"
    sentinels = [server_of(release, "sentinel", tmp_path, monitor) for _ in range(3)]
    addresses = [Address(HOST, node.port) for node in nodes]
    form = ["form", *addresses, *(f"--sentinel={HOST}:{sentinel.port}" for sentinel in sentinels)]
    with running(*nodes, *sentinels):
        output_of(*release.trivet, *form)
        assert nodes[0].call("SET", "key", "kept") == b"OK"
        for server in (*sentinels, *reversed(nodes)):
            if server in nodes:
                assert "before 0.11" in site.trivet(*form)
            upgrade(server)
        assert "no failover loses" in site.trivet(*form)
        assert durability(site, addresses) == DURABLE
        assert b"kept" in [node.call("GET", "key") for node in nodes]
