"""Sessions in the server. trivet_node/receipts/ has their state, and docs/specification/receipts.md the rules.

open_session() resume_session() close_session()    the commands RECEIPTS
store()                                            propagate a client's writes together with their receipts
apply_record() load()                              receipts from the primary or from a file
tick()                                             end old receipts, and the sessions that nobody resumes
closes_instead()                                   the option ORDERED
step_down() end_all()                              this primary becomes a replica, or is reset
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, SESSION_ENDED, Client
from trivet_node.command import CommandError
from trivet_node.receipts.numbering import Numbering
from trivet_node.receipts.records import ALL_CLOSED, CLOSED, MARK, Record, decode, encode_ping
from trivet_node.receipts.references import restore
from trivet_node.receipts.sessions import SESSION_BYTES, Session
from trivet_node.server.connections import shared_events
from trivet_node.server.connections.lifecycle import leave_session
from trivet_node.server.execution import large_replies, old_receipts
from trivet_node.server.propagation import propagate
from trivet_node.server.state import CHECK_PAUSED, Server
from trivet_wire import errors
from trivet_wire.host.steps import declare_step
from trivet_wire.units import MS_PER_S

_OPENED: Final = declare_step("receipts: the node has opened a session")
_STORED: Final = declare_step("receipts: the node has recorded a write, and has not replied")
_RESUMED: Final = declare_step("receipts: the node has fenced the old connection of a session")

_ID_BYTES: Final = 16
# With maxmemory, sessions and receipts each get at most this part of it.
_MAXMEMORY_SHARE: Final = 16
_ENDED_EACH_TICK: Final = 500


def apply_settings(server: Server) -> None:
    config = server.config
    sessions = server.sessions
    share = config.maxmemory // _MAXMEMORY_SHARE if config.maxmemory else config.receipts_max_memory
    sessions.max_bytes = min(config.receipts_max_memory, share)
    # A primary ends sessions before that, and tells its replicas. But it may have other settings.
    sessions.max_count = _max_unconnected(server) + config.maxclients
    sessions.enforce_limits()
    for client in server.session_clients.values():
        assert client.numbering is not None
        client.numbering.max_bytes = sessions.max_session_bytes()


def open_session(server: Server, client: Client, is_ordered: bool) -> bytes:
    """Give the client a new session, and return its ID."""
    for _ in range(len(server.sessions)):
        if not _has_too_many(server):
            break
        _end_oldest(server)
    session_id = _shard_prefix(server) + server.drivers.process.random_bytes(_ID_BYTES).hex().encode()
    session = Session(session_id, client.user_name())
    _publish(server, session.record_without_receipts(0, 0))
    _connect(server, client, Numbering(session_id, session.user, 0, is_ordered))
    server.reach(_OPENED)
    return session_id


def resume_session(server: Server, client: Client, session_id: bytes, sent: i64, is_ordered: bool) -> Session:
    """Move a session to this client, and close the connection that has it. Raises CommandError."""
    if not session_id.startswith(_shard_prefix(server)):
        raise CommandError(b"WRONGSHARD The session belongs to another shard")
    if server.cluster is not None and not server.cluster.state.healthy and not server.held_replies.is_on:
        # With no members to ask, this node may have a successor that has run the requests.
        raise CommandError(errors.CLUSTER_DOWN)
    session = server.sessions.find(session_id)
    if session is None or session.user != client.user_name() or session.last > sent:
        server.sessions.unknown += 1
        raise CommandError(b"NOSESSION This node does not know the session. Its requests may have run")
    old = server.session_clients.get(session_id)
    if old is not None:
        leave_session(server, old)
        server.close_client(old, CLOSE_NOW)
    server.sessions.resumed += 1
    # The answer says that later requests never run. It may leave only when each possible successor has this record.
    # WAIT and WAITAOF wait for it too, and so cover the writes of the old connection.
    _add_record(server, session.record_without_receipts(0, session.last))
    propagate(server, client)
    _connect(server, client, Numbering(session_id, session.user, sent, is_ordered))
    server.reach(_RESUMED)
    return session


def close_session(server: Server, client: Client, numbering: Numbering) -> None:
    """End the client's session. During a pause the stream must not grow, so the session ends later, by its age."""
    leave_session(server, client)
    if server.checks & CHECK_PAUSED == 0:
        _publish(server, Session(numbering.session_id, b"").record_without_receipts(0, CLOSED))


def store(server: Server, client: Client, numbering: Numbering) -> None:
    """Propagate the effects of the client's requests so far, with a record if one of them is a write."""
    if server.call_depth != 0:
        # The effects are those of another client's long script.
        return
    if numbering.written != 0:
        numbering.copy_replies(client.reply)
        record = numbering.take_record()
        server.sessions.apply(record, _now_ms(server))
        _add_ping(server, large_replies.propagated_form(server, numbering, record))
        server.reach(_STORED)
    propagate(server, client)


