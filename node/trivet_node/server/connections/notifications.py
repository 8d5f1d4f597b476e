"""Keyspace notifications: publish events of keys, such as `set` or `expired`, to two channels.

    __keyspace@<database>__:<key>      the message is the event
    __keyevent@<database>__:<event>    the message is the key

Each event belongs to a class, a letter of notify-keyspace-events. The letters `K` and `E` enable the channels. Only
subscribers of this node receive the messages. While nothing is enabled, an event costs one test of an integer.
(Redis: "Redis keyspace notifications", notify.c.)
"""

import re
from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.keyspace.keyspace import Database
from trivet_node.keyspace.listener import KeyspaceListener
from trivet_node.server.connections.pubsub import deliver
from trivet_node.server.state import Server

KEYSPACE: Final = 1 << 0
KEYEVENT: Final = 1 << 1
GENERIC: Final = 1 << 2
STRING: Final = 1 << 3
LIST: Final = 1 << 4
SET: Final = 1 << 5
HASH: Final = 1 << 6
ZSET: Final = 1 << 7
EXPIRED: Final = 1 << 8
EVICTED: Final = 1 << 9
STREAM: Final = 1 << 10
KEY_MISS: Final = 1 << 11
MODULE: Final = 1 << 13
NEW: Final = 1 << 14

# The letters of notify-keyspace-events.
_CLASSES: Final[dict[str, int]] = {
    "K": KEYSPACE,
    "E": KEYEVENT,
    "g": GENERIC,
    "$": STRING,
    "l": LIST,
    "s": SET,
    "h": HASH,
    "z": ZSET,
    "x": EXPIRED,
    "e": EVICTED,
    "t": STREAM,
    "m": KEY_MISS,
    "d": MODULE,
    "n": NEW,
    "A": GENERIC | STRING | LIST | SET | HASH | ZSET | EXPIRED | EVICTED | STREAM | MODULE,
}
_CHANNELS: Final = KEYSPACE | KEYEVENT
_PREFIXES: Final = (b"__keyspace@", b"__keyevent@")
_WILDCARD: Final = re.compile(rb"[*?[\\]")


def notify(server: Server, kind: i64, event: bytes, key: bytes, database: Database) -> None:
    """Publish that `event` happened to `key`, if its class `kind` is enabled."""
    if server.event_classes & kind != 0:
        _publish(server, event, key, database.index)


def may_receive_events(client: Client) -> bool:
    """Return whether one of the client's subscriptions can match the channel of an event."""
    if any(channel.startswith(_PREFIXES) for channel in client.channels):
        return True
    starts = [_WILDCARD.split(pattern, maxsplit=1) for pattern in client.patterns]
    return any(
        start[0].startswith(prefix) or (len(start) > 1 and prefix.startswith(start[0]))
        for start in starts
        for prefix in _PREFIXES
    )


def update_event_classes(server: Server) -> None:
    """Apply notify-keyspace-events."""
    classes = 0
    for letter in server.config.notify_keyspace_events:
        classes |= _CLASSES[letter]
    server.event_classes = classes if classes & _CHANNELS != 0 else 0
    observed = server.event_classes & (EXPIRED | KEY_MISS | NEW | HASH | GENERIC) != 0
    server.keyspace.event_listener = KeyspaceEvents(server) if observed else None


@final
class KeyspaceEvents(KeyspaceListener):
    """Publishes the events that the keyspace causes itself."""

    def __init__(self, server: Server) -> None:
        self._server: Server = server

    def _notify(self, event_class: int, event: bytes, key: bytes, database: int) -> None:
        notify(self._server, event_class, event, key, self._server.keyspace.database(database))

    def expired(self, database: int, key: bytes) -> None:
        self._notify(EXPIRED, b"expired", key, database)

    def fields_expired(self, database: int, key: bytes, is_gone: bool) -> None:
        self._notify(HASH, b"hexpired", key, database)
        if is_gone:
            self._notify(GENERIC, b"del", key, database)

    def missed(self, database: int, key: bytes) -> None:
        self._notify(KEY_MISS, b"keymiss", key, database)

    def created(self, database: int, key: bytes) -> None:
        self._notify(NEW, b"new", key, database)


def _publish(server: Server, event: bytes, key: bytes, index: int) -> None:
    if server.event_classes & KEYSPACE != 0:
        deliver(server, b"__keyspace@%d__:%s" % (index, key), event)
    if server.event_classes & KEYEVENT != 0:
        deliver(server, b"__keyevent@%d__:%s" % (index, event), key)
