"""Deliver published messages to the subscribers of this node, and end subscriptions.

A message is encoded once for RESP2 and once for RESP3; all subscribers share these bytes. A subscriber that exceeds its
output limit is closed at once, not after the burst: one script can publish any amount. (Redis: pubsub.c.)
"""

from typing import Final

from trivet_node.clients.client import CLOSE_NOW, CLOSING, IN_TRANSACTION, SUBSCRIBED, Client
from trivet_node.clients.pubsub import Subscriptions
from trivet_node.server.connections.limits import exceeds_output_limit, limit_output
from trivet_node.server.state import Server
from trivet_wire.glob import glob_match
from trivet_wire.pushes import as_push, encode_message, push_confirmation
from trivet_wire.replies import RESP2

# These confirmations report the number of shard channels. The others report channels and patterns.
_OF_SHARDS: Final = frozenset([b"ssubscribe", b"sunsubscribe"])


def deliver(server: Server, channel: bytes, message: bytes) -> int:
    """Send a message to the subscribers of `channel` on this node. Return the number of matching subscriptions."""
    receivers = _send(server, server.pubsub.channels, channel, [b"message", channel, message])
    for pattern in server.pubsub.patterns.subscribers:
        if glob_match(pattern, channel):
            receivers += _send(server, server.pubsub.patterns, pattern, [b"pmessage", pattern, channel, message])
    return receivers


def deliver_to_shard(server: Server, channel: bytes, message: bytes) -> int:
    """Send a message to the subscribers of a shard channel on this node. Return their number."""
    return _send(server, server.pubsub.shard_channels, channel, [b"smessage", channel, message])


def send_deferred(server: Server, client: Client) -> None:
    """Send a client the messages that its own transaction has caused. The reply to EXEC is complete."""
    for push in server.pubsub.deferred:
        client.reply.push_encoded(push)
    server.pubsub.deferred.clear()
    limit_output(server, client)


def confirm(client: Client, kind: bytes, name: bytes | None) -> None:
    """Confirm `kind`, such as `subscribe`, to a client. `name` is None if there was nothing to unsubscribe from."""
    subscriptions = len(client.shard_channels) if kind in _OF_SHARDS else len(client.channels) + len(client.patterns)
    push_confirmation(client.reply, kind, name, subscriptions)


def leave_subscriber_state(client: Client) -> None:
    """Clear SUBSCRIBED if the client has no subscription left."""
    if not client.channels and not client.patterns and not client.shard_channels:
        client.flags &= ~SUBSCRIBED


def close_shard_channel(server: Server, channel: bytes) -> None:
    """End all subscriptions to a shard channel that this node no longer serves, and tell the subscribers."""
    shard_channels = server.pubsub.shard_channels
    for client in list(shard_channels.subscribers.get(channel, {}).values()):
        shard_channels.remove(client, client.shard_channels, channel)
        confirm(client, b"sunsubscribe", channel)
        leave_subscriber_state(client)
        server.mark_pending(client)


def _send(server: Server, subscriptions: Subscriptions, name: bytes, parts: list[bytes]) -> int:
    """Send a message to the subscribers of `name`. Return their number."""
    subscribers = subscriptions.subscribers.get(name)
    if subscribers is None:
        return 0
    array = encode_message(parts)
    push = b""
    for client in subscribers.values():
        if client.flags & CLOSING != 0:
            continue
        reply = client.reply
        if reply.protocol == RESP2:
            reply.push_encoded(array)
        elif client.flags & IN_TRANSACTION != 0 and client is server.caller and server.call_depth > 1:
            server.pubsub.deferred.append(as_push(array))
        else:
            push = push or as_push(array)
            reply.push_encoded(push)
        server.mark_pending(client)
        if reply.is_large() and exceeds_output_limit(server, client):
            server.close_client(client, CLOSE_NOW)
    return len(subscribers)
