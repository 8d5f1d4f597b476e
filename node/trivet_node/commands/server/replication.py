"""REPLICAOF, PSYNC, ROLE, WAIT and WAITAOF. (Redis: replication.c.)"""

from functools import partial
from typing import Final

from trivet_node.clients.client import IN_TRANSACTION, REPLICA, Client
from trivet_node.command import (
    ADMIN,
    FAST,
    LOADING,
    NO_ASYNC_LOADING,
    NO_MULTI,
    NOSCRIPT,
    STALE,
    Command,
    CommandError,
)
from trivet_node.commands.arguments import integer, integer_in, parse_timeout_ms
from trivet_node.replication.handshake import (
    FAILOVER,
    RECOVERY,
    TAKES_NEWER_DATA,
    TORN,
)
from trivet_node.replication.primary_link import CONNECTED
from trivet_node.replication.recovery import Offer
from trivet_node.replication.replicas import ONLINE, Replica
from trivet_node.replication.role import Cause
from trivet_node.server.failover import failover, promotion, recovery, roles
from trivet_node.server.persistence import aof
from trivet_node.server.replication import divergence, sync
from trivet_node.server.replication.replica import require_loaded
from trivet_node.server.replication.wait import AofWait, ReplicaWait, request_acknowledgements
from trivet_node.server.scripting.running import gateway_of
from trivet_node.server.state import Server
from trivet_node.server.synchronous import driver as synchronous
from trivet_node.server.synchronous import orders
from trivet_node.server.synchronous.machine.in_sync_set import State
from trivet_node.values.strings import parse_integer
from trivet_wire import errors
from trivet_wire.host.steps import declare_step

_PORT_MAX: Final = 65535

_TOOK_OVER: Final = declare_step("FAILOVER: the target is the primary, and has not replied")


def replicaof(server: Server, client: Client, arguments: list[bytes]) -> None:
    """REPLICAOF host port | NO ONE."""
    if server.config.cluster_enabled:
        raise CommandError(b"ERR REPLICAOF not allowed in cluster mode.")
    is_promotion = arguments[1].lower() == b"no" and arguments[2].lower() == b"one"
    # Sentinels have replaced this primary. It would lose all writes that it accepted after its failover had failed.
    is_replaced = client.is_sentinel() and server.role.is_primary and not is_promotion
    if failover.is_under_way(server) and not is_replaced and not failover.may_give_way(server):
        raise CommandError(b"ERR REPLICAOF not allowed while failing over.")
    if is_promotion:
        _become_primary(server, client)
    elif client.flags & REPLICA != 0:
        raise CommandError(b"ERR Command is not valid when client is a replica.")
    else:
        _become_replica(server, client, arguments)


def _become_primary(server: Server, client: Client) -> None:
    if client.is_sentinel() and recovery.is_copying(server):
        # Only an operator cuts the copy short. If this node has stepped down, it is now the primary that copies again.
        roles.keep_primary(server, Cause.RECOVERY)
        client.order = b""
        client.reply.ok()
        return
    if client.is_sentinel() and server.role.is_replica:
        promotion.check_order(server, client)
    client.order = b""
    require_loaded(server)
    if orders.promote(server, client):
        return
    if server.role.is_replica:
        server.log.notice(f"This node becomes a primary, because of REPLICAOF NO ONE from '{_describe(client)}'")
        roles.become_primary(server, Cause.REPLICAOF)
        recovery.end(server)
        failover.give_way(server)
        synchronous.advance(server)
    client.reply.ok()


def _become_replica(server: Server, client: Client, arguments: list[bytes]) -> None:
    port = parse_integer(arguments[2])
    if port is None or not 0 <= port <= _PORT_MAX:
        raise CommandError(b"ERR Invalid master port")
    host = arguments[1].decode(errors="surrogateescape")
    if server.synchronous.in_sync.state is not State.LEADS:
        _replicate(server, client, host, port)
    elif not orders.end_unchosen_mode(server, client, partial(_replicate, server, client, host, port)):
        raise CommandError(b"ERR This node is the primary of an in-sync set. Use FAILOVER, or replication-mode async")


def _replicate(server: Server, client: Client, host: str, port: int) -> None:
    recovery.end(server)
    primary_link = server.replication.primary_link
    is_same = primary_link is not None and primary_link.host.lower() == host.lower() and primary_link.port == port
    if is_same and not server.replication.divergence and not failover.is_under_way(server):
        roles.keep_primary(server, Cause.REPLICAOF)
        _accept_loss(server, client)
        client.reply.simple(b"OK Already connected to specified master")
        return
    roles.become_replica(server, host, port, Cause.REPLICAOF)
    _accept_loss(server, client)
    failover.give_way(server)
    server.log.notice(f"This node now replicates {host}:{port}, because of REPLICAOF from '{_describe(client)}'")
    client.reply.ok()


