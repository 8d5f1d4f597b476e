"""The fields of INFO replication about the in-sync set. Redis has none of them."""

from trivet_node.config.in_sync import sync_conflict
from trivet_node.server.replication.divergence import info_text
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.server.synchronous import facts, mode
from trivet_node.server.synchronous.machine.in_sync_set import State, member_name
from trivet_wire.units import MS_PER_S, US_PER_MS


def in_sync_fields(server: Server) -> list[tuple[str, str]]:
    in_sync = server.synchronous.in_sync
    fields = [
        ("replication_mode", server.config.replication_mode or "async"),
        ("replication_mode_named", "1" if mode.is_chosen(server) else "0"),
    ]
    if in_sync.state is State.OFF or server.checks & CHECK_LOADING != 0:
        reason = "" if server.config.replication_mode else server.synchronous.obstacle or sync_conflict(server.config)
        return [*fields, ("sync_reason", info_text(reason))] if reason else fields
    decided = in_sync.configuration
    state, reason = _state_and_reason(server)
    held = server.held_replies
    slow = [one for one in in_sync.members() if held.acknowledgements.is_slow(member_name(one), held.now_ms)]
    return [
        *fields,
        ("sync_state", state),
        ("sync_reason", info_text(reason) if reason else ""),
        ("sync_record_id", "" if decided is None else decided.id),
        ("sync_record_version", "0" if decided is None else str(decided.version)),
        ("sync_voters", "0" if decided is None else str(len(decided.voters))),
        ("sync_voter_kind", "nodes" if server.synchronous.voting.has_node_voters() else "sentinels"),
        ("sync_node_id", in_sync.myself.node),
        ("sync_data_id", in_sync.myself.data_id),
        ("sync_first_start", "1" if server.synchronous.is_first_start else "0"),
        ("sync_is_member", "1" if in_sync.is_member() else "0"),
        ("sync_members", str(len(in_sync.members()))),
        ("sync_member_addresses", " ".join(info_text(one.address) for one in in_sync.members())),
        ("sync_slow_members", " ".join(info_text(one.address) for one in slow)),
        ("sync_waits", str(held.waits)),
        ("sync_wait_usec", str(held.waited_ms * US_PER_MS)),
        ("sync_oldest_wait_ms", str(held.waiting_ms())),
        ("sync_held_bytes", str(held.held_bytes)),
        ("sync_held_clients", str(len(held.held_clients()))),
        ("sync_closed_clients", str(held.closed_clients)),
    ]


def _wait_reason(server: Server) -> str:
    link = server.replication.primary_link
    reason = server.synchronous.wait_reason(facts.collect(server), link is not None and link.client is not None)
    held = server.held_replies
    if not reason and held.waiting_ms() >= MS_PER_S and server.synchronous.voting.lacks_voters():
        return f"a member is silent. Its removal is {server.synchronous.wait_for_voters()}"
    if not reason and held.is_stalled:
        remedy = "Only if they are gone for good: FAILOVER ACCEPT-LOSS"
        return f"waiting for the members or for a majority of {server.synchronous.voters_name()}. {remedy}"
    if not reason and link is not None and server.aof.data_at_risk():
        return f"the append-only file may lack writes: {server.aof.data_at_risk()}"
    return reason


def _state_and_reason(server: Server) -> tuple[str, str]:
    in_sync = server.synchronous.in_sync
    state = in_sync.state
    reason = _wait_reason(server)
    if state in (State.STARTING, State.PROMOTING):
        return str(state.value), reason
    if reason:
        return "waiting", reason
    if state is State.LEADS and (server.config.replication_mode != "sync" or in_sync.proposes_end()):
        return (
            "stopping",
            f"waiting for a majority of {server.synchronous.voters_name()} to end synchronous replication",
        )
    if server.config.replication_mode == "async" and not in_sync.is_member():
        return "active", "it has replication-mode async"
    return "active", sync_conflict(server.config)
