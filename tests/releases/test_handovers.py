"""A synchronous primary hands over to a member of another release, and gets its role back."""

import pytest

from tests.releases.servers import TIMEOUT_S, running, server_of
from tests.releases.versions import CHECKOUT, install
from tests.support.processes import HOST, wait_until
from tests.support.servers import info


def hand_over(primary, member):
    wait_until(lambda: info(primary).get("sync_members") == "2", TIMEOUT_S, "the replica is a member")
    count = primary.call("INCR", "count")
    assert primary.call("FAILOVER") == b"OK"
    wait_until(lambda: info(member)["role"] == "master", TIMEOUT_S, "the member takes over")
    assert int(member.call("GET", "count")) == count


@pytest.mark.release
def test_a_node_that_knows_invitations_only_in_handshakes(tmp_path):
    lines = ("appendonly yes", "replication-mode sync")
    new = server_of(CHECKOUT, "node", tmp_path, *lines)
    old = server_of(install("0.7"), "node", tmp_path, *lines, f"replicaof {HOST} {new.port}")
    sentinels = [server_of(CHECKOUT, "sentinel", tmp_path, f"sentinel monitor m {HOST} {new.port} 2") for _ in range(3)]
    with running(new, old, *sentinels):
        hand_over(new, old)
        hand_over(old, new)
