"""The PINGs of a primary to its replicas."""

from tests.support.replication import ReplicationNode, synchronized

_SECOND_MS = 1000
_HOUR_MS = 3600 * _SECOND_MS


def pinging_primary(period_s: int) -> ReplicationNode:
    """Return a primary with a replica that has just got a PING."""
    primary = ReplicationNode("P", repl_ping_replica_period=period_s)
    synchronized(ReplicationNode("R"), primary)
    primary.tick(_HOUR_MS)
    return primary


def pings(primary: ReplicationNode, milliseconds: int) -> bool:
    """Return whether the primary sends a PING when its clock has moved by `milliseconds`."""
    before = primary.replication_info("master_repl_offset")
    primary.tick(milliseconds)
    return primary.replication_info("master_repl_offset") != before


def test_a_primary_pings_its_replicas_periodically() -> None:
    primary = pinging_primary(10)
    assert not pings(primary, 9 * _SECOND_MS)
    assert pings(primary, _SECOND_MS)


def test_a_shorter_period_applies_at_once() -> None:
    primary = pinging_primary(3600)
    assert not pings(primary, 2 * _SECOND_MS)
    primary.run("CONFIG SET repl-ping-replica-period 1")
    assert pings(primary, _SECOND_MS)


def test_pings_continue_when_the_system_clock_was_set_back() -> None:
    primary = pinging_primary(10)
    primary.step_clock(-_HOUR_MS)
    assert pings(primary, 10 * _SECOND_MS)


def test_a_new_replica_gets_its_first_ping_after_a_whole_period() -> None:
    primary = ReplicationNode("P", repl_ping_replica_period=10)
    synchronized(ReplicationNode("R"), primary)
    assert not pings(primary, 9 * _SECOND_MS)
    assert pings(primary, _SECOND_MS)