def add_unknown_outcome(server: Server, client: Client, numbering: Numbering) -> None:
    """Add a record for a request whose handler has failed halfway. The caller propagates it."""
    numbering.end_without_reply(client.reply)
    _add_record(server, numbering.take_record())


def apply_record(server: Server, encoded: bytes) -> None:
    """Apply a record from the primary or from the append-only file. If it is unreadable, end all sessions."""
    record = decode(encoded)
    if record is None:
        server.sessions.clear()
    else:
        server.sessions.apply(restore(record, server.keyspace, server.config.database_count()), _now_ms(server))


def load(server: Server, aux_fields: dict[bytes, bytes]) -> None:
    """Replace all sessions by those of a snapshot, which has none if another server has written it."""
    server.sessions.load(aux_fields.get(MARK, b""), _now_ms(server))
    shared_events.load(server, aux_fields)


def closes_instead(server: Server, client: Client, error: bytes) -> bool:
    """Close a client with the option ORDERED, if a later request could overtake a refused one. Return whether it is."""
    has_ordered_session = client.numbering is not None and client.numbering.is_ordered
    is_ordered = has_ordered_session or (client.wants_bookmarks and not client.takes_refusals)
    if not is_ordered or not error.startswith((b"MASTERDOWN ", b"LOADING ", b"READONLY ")):
        return False
    server.close_client(client, CLOSE_AFTER_REPLY)
    return True


def step_down(server: Server) -> None:
    """Fence all connections that have a session. Their clients may resume elsewhere, so their late bytes must not run.

    Otherwise these could arrive when this node is the primary again (rule X4). A node that has given away its last slot
    joins another shard, and nobody can answer RESUME. So it keeps the connections, and redirects their requests.
    """
    prefix = _shard_prefix(server)
    for session_id, client in list(server.session_clients.items()):
        if session_id.startswith(prefix):
            server.close_client(client, CLOSE_AFTER_REPLY)
        else:
            client.flags |= SESSION_ENDED


def end_all(server: Server) -> None:
    """End all sessions of a node that leaves its cluster. It may keep the ID of a shard that continues without it."""
    for client in server.session_clients.values():
        client.flags |= SESSION_ENDED
    if len(server.sessions) != 0:
        server.sessions.clear()
        _add_ping(server, ALL_CLOSED)
        propagate(server)


def tick(server: Server) -> bool:
    """End old receipts, and the unconnected sessions that are too old or too many. Return whether more may be due."""
    sessions = server.sessions
    now_ms = _now_ms(server)
    if server.role.is_replica or server.is_stream_stopped():
        sessions.serves_since_ms = now_ms
        return False
    shared_events.tick(server)
    old_receipts.tick(server, int(now_ms))
    for _ in range(min(len(sessions), _ENDED_EACH_TICK)):
        age_ms = now_ms - max(sessions.oldest().used_ms, sessions.serves_since_ms)
        if age_ms < server.config.receipts_max_age * MS_PER_S and not _has_too_many(server):
            return False
        _end_oldest(server)
    return len(sessions) > _ENDED_EACH_TICK


def _has_too_many(server: Server) -> bool:
    return len(server.sessions) - len(server.session_clients) > _max_unconnected(server)


def _end_oldest(server: Server) -> None:
    """End the least recently used session. If it has a connection, count it as used now instead."""
    session = server.sessions.oldest()
    if session.id in server.session_clients:
        server.sessions.touch(session, _now_ms(server))
    else:
        _publish(server, session.record_without_receipts(0, CLOSED))


def _max_unconnected(server: Server) -> int:
    config = server.config
    if config.maxmemory == 0:
        return config.receipts_max_sessions
    return min(config.receipts_max_sessions, config.maxmemory // _MAXMEMORY_SHARE // SESSION_BYTES)


def _connect(server: Server, client: Client, numbering: Numbering) -> None:
    numbering.max_bytes = server.sessions.max_session_bytes()
    client.numbering = numbering
    server.session_clients[numbering.session_id] = client


def _publish(server: Server, record: Record) -> None:
    _add_record(server, record)
    propagate(server)


def _add_record(server: Server, record: Record) -> None:
    server.sessions.apply(record, _now_ms(server))
    _add_ping(server, record.encoded)


def _add_ping(server: Server, encoded: bytes) -> None:
    if server.propagation.enabled:
        server.propagation.add_keyless(encode_ping(encoded))


def _shard_prefix(server: Server) -> bytes:
    """Return how the IDs of this shard's sessions begin. A node that leaves its shard may still have older sessions."""
    return b"" if server.cluster is None else server.cluster.state.myself.shard_id.encode() + b"."


def _now_ms(server: Server) -> i64:
    return server.stopwatch.clock.monotonic_ms()
