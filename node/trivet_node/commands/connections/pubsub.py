"""SUBSCRIBE, PUBLISH, PUBSUB and their variants. (Redis: group "pubsub"; pubsub.c.)

In cluster mode, the cluster bus carries messages to other nodes (server/cluster.py): PUBLISH to all nodes, SPUBLISH to
the nodes of the channel's shard. Otherwise the replication stream carries both to the subscribers on replicas.
"""

from typing import Final

from trivet_node.clients.client import SUBSCRIBED, Client
from trivet_node.clients.pubsub import Subscriptions
from trivet_node.command import (
    FAST,
    LOADING,
    MAY_REPLICATE,
    NOSCRIPT,
    PUBSUB,
    STALE,
    Command,
    CommandError,
    KeySpec,
    container,
)
from trivet_node.commands.documentation import help_
from trivet_node.server import cluster
from trivet_node.server.connections.pubsub import confirm, deliver, deliver_to_shard, leave_subscriber_state
from trivet_node.server.replication import bookmarks
from trivet_node.server.state import CHECK_PAUSED, CHECK_SUSPENDED, Server
from trivet_wire import errors
from trivet_wire.pushes import HELLO_CHANNEL

_HELLO: Final = HELLO_CHANNEL.encode()


def subscribe(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SUBSCRIBE channel [channel ...]."""
    bookmarks.push_messages(server, client)
    _subscribe(client, server.pubsub.channels, client.channels, b"subscribe", arguments[1:])


def psubscribe(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PSUBSCRIBE pattern [pattern ...]."""
    bookmarks.push_messages(server, client)
    _subscribe(client, server.pubsub.patterns, client.patterns, b"psubscribe", arguments[1:])


def ssubscribe(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SSUBSCRIBE shardchannel [shardchannel ...]."""
    if server.call_depth > 1:
        raise CommandError(b"ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client")
    bookmarks.push_messages(server, client)
    _subscribe(client, server.pubsub.shard_channels, client.shard_channels, b"ssubscribe", arguments[1:])


def unsubscribe(server: Server, client: Client, arguments: list[bytes]) -> None:
    """UNSUBSCRIBE [channel ...]."""
    bookmarks.push_messages(server, client)
    _unsubscribe(client, server.pubsub.channels, client.channels, b"unsubscribe", arguments[1:])


def punsubscribe(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PUNSUBSCRIBE [pattern ...]."""
    bookmarks.push_messages(server, client)
    _unsubscribe(client, server.pubsub.patterns, client.patterns, b"punsubscribe", arguments[1:])


def sunsubscribe(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SUNSUBSCRIBE [shardchannel ...]."""
    bookmarks.push_messages(server, client)
    _unsubscribe(client, server.pubsub.shard_channels, client.shard_channels, b"sunsubscribe", arguments[1:])


def publish(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PUBLISH channel message."""
    is_hello = arguments[1] == _HELLO
    if server.role.is_replica and not is_hello:
        bookmarks.refuse_stray_message(server, client)
    receivers = deliver(server, arguments[1], arguments[2])
    server.pubsub.published += 1
    if is_hello:
        server.stats.sentinel_hellos += 1
    if server.cluster is not None:
        cluster.publish(server, arguments[1], arguments[2])
    elif server.checks & (CHECK_PAUSED | CHECK_SUSPENDED) == 0 or not is_hello:
        # Sentinels also greet each other during a pause, in which the replication stream must not grow.
        server.propagation.rewrite_as_message(arguments)
    client.reply.integer(receivers)


def spublish(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SPUBLISH shardchannel message."""
    if server.role.is_replica:
        bookmarks.refuse_stray_message(server, client)
    receivers = deliver_to_shard(server, arguments[1], arguments[2])
    server.pubsub.published += 1
    if server.cluster is None:
        server.propagation.rewrite_as_message(arguments)
    else:
        cluster.publish(server, arguments[1], arguments[2], is_for_shard=True)
    client.reply.integer(receivers)


def _subscribe(
    client: Client, subscriptions: Subscriptions, own: dict[bytes, None], kind: bytes, names: list[bytes]
) -> None:
    """Subscribe to some names and confirm each. `kind` is the first word of the confirmation."""
    client.flags |= SUBSCRIBED
    for name in names:
        subscriptions.add(client, own, name)
        confirm(client, kind, name)


def _unsubscribe(
    client: Client, subscriptions: Subscriptions, own: dict[bytes, None], kind: bytes, names: list[bytes]
) -> None:
    """Unsubscribe from the names, or from all if none is given. There is always at least one confirmation."""
    leaving = names or list(own)
    for name in leaving:
        subscriptions.remove(client, own, name)
        confirm(client, kind, name)
    if not leaving:
        confirm(client, kind, None)
    leave_subscriber_state(client)


def channels(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PUBSUB CHANNELS [pattern]."""
    client.reply.bulk_array(server.pubsub.channels.matching_names(_pattern(arguments)))


def numsub(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PUBSUB NUMSUB [channel ...]."""
    _reply_counts(client, server.pubsub.channels, arguments[2:])


def numpat(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PUBSUB NUMPAT."""
    client.reply.integer(len(server.pubsub.patterns.subscribers))


def shardchannels(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PUBSUB SHARDCHANNELS [pattern]."""
    client.reply.bulk_array(server.pubsub.shard_channels.matching_names(_pattern(arguments)))


def shardnumsub(server: Server, client: Client, arguments: list[bytes]) -> None:
    """PUBSUB SHARDNUMSUB [shardchannel ...]."""
    _reply_counts(client, server.pubsub.shard_channels, arguments[2:])


def _reply_counts(client: Client, subscriptions: Subscriptions, names: list[bytes]) -> None:
    client.reply.array(2 * len(names))
    for name in names:
        client.reply.bulk(name)
        client.reply.integer(subscriptions.count(name))


def _pattern(arguments: list[bytes]) -> bytes:
    if len(arguments) > 3:
        raise CommandError(errors.subcommand_syntax("pubsub", arguments[1]))
    return arguments[2] if len(arguments) == 3 else b"*"


COMMANDS: Final[tuple[Command, ...]] = (
    Command("subscribe", -2, subscribe, PUBSUB | NOSCRIPT | LOADING | STALE),
    Command("psubscribe", -2, psubscribe, PUBSUB | NOSCRIPT | LOADING | STALE),
    Command("unsubscribe", -1, unsubscribe, PUBSUB | NOSCRIPT | LOADING | STALE),
    Command("punsubscribe", -1, punsubscribe, PUBSUB | NOSCRIPT | LOADING | STALE),
    Command("publish", 3, publish, PUBSUB | LOADING | STALE | FAST | MAY_REPLICATE),
    Command("ssubscribe", -2, ssubscribe, PUBSUB | NOSCRIPT | LOADING | STALE, "", KeySpec("not_key", last=-1)),
    Command("sunsubscribe", -1, sunsubscribe, PUBSUB | NOSCRIPT | LOADING | STALE, "", KeySpec("not_key", last=-1)),
    Command("spublish", 3, spublish, PUBSUB | LOADING | STALE | FAST | MAY_REPLICATE, "", KeySpec("not_key")),
    container(
        "pubsub",
        Command("pubsub|channels", -2, channels, PUBSUB | LOADING | STALE),
        Command("pubsub|help", 2, help_, LOADING | STALE),
        Command("pubsub|numpat", 2, numpat, PUBSUB | LOADING | STALE),
        Command("pubsub|numsub", -2, numsub, PUBSUB | LOADING | STALE),
        Command("pubsub|shardchannels", -2, shardchannels, PUBSUB | LOADING | STALE),
        Command("pubsub|shardnumsub", -2, shardnumsub, PUBSUB | LOADING | STALE),
    ),
)
