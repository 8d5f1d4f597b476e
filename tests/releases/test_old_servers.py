"""Servers older than 0.10 are refused, with the remedy. test_rolling_upgrade.py shows that 0.10 gets in.

Release 0.10 stands in for them, with the version number of 0.9. On the cluster bus, the two send the same.
"""

import pytest

from tests.releases.servers import TIMEOUT_S, cluster_of, running, server_of, upgrade, wait_until_follows
from tests.releases.versions import CHECKOUT
from tests.support.advice import advised
from tests.support.cluster_processes import is_ok
from tests.support.clusters import form_cluster
from tests.support.commands import run_trivet
from tests.support.processes import HOST, wait_until
from tests.support.servers import info

pytestmark = pytest.mark.long

REFUSAL = "runs a Trivet older than 0.10. Stop all servers for the upgrade, or upgrade to 0.10 first"


def make_old(server):
    """Let a server of the release report 0.9.0 from its next start on."""
    metadata = server.directory / "old" / "trivet-0.9.0.dist-info" / "METADATA"
    metadata.parent.mkdir(parents=True)
    metadata.write_text("Metadata-Version: 2.1\nName: trivet\nVersion: 0.9.0\n")
    server.command[1] = server.command[1].replace("=", f"={metadata.parents[1]}:", 1)
    return server


def test_an_old_node_does_not_join_a_cluster_until_its_upgrade(release, tmp_path):
    new, old = (server_of(version, "node", tmp_path, "cluster-enabled yes") for version in (CHECKOUT, release))
    command = list(old.command)
    with running(new, make_old(old)):
        form_cluster([new])
        done = run_trivet("cluster", "add-node", f"{HOST}:{old.port}", f"{HOST}:{new.port}", "--yes")
        assert (done.returncode, REFUSAL in done.stderr) == (1, True)
        assert old.call("CLUSTER", "MEET", HOST, new.port) == b"OK"
        wait_until(lambda: f"at {HOST}:{old.port}: it {REFUSAL}" in new.log(), TIMEOUT_S, "the refusal")
        assert len(new.call("CLUSTER", "NODES").splitlines()) == 1
        old.stop()
        old.command = command
        old.start()
        assert old.call("CLUSTER", "MEET", HOST, new.port) == b"OK"
        wait_until(lambda: old.call("CLUSTER", "MYID") in new.call("CLUSTER", "NODES"), TIMEOUT_S, "0.10 joins")


def test_the_first_upgraded_node_of_an_old_cluster_with_a_password_names_the_remedy(release, tmp_path):
    with cluster_of(release, tmp_path, 2, 0, "masterauth word") as (first, second):
        second.stop()
        make_old(second).start()
        assert second.call("CONFIG", "SET", "requirepass", "word") == b"OK"
        upgrade(first)
        wait_until(lambda: REFUSAL in first.log(), TIMEOUT_S, "the refusal")
        assert not is_ok(first)
        upgrade(second)
        wait_until(lambda: is_ok(first) and is_ok(second), TIMEOUT_S, "both nodes serve")


@pytest.mark.parametrize(
    "is_old", [False, pytest.param(True, marks=pytest.mark.xfail(strict=True, reason="only INFO tells 0.9 from 0.10"))]
)
def test_an_upgrade_needs_no_right_to_run_info(release, tmp_path, is_old):
    """docs/security.md gives `masteruser` only these rights. A refusal would split such a cluster of 0.10."""
    lines = ("user copier on >word +psync +replconf +ping", "masteruser copier", "masterauth word")
    with cluster_of(release, tmp_path, 2, 0, *lines) as (first, second):
        if is_old:
            second.stop()
            make_old(second).start()
        upgrade(first)
        wait_until(lambda: REFUSAL in first.log() or is_ok(first), TIMEOUT_S, "the decision")
        assert (REFUSAL in first.log()) == is_old
        assert is_old or f"{HOST}:{second.port} does not tell its release (NOPERM" in first.log()


def test_a_sentinel_promotes_no_old_replica_and_the_check_names_it(release, tmp_path):
    primary = server_of(CHECKOUT, "node", tmp_path, "repl-diskless-sync-delay 0")
    replica = make_old(server_of(release, "node", tmp_path, f"replicaof {HOST} {primary.port}"))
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
