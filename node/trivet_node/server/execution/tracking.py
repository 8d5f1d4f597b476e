"""Client-side caching: send invalidations to the clients that track, when keys change that they may hold copies of.

    start()                  CLIENT TRACKING ON; stop_tracking() ends it
    record_reads()           a client has read keys
    send_deferred()          send the invalidations that had to follow the caller's reply
    send_broadcasts()        after a batch of requests: tell the clients in broadcasting mode;
                             also before a client's rights change, so that the old ones apply to earlier changes
    enforce_table_limit()    tracking-table-max-keys

A RESP3 client receives a push `invalidate`. With REDIRECT to a RESP2 client, that client receives a message of the
channel `__redis__:invalidate`. A client is told at once, but never in the middle of its own reply.

The keyspace reports changes only while clients track, so tracking otherwise costs nothing. (Redis: tracking.c.)
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import RESTRICTED, SUBSCRIBED, TRACKING, Client
from trivet_node.command import Command
from trivet_node.keyspace.listener import KeyspaceListener
from trivet_node.server.connections.lifecycle import stop_tracking_if_unused
from trivet_node.server.memory.eviction import update_limit
from trivet_node.server.state import Server
from trivet_wire.replies import RESP2, encode_command
from trivet_wire.tracking import NO_CLIENT, Tracking

_INVALIDATE: Final = b">2\r\n$10\r\ninvalidate\r\n"
_MESSAGE: Final = b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n"
_BROKEN: Final = b">2\r\n$21\r\ntracking-redir-broken\r\n:%d\r\n"
# How many keys one call of enforce_table_limit() removes at most, beyond as many as its caller has added.
_REMOVED_MAX: Final = 100


@final
class Invalidation(KeyspaceListener):
    """Receives the changes of keys from the keyspace, and sends invalidations."""

    def __init__(self, server: Server) -> None:
        self._server: Server = server

    def changed(self, key: bytes) -> None:
        self._invalidate(key, self._server.caller_id())

    def changed_by_expiry(self, key: bytes) -> None:
        """Send invalidations for a key that expired: no client has changed it."""
        self._invalidate(key, NO_CLIENT)

    def flushed(self) -> None:
        """Tell all clients that track to drop all their copies."""
        server = self._server
        for client in list(server.clients.values()):
            if client.flags & TRACKING != 0:
                _send_or_defer(server, client, None)
        server.tracking.clear()
        stop_tracking_if_unused(server)

    def _invalidate(self, key: bytes, changed_by: int) -> None:
        table = self._server.tracking
        if table.prefixes:
            table.record_change(key, changed_by)
        _invalidate_copies(self._server, key, self._server.caller)
        stop_tracking_if_unused(self._server)


def start(server: Server, client: Client, tracking: Tracking) -> None:
    """Start tracking for a client, or change its options."""
    table = server.tracking
    if client.tracking is None:
        table.clients += 1
        client.flags |= TRACKING
    else:
        tracking.caching_given = client.tracking.caching_given
    client.tracking = tracking
    for prefix in tracking.prefixes:
        table.add_prefix(prefix, client.id)
    if server.keyspace.change_listener is None:
        server.keyspace.set_change_listener(Invalidation(server))


def record_reads(server: Server, client: Client, command: Command, arguments: list[bytes]) -> None:
    """Record the keys of a read-only command that the client has run, if its options ask for that."""
    tracking = client.tracking
    if tracking is not None and tracking.records_reads():
        keys = command.keys(arguments)
        for key in keys:
            server.tracking.add_reader(key, client.shared_id)
        enforce_table_limit(server, len(keys))
        update_limit(server)


def end_caching_choice(client: Client, command: Command) -> None:
    """End the effect of CLIENT CACHING after the command or transaction that follows it."""
    if client.tracking is not None and not command.name.startswith("client|"):
        client.tracking.caching_given = False


def send_deferred(server: Server) -> None:
    """Send the invalidations that waited for the end of the caller's reply."""
    deferred = server.tracking.deferred
    server.tracking.deferred = []
    for client, key in deferred:
        if client.tracking is not None:
            _send(server, client, None if key is None else [key])