def _accept_loss(server: Server, client: Client) -> None:
    if not client.is_sentinel():
        roles.give_up_data(server)


def psync(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PSYNC replicationid offset [FAILOVER | RECOVERY | TORN]."""
    purpose = arguments[3].upper() if len(arguments) > 3 else b""
    next_offset = parse_integer(arguments[2])
    if purpose == FAILOVER and not _is_successor_already(server, client, arguments[1], next_offset):
        _replace_primary(server, client, arguments[1], next_offset)
    is_recovery = purpose == RECOVERY and _has_newer_data(server, arguments[1], next_offset)
    if _may_synchronize(server, client, is_recovery or server.role.is_recovering()):
        if next_offset is None:
            raise CommandError(errors.NOT_AN_INTEGER)
        replica = server.replication.replicas.get_or_create(client)
        offer = _offer_of(replica, arguments[1], next_offset)
        if recovery.take_newer_data(server, offer, purpose == TORN):
            raise CommandError(TAKES_NEWER_DATA)
        recovery.save_only_copy(server, replica, offer)
        sync.synchronize_replica(server, client, arguments[1], next_offset)


def _offer_of(replica: Replica, replication_id: bytes, next_offset: int) -> Offer:
    return Offer(replica.host(), replica.listening_port, replication_id.lower(), next_offset)


def _is_successor_already(server: Server, client: Client, replication_id: bytes, next_offset: int | None) -> bool:
    """Return whether this node is a primary with all data of the one that asks it to take over.

    The reply to an earlier request was lost, or this node has restarted as a primary. A refusal would make two
    primaries. Raises CommandError while it still copies that data; the other node then asks again.
    """
    if server.role.is_recovering():
        raise CommandError(TAKES_NEWER_DATA)
    if next_offset is None or server.role.is_replica or client.flags & REPLICA != 0:
        return False
    if server.cluster is not None or server.synchronous.in_sync.members() or failover.is_under_way(server):
        return False
    replica = server.replication.replicas.get_or_create(client)
    if recovery.take_newer_data(server, _offer_of(replica, replication_id, next_offset), False):
        raise CommandError(TAKES_NEWER_DATA)
    history = server.replication.history
    return replication_id.lower() != history.id and history.can_continue(replication_id, next_offset)


def _replace_primary(server: Server, client: Client, replication_id: bytes, next_offset: int | None) -> None:
    """Replace our primary, which has requested this failover."""
    if client.flags & REPLICA != 0:
        return
    server.log.warning(f"Failover request received for replid {replication_id.decode(errors='replace')}.")
    if server.role.is_primary:
        raise CommandError(b"ERR PSYNC FAILOVER can't be sent to a master.")
    if server.config.cluster_enabled:
        raise CommandError(b"ERR PSYNC FAILOVER not allowed in cluster mode.")
    if replication_id.lower() != server.replication.history.id:
        raise CommandError(b"ERR PSYNC FAILOVER replid must match my replid.")
    divergence.refuse_promotion(server)
    if server.synchronous.in_sync.members():
        raise CommandError(b"ERR PSYNC FAILOVER can't replace the primary of an in-sync set.")
    if next_offset is None:
        raise CommandError(errors.NOT_AN_INTEGER)
    link = server.role.link
    if link is not None and not link.has_had_stream() and server.replication.history.offset + 1 < next_offset:
        # The primary has chosen this node for what an earlier process had. FORCE accepts only a target that lags.
        raise CommandError(b"ERR This replica has restarted with older data than its master has.")
    roles.become_primary(server, Cause.FAILOVER)
    synchronous.advance(server)
    server.log.notice(f"This node is a primary now, because its primary '{_describe(client)}' has handed over")
    server.reach(_TOOK_OVER)


def _has_newer_data(server: Server, replication_id: bytes, next_offset: int | None) -> bool:
    """Return whether this replica's data descend from those of its primary, which has restarted."""
    is_known = next_offset is not None and server.replication.history.can_continue(replication_id, next_offset)
    return is_known and server.role.is_replica


def sync_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SYNC."""
    if _may_synchronize(server, client):
        server.replication.replicas.get_or_create(client).uses_sync = True
        sync.synchronize_replica(server, client, b"?", -1)


def _may_synchronize(server: Server, client: Client, is_recovery: bool = False) -> bool:
    if client.flags & REPLICA != 0:
        return False
    if failover.is_under_way(server) and not is_recovery:
        raise CommandError(b"NOMASTERLINK Can't SYNC while failing over")
    primary_link = server.replication.primary_link
    replica = server.replication.replicas.find(client)
    if sync.waits_to_lead(server) and not (replica is not None and sync.is_backup(server, replica)):
        raise CommandError(b"NOMASTERLINK Can't SYNC while this node is not the primary of its in-sync set")
    if primary_link is not None and primary_link.state != CONNECTED and not is_recovery:
        raise CommandError(b"NOMASTERLINK Can't SYNC while not connected with my master")
    if replica is not None and not replica.wants_keys and not replica.accepts_eof:
        raise CommandError(b"ERR Filtered replica requires EOF capability")
    return True


def role(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ROLE."""
    reply = client.reply
    primary_link = server.role.reported_link()
    if primary_link is not None:
        reply.array(5)
        reply.bulk(b"slave")
        reply.bulk_text(primary_link.host)
        reply.integer(primary_link.port)
        reply.bulk_text(primary_link.state_name())
        reply.integer(server.replication.applied_offset() if primary_link.state == CONNECTED else -1)
        return
    online = server.replication.replicas.in_state(ONLINE)
    reply.array(3)
    reply.bulk(b"master")
    reply.integer(server.replication.history.offset)
    reply.array(len(online))
    for replica in online:
        reply.bulk_array([replica.host().encode(), b"%d" % replica.listening_port, b"%d" % replica.acknowledged])


def wait(server: Server, client: Client, arguments: list[bytes]) -> None:
    """WAIT numreplicas timeout-ms."""
    if server.role.is_replica:
        raise CommandError(
            b"ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is "
            b"configured to be writable (which is not the default) writes to replicas are just local and are not "
            b"propagated."
        )
    wanted = integer(arguments[1])
    timeout_at_ms = parse_timeout_ms(server, arguments[2])
    _adopt_writes_of_caller(server, client)
    replica_wait = ReplicaWait(client, timeout_at_ms, server.replication.replicas, client.write_offset, wanted)
    count = replica_wait.count()
    if count >= wanted or client.flags & IN_TRANSACTION != 0 or server.call_depth > 1:
        client.reply.integer(count)
        return
    server.blocking.block(replica_wait)
    request_acknowledgements(server)


def waitaof(server: Server, client: Client, arguments: list[bytes]) -> None:
    """WAITAOF numlocal numreplicas timeout-ms."""
    is_local = integer_in(arguments[1], 0, 1) == 1
    wanted = parse_integer(arguments[2])
    if wanted is None or wanted < 0:
        raise CommandError(b"ERR value is out of range, must be positive")
    timeout_at_ms = parse_timeout_ms(server, arguments[3])
    if server.role.is_replica:
        raise CommandError(
            b"ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just "
            b"local and are not propagated."
        )
    aof.flush(server)
    _adopt_writes_of_caller(server, client)
    aof_wait = AofWait(client, timeout_at_ms, server, is_local, wanted)
    if aof_wait.is_over() or server.call_depth > 1:
        aof_wait.time_out()
        return
    server.blocking.block(aof_wait)
    request_acknowledgements(server)


def _adopt_writes_of_caller(server: Server, client: Client) -> None:
    """Let a client inside a script or a transaction ask about all writes that its caller has made so far."""
    caller = gateway_of(server).caller if server.scripts.is_running() else None
    if server.propagation.has_write and server.propagation.has_effects():
        # These writes reach the stream and the file only at the end of the script or transaction.
        client.write_offset = server.replication.history.offset + 1
        client.aof_write = server.aof.next_write
    elif caller is not None:
        client.write_offset = caller.write_offset
        client.aof_write = caller.aof_write


def _describe(client: Client) -> str:
    name = client.name.decode(errors="replace")
    return f"id={client.id} addr={client.address} laddr={client.local_address} fd={client.fd} name={name}"


COMMANDS: Final[tuple[Command, ...]] = (
    Command("replicaof", 3, replicaof, ADMIN | NOSCRIPT | STALE | NO_ASYNC_LOADING),
    Command("slaveof", 3, replicaof, ADMIN | NOSCRIPT | STALE | NO_ASYNC_LOADING),
    Command("psync", -3, psync, ADMIN | NOSCRIPT | NO_ASYNC_LOADING | NO_MULTI),
    Command("sync", 1, sync_, ADMIN | NOSCRIPT | NO_ASYNC_LOADING | NO_MULTI),
    Command("role", 1, role, NOSCRIPT | LOADING | STALE | FAST, "admin dangerous"),
    Command("wait", 3, wait, 0, "connection"),
    Command("waitaof", 4, waitaof, 0, "connection"),
)
