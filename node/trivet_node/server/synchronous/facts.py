"""Collects what the machine of synchronous replication needs to know about the running node."""

from trivet_node.cluster.nodes import FAIL, same_shard
from trivet_node.cluster.slot_ledger import missing_agreements
from trivet_node.persistence.aof import ON
from trivet_node.replication.failover import IN_PROGRESS
from trivet_node.server.failover import recovery
from trivet_node.server.state import Server
from trivet_node.server.synchronous import mode
from trivet_node.server.synchronous.machine.acknowledgements import Progress
from trivet_node.server.synchronous.machine.effects import NodeFacts
from trivet_node.server.synchronous.machine.in_sync_set import Peer
from trivet_wire.addresses import came_through_unix_socket, host_and_port, is_loopback
from trivet_wire.record.messages import Member
from trivet_wire.silence import NO_LIMIT_MS


def collect(server: Server) -> NodeFacts:
    config, replication = server.config, server.replication
    is_primary, derives_limits = server.role.is_primary, server.synchronous.voting.derives_limits()
    progress = server.held_replies.acknowledgements.progress
    return NodeFacts(
        now_ms=now_ms(server),
        is_primary=is_primary,
        offset=replication.history.offset,
        address=_own_address(server),
        shard_id=shard_id(server),
        is_mode_on=(config.replication_mode == "sync" and not mode.gives_way(server, now_ms(server)))
        or _has_rival(server),
        may_take_over=config.replica_priority != 0,
        min_replicas=config.min_replicas_to_write if is_primary and config.min_replicas_max_lag else 0,
        peers=tuple(_peer(server, name, each, derives_limits) for name, each in progress.items()),
        granted_until_ms=server.local_member.granted_until_ms,
        obstacle=_obstacle(server),
        has_diverged=replication.divergence != "",
        lacks_slots=lacks_slots(server),
        successor=replication.failover.member if is_primary and replication.failover.state == IN_PROGRESS else "",
        waiting_ms=server.held_replies.waiting_ms(),
        is_stopping=server.shutdown.is_waiting(),
        lacks_users=server.shared_users.is_behind,
        peers_seen_ms=server.held_replies.now_ms,
    )


def now_ms(server: Server) -> int:
    return server.stopwatch.clock.monotonic_ms()


def shard_id(server: Server) -> str:
    return "" if server.cluster is None else server.cluster.state.myself.shard_id


def lacks_slots(server: Server) -> bool:
    return server.cluster is not None and not server.cluster.state.myself.is_voter()


def _has_rival(server: Server) -> bool:
    """Return whether this node's predecessor has not stepped down yet. Without the mode, it could renew its claim."""
    if server.cluster is None or server.role.is_replica or not server.synchronous.in_sync.members():
        return False
    myself = server.cluster.state.myself
    others = [node for node in server.cluster.state.nodes.values() if node is not myself and same_shard(node, myself)]
    return any(node.is_primary() and node.flags & FAIL == 0 for node in others)


def _obstacle(server: Server) -> str:
    if server.aof.state != ON:
        return "the append-only file is not complete yet"
    if server.cluster is not None and (missing := missing_agreements(server.cluster.state)):
        address, remedy = host_and_port(missing[0].host, missing[0].port), f"CLUSTER FORGET {missing[0].id}"
        return f"{address} has not confirmed the slots of this primary. If its shard is gone for good: {remedy}"
    if server.cluster is not None and server.cluster.state.table.offers and not server.cluster.state.table.ledger:
        return "a slot move is about to end"
    return "a replica may have newer data" if _awaits_replicas(server) else ""


def _awaits_replicas(server: Server) -> bool:
    """Return whether this primary has restarted, and does not know yet whether it has the newest data."""
    if server.cluster is None:
        return recovery.is_under_way(server)
    return server.cluster.state.loaded_history_id != "" and server.cluster.state.must_keep_replicas()


def _peer(server: Server, name: str, progress: Progress, derives_limits: bool) -> Peer:
    node, _, data_id = name.partition(".")
    replica, seen_ms = progress.replica, server.held_replies.now_ms
    address = "" if replica is None else host_and_port(replica.host(), replica.listening_port)
    return Peer(
        Member(node, data_id, address),
        late_ms=progress.late_ms(seen_ms),
        silent_ms=progress.silent_ms(seen_ms),
        silence_limit_ms=progress.silence_limit.limit_ms() if derives_limits else NO_LIMIT_MS,
        is_connected=replica is not None
        and replica.knows_who_leads
        and data_id != ""
        and (name + address).isprintable(),
        has_disconnected=replica is None and progress.offset >= 0,
        has_all_acknowledged=server.held_replies.has_all_acknowledged(name),
    )


def _own_address(server: Server) -> str:
    if server.cluster is not None and server.cluster.state.myself.host:
        return host_and_port(server.cluster.state.myself.host, server.cluster.state.myself.port)
    config = server.config
    clients = [server.clients[number] for number in server.synchronous.voting.links() if number in server.clients]
    hosts = [_host_of(one.local_address) for one in clients if not came_through_unix_socket(one.local_address)]
    in_sync = server.synchronous.in_sync
    # The recorded host is better than one that only a sentinel on this machine can use.
    recorded = [_host_of(one.address) for one in in_sync.members() if one.node == in_sync.myself.node]
    candidates = [host for host in hosts if not is_loopback(host)] + recorded + hosts + ["localhost"]
    port = config.replica_announce_port or (config.tls_replication and config.tls_port) or config.port
    return host_and_port(config.replica_announce_ip or candidates[0], port)


def _host_of(address: str) -> str:
    return address.rpartition(":")[0].strip("[]")
