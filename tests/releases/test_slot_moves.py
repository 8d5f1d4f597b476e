"""A slot moves atomically between this checkout and the last release."""

import pytest

from tests.releases.servers import (
    TIMEOUT_S,
    cluster_of,
    make_synchronous,
    running,
    server_of,
    upgrade,
)
from tests.support.processes import HOST, wait_until
from trivet_wire.reply_parsing import as_dict
from trivet_wire.slots import key_slot

SLOT = key_slot(b"b")


def begin_move(source, target):
    target_id = target.call("CLUSTER", "MYID")
    assert source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target_id) == b"OK"


def latest_move(source):
    return as_dict(source.call("CLUSTER", "GETSLOTMIGRATIONS")[0])


def move_atomically(source, target):
    begin_move(source, target)
    wait_until(lambda: latest_move(source)[b"state"] in (b"success", b"failed"), TIMEOUT_S, "the move ends")
    assert latest_move(source)[b"state"] == b"success"


def interrupt_offer(source, target):
    """Break the connection of a move when the source cannot know whether the target has claimed the slot."""
    assert target.call("DEBUG", "SLOTMIGRATION", "PREVENT-FAILOVER", 1) == b"OK"
    begin_move(source, target)
    wait_until(lambda: latest_move(source)[b"state"] in (b"failover-granted", b"failed"), TIMEOUT_S, "the offer")
    target.call("CLIENT", "KILL", "TYPE", "normal")
    wait_until(lambda: latest_move(source)[b"state"] == b"failed", TIMEOUT_S, "the target has answered")
    assert target.call("DEBUG", "SLOTMIGRATION", "PREVENT-FAILOVER", 0) == b"OK"


@pytest.mark.release
def test_a_source_learns_the_outcome_of_an_offer_from_the_other_release(release, tmp_path):
    with cluster_of(release, tmp_path, 2, 0, "appendonly yes", "enable-debug-command local") as (new, old):
        upgrade(new)
        line = f"sentinel monitor-cluster shop {HOST} {old.port} 2"
        with running(*[server_of(release, "sentinel", tmp_path, line) for _ in range(3)]):
            make_synchronous(new, old)
            wait_until(lambda: new.call("SET", "b", 1) == b"OK", TIMEOUT_S, "the upgraded node serves")
            for source, target in ((new, old), (old, new)):
                interrupt_offer(source, target)
                assert latest_move(source)[b"message"] == b"The target has not taken over the slots"
                assert source.call("GET", "b") == b"1"
                move_atomically(source, target)
                assert target.call("GET", "b") == b"1"