def send_broadcasts(server: Server) -> None:
    """Tell the clients in broadcasting mode which keys have changed since the last call, if they may read them."""
    table = server.tracking
    table.has_changes = False
    for _, registered in sorted(table.prefixes.items()):
        changes = registered.keys
        registered.keys = {}
        keys = sorted(changes)
        for client_id in sorted(registered.client_ids) if keys else []:
            client = server.clients[client_id]
            told = _readable(client, keys)
            if client.tracking is not None and client.tracking.noloop:
                told = [key for key in told if changes[key] != client_id]
            if _breaks_reply(server, client):
                table.deferred.extend([(client, key) for key in told])
            elif told:
                _send(server, client, told)


def _readable(client: Client, keys: list[bytes]) -> list[bytes]:
    user = client.user
    if user is None or client.flags & RESTRICTED == 0:
        return keys
    return [key for key in keys if any(one.allows_key(key, reads=True, writes=False) for one in user.selectors)]


def enforce_table_limit(server: Server, added: i64 = 0) -> None:
    """Invalidate random keys while the table holds more than tracking-table-max-keys."""
    table = server.tracking
    largest = server.config.tracking_table_max_keys
    left: i64 = _REMOVED_MAX + added
    while largest != 0 and table.key_count() > largest and left > 0:
        # No client has changed the key, so NOLOOP does not apply.
        _invalidate_copies(server, table.random_key(server.draws()), None)
        left -= 1


def _invalidate_copies(server: Server, key: bytes, changed_by: Client | None) -> None:
    for client_id in server.tracking.remove_readers(key):
        client = server.clients.get(client_id)
        if client is None or client.tracking is None or client.tracking.is_broadcast:
            continue
        if not (client.tracking.noloop and client is changed_by):
            _send_or_defer(server, client, key)


def _breaks_reply(server: Server, client: Client) -> bool:
    """Return whether an invalidation for `client` would now break into the caller's reply."""
    caller = server.caller
    if caller is not None and client is not caller and server.call_depth > 1 and client.tracking is not None:
        # As in Redis, redirected invalidations precede the caller's reply, but must not break into that of EXEC.
        return client.tracking.redirect == caller.id
    return client is caller


def _send_or_defer(server: Server, client: Client, key: bytes | None) -> None:
    """Send an invalidation of `key` (None: all keys), after the caller's reply if it would break into that."""
    if _breaks_reply(server, client):
        server.tracking.deferred.append((client, key))
    else:
        _send(server, client, None if key is None else [key])


def _send(server: Server, client: Client, keys: list[bytes] | None) -> None:
    """Send an invalidation of `keys` (None: all keys) to a client, or to the client that it redirects to."""
    tracking = client.tracking
    assert tracking is not None, "the caller has checked that the client tracks"
    is_redirected = tracking.redirect != NO_CLIENT
    receiver = server.clients.get(tracking.redirect) if is_redirected else client
    if receiver is None:
        tracking.redirect_broken = True
        if client.reply.protocol != RESP2:
            _push(server, client, _BROKEN % tracking.redirect)
        return
    # As in Redis, the null that means all keys has the protocol of the client that tracks, not of the receiver.
    null = b"$-1\r\n" if client.reply.protocol == RESP2 else b"_\r\n"
    shown = null if keys is None else encode_command(keys)
    if receiver.reply.protocol != RESP2:
        _push(server, receiver, _INVALIDATE + shown)
    elif is_redirected and receiver.flags & SUBSCRIBED != 0:
        _push(server, receiver, _MESSAGE + shown)


def _push(server: Server, receiver: Client, encoded: bytes) -> None:
    if not receiver.is_closing():
        receiver.reply.push_encoded(encoded)
        server.mark_pending(receiver)
