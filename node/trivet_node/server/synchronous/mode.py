"""The mode of a node that names no `replication-mode`.

follow    The node has `sync` while its shard has members, or may be about to get them.
begin     A primary begins the mode by itself as soon as nothing speaks against it: see _obstacle().
give way  A mode that no user has chosen must trap nobody. So the primary ends it if an operator's command to any
          node of the shard needs that, or if it can never have voters again. It begins the mode anew when it can.

CONFIG REWRITE stores `sync` only if a user has chosen it for the shard. A primary that has lost its data files then
does not serve at once, and empty. Otherwise the file stays one that Redis can read.
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.cluster.nodes import same_shard
from trivet_node.cluster.options import IN_SYNC
from trivet_node.config.in_sync import sync_conflict
from trivet_node.replication.member_messages import ASYNC, READY
from trivet_node.replication.replicas import ONLINE, Replica
from trivet_node.server.state import Server
from trivet_node.server.synchronous import bus
from trivet_wire.addresses import host_and_port
from trivet_wire.pushes import HELLO_CHANNEL

# An obstacle is logged when it has lasted for this time. Most end sooner, while the servers find each other.
_LOGGED_AFTER_MS: Final = 5000
# A sentinel sends something each second. One that votes offers that well within this time after it has connected.
_OFFER_MS: Final = 3000
_CONNECTION_PREFIX: Final = b"sentinel-"
_SHORT_ID_LENGTH: Final = 8
_NO_REPLICA: Final = "this primary has no replica"


def adopt(server: Server, now_ms: int) -> None:
    config, machine = server.config, server.synchronous
    if config.replication_mode and not machine.is_mode_adopted:
        return
    is_shard_on = machine.is_shard_synchronous() or _has_lost_configuration(server)
    is_alone = server.cluster is None and not server.replication.replicas.connected and not machine.voting.links()
    may_begin = not is_shard_on and server.role.is_primary and not is_alone
    obstacle = _obstacle(server, now_ms) if may_begin else ""
    is_on = (is_shard_on or (may_begin and not obstacle)) and not sync_conflict(config)
    machine.adopt_mode(is_on)
    config.replication_mode = "sync" if is_on else ""
    if is_on and may_begin:
        obstacle = machine.first_obstacle
    has_slots = server.cluster is None or server.cluster.state.myself.is_voter()
    if machine.note_obstacle(obstacle if has_slots else "", now_ms, _LOGGED_AFTER_MS):
        server.log.warning(f"Replication is asynchronous, so a failover can lose acknowledged writes: {obstacle}")


def is_chosen(server: Server) -> bool:
    """Return whether a user has named the mode of this node, or that of its shard."""
    machine = server.synchronous
    return server.config.replication_mode != "" and (not machine.is_mode_adopted or machine.is_shard_mode_chosen)


def may_give_way(server: Server) -> bool:
    """Return whether this node has the mode, although no user has named it for the node or for its shard."""
    return server.config.replication_mode == "sync" and not is_chosen(server)


def gives_way(server: Server, now_ms: int) -> bool:
    """Return whether this primary must end a mode that no user has chosen."""
    machine, voting = server.synchronous, server.synchronous.voting
    if server.role.is_replica or not may_give_way(server):
        return False
    if now_ms < machine.gives_way_until_ms:
        return True
    if server.cluster is not None and voting.has_node_voters():
        return not bus.has_enough_nodes(server.cluster.state)
    return voting.lacks_voters_for_long() and _is_watched_without_votes(server, now_ms)


def why_no_member(replica: Replica) -> str:
    """Return why a replica that has its data can never become a member as it is; empty if it can."""
    if replica.member or replica.readiness == READY:
        return ""
    if not replica.readiness:
        return "is Redis, Valkey or Trivet 0.11"
    return "has replication-mode async" if replica.readiness == ASYNC else "lacks a setting, which its INFO names"


def _has_lost_configuration(server: Server) -> bool:
    """Return whether this primary knows only from nodes.conf or the bus that its shard has members."""
    if server.cluster is None or server.role.is_replica or server.synchronous.voting.decided() is not None:
        return False
    state = server.cluster.state
    return any(IN_SYNC in node.metadata and same_shard(node, state.myself) for node in state.other_nodes())


def _obstacle(server: Server, now_ms: int) -> str:
    """Return why this primary does not begin the mode by itself; empty if it does."""
    if now_ms < server.synchronous.gives_way_until_ms:
        return "an operator's command has ended the mode"
    return sync_conflict(server.config) or _obstacle_of_nodes(server) or _obstacle_of_voters(server, now_ms)


def _obstacle_of_nodes(server: Server) -> str:
    # Backups and `redis-cli --replica` announce no port.
    replicas = [one for one in server.replication.replicas.connected if one.listening_port]
    for replica in replicas:
        if reason := why_no_member(replica) if replica.state == ONLINE else "is copying the data":
            return f"the replica {replica.name()} {reason}"
    if server.cluster is None:
        return "" if replicas else _NO_REPLICA
    state = server.cluster.state
    for node in filter(bus.is_older, state.other_nodes()):
        return f"the node {host_and_port(node.host, node.port)} is Trivet 0.11"
    known = state.replicas_of(state.myself)
    if len(replicas) < sum(not node.is_failing() for node in known):
        return "a replica is not connected"
    # In a synchronous cluster, slots must not move to a shard that keeps no ledger.
    is_new = not known and server.synchronous.voting.decided() is None
    return "" if replicas or (is_new and any(IN_SYNC in one.metadata for one in state.other_nodes())) else _NO_REPLICA


def _obstacle_of_voters(server: Server, now_ms: int) -> str:
    voting = server.synchronous.voting
    if count := len(_other_sentinels(server)):
        return f"{count} of its sentinels are those of Redis or Valkey or have connected without the right to REPLCONF"
    if any(report.replaces_voters is None for report in voting.sentinels()):
        return "a sentinel is Trivet 0.11"
    obstacle = voting.sentinels_obstacle(now_ms)
    if obstacle and server.cluster is not None:
        return (reason := bus.obstacle(server)) and f"{reason} and too few sentinels monitor the cluster"
    return obstacle or voting.first_obstacle(now_ms)


def _other_sentinels(server: Server) -> set[bytes]:
    """Return the short IDs of the sentinels that listen to this node's hello messages, and do not offer their vote."""
    listeners = server.pubsub.channels.subscribers.get(HELLO_CHANNEL.encode(), {}).values()
    names = {_short_id(one) for one in listeners if one.is_sentinel()}
    return names - {one.voter[:_SHORT_ID_LENGTH].encode() for one in server.synchronous.voting.sentinels()}


def _is_watched_without_votes(server: Server, now_ms: int) -> bool:
    """A subscription proves nothing: that of a voter stays open during a cut, and returns before its vote does."""
    others = _other_sentinels(server)
    return bool(others) and any(
        one.is_sentinel() and now_ms - one.last_active_ms < _OFFER_MS < one.last_active_ms - one.created_ms
        for one in server.clients.values()
        if _short_id(one) in others and not one.channels
    )


def _short_id(sentinel: Client) -> bytes:
    return sentinel.name.removeprefix(_CONNECTION_PREFIX)[:_SHORT_ID_LENGTH]
