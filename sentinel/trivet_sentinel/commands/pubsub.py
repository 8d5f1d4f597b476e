"""Publish and subscribe: clients receive a sentinel's events, and other sentinels PUBLISH hello messages here.

The channel of an event is its name, such as `+switch-master`.
"""

from typing import Final

from trivet_sentinel.commands.state import Client, Command, Server
from trivet_sentinel.machine import hello
from trivet_wire.glob import glob_match
from trivet_wire.pushes import HELLO_CHANNEL, encode_message, push, push_confirmation


def publish(server: Server, channel: bytes, message: bytes) -> int:
    """Send `message` to all subscribers of `channel`. Return how many there are."""
    receivers = 0
    for client in server.clients.values():
        if channel in client.channels:
            _send(server, client, [b"message", channel, message])
            receivers += 1
        for pattern in client.patterns:
            if glob_match(pattern, channel):
                _send(server, client, [b"pmessage", pattern, channel, message])
                receivers += 1
    return receivers


def _publish(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Handle a hello message of another sentinel. PUBLISH has no other use here."""
    channel, payload = arguments[1:]
    if channel != HELLO_CHANNEL.encode():
        client.reply.error(b"ERR Only HELLO messages are accepted by Sentinel instances.")
        return
    hello.receive(server.sentinel, payload)
    client.reply.integer(int(server.sentinel.can_save))


def _send(server: Server, client: Client, parts: list[bytes]) -> None:
    push(client.reply, encode_message(parts))
    server.to_flush[client] = None


def _subscribe(_server: Server, client: Client, arguments: list[bytes]) -> None:
    for channel in arguments[1:]:
        client.channels[channel] = None
        push_confirmation(client.reply, b"subscribe", channel, client.subscriptions)


def _psubscribe(_server: Server, client: Client, arguments: list[bytes]) -> None:
    for pattern in arguments[1:]:
        client.patterns[pattern] = None
        push_confirmation(client.reply, b"psubscribe", pattern, client.subscriptions)


def _unsubscribe(_server: Server, client: Client, arguments: list[bytes]) -> None:
    _unsubscribe_from(client, client.channels, b"unsubscribe", arguments[1:])


def _punsubscribe(_server: Server, client: Client, arguments: list[bytes]) -> None:
    _unsubscribe_from(client, client.patterns, b"punsubscribe", arguments[1:])


def _unsubscribe_from(client: Client, subscribed: dict[bytes, None], kind: bytes, named: list[bytes]) -> None:
    """Unsubscribe from the `named` channels, or from all if none is named. Without any, confirm once."""
    channels = named or sorted(subscribed)
    for channel in channels:
        subscribed.pop(channel, None)
        push_confirmation(client.reply, kind, channel, client.subscriptions)
    if not channels:
        push_confirmation(client.reply, kind, None, client.subscriptions)


_FLAGS: Final = "pubsub noscript loading stale"

COMMANDS: Final = (
    Command(
        "publish",
        3,
        _publish,
        "Tell this sentinel about another one (sentinels send this)",
        "pubsub loading stale fast",
    ),
    Command("subscribe", -2, _subscribe, "Subscribe to events by their names", _FLAGS),
    Command("psubscribe", -2, _psubscribe, "Subscribe to every event whose name matches a pattern", _FLAGS),
    Command("unsubscribe", -1, _unsubscribe, "End subscriptions to events", _FLAGS),
    Command("punsubscribe", -1, _punsubscribe, "End subscriptions to patterns", _FLAGS),
)
