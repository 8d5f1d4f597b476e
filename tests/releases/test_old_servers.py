"""Servers older than the last release are refused, with the remedy. test_rolling_upgrade.py shows who gets in."""

import pytest

from tests.releases.servers import TIMEOUT_S, cluster_of, running, server_of, upgrade, wait_until_follows
from tests.releases.versions import CHECKOUT, TOO_OLD, install
from tests.support.advice import advised
from tests.support.cluster_processes import is_ok
from tests.support.clusters import form_cluster
from tests.support.commands import run_trivet
from tests.support.processes import HOST, wait_until
from tests.support.servers import info

pytestmark = pytest.mark.release

REFUSAL = "runs a Trivet older than 0.11. Stop all servers for the upgrade, or upgrade to 0.11 first"


def test_an_old_node_does_not_join_a_cluster_until_its_upgrade(release, tmp_path):
    new, old = (server_of(version, "node", tmp_path, "cluster-enabled yes") for version in (CHECKOUT, install(TOO_OLD)))
    with running(new, old):
        form_cluster([new])
        done = run_trivet("cluster", "add-node", f"{HOST}:{old.port}", f"{HOST}:{new.port}", "--yes")
        assert (done.returncode, REFUSAL in done.stderr) == (1, True)
        assert old.call("CLUSTER", "MEET", HOST, new.port) == b"OK"
        wait_until(lambda: f"at {HOST}:{old.port}: it {REFUSAL}" in new.log(), TIMEOUT_S, "the refusal")
        assert len(new.call("CLUSTER", "NODES").splitlines()) == 1
        old.stop()
        old.command = [*release.trivet, *old.command[-2:]]
        old.start()
        assert old.call("CLUSTER", "MEET", HOST, new.port) == b"OK"
        wait_until(lambda: old.call("CLUSTER", "MYID") in new.call("CLUSTER", "NODES"), TIMEOUT_S, "it joins")


def test_the_first_upgraded_node_of_an_old_cluster_with_a_password_names_the_remedy(tmp_path):
    with cluster_of(install(TOO_OLD), tmp_path, 2, 0, "masterauth word") as (first, second):
        assert second.call("CONFIG", "SET", "requirepass", "word") == b"OK"
        upgrade(first)
        wait_until(lambda: REFUSAL in first.log(), TIMEOUT_S, "the refusal")
        assert not is_ok(first)
        upgrade(second)
        wait_until(lambda: is_ok(first) and is_ok(second), TIMEOUT_S, "both nodes serve")


def test_a_sentinel_promotes_no_old_replica_and_the_check_names_it(tmp_path):
    primary = server_of(CHECKOUT, "node", tmp_path, "repl-diskless-sync-delay 0")
    replica = server_of(install(TOO_OLD), "node", tmp_path, f"replicaof {HOST} {primary.port}")
    sentinel = server_of(CHECKOUT, "sentinel", tmp_path, f"sentinel monitor m {HOST} {primary.port} 1")
    with running(primary, replica):
        wait_until_follows(replica, primary)
        with running(sentinel):
            wait_until(lambda: f"{replica.port} of 'm': it {REFUSAL}" in sentinel.log(), TIMEOUT_S, "the refusal")
            assert str(sentinel.call("SENTINEL", "FAILOVER", "m")).startswith("NOGOODSLAVE")
            with advised(primary, "old-release", "Upgrade it"):
                upgrade(replica)
            wait_until(lambda: sentinel.call("SENTINEL", "FAILOVER", "m") == b"OK", TIMEOUT_S, "the failover begins")
            wait_until(lambda: info(replica)["role"] == "master", TIMEOUT_S, "the replica is promoted")
