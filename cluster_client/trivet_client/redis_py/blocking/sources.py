# Generated from trivet_client/redis_py/sources.py by generate.py. Do not edit.
"""Finds out whether an address is a cluster, and shares one dispatcher among all connections with equal settings."""

import random
from typing import Final
from weakref import WeakValueDictionary

from attrs import evolve

from trivet_client.core.calls import Call
from trivet_client.core.command_table import KNOWN_COMMANDS
from trivet_client.core.sources import ClusterSource, FixedSource, SentinelSource, Source
from trivet_client.errors import ClusterUnavailable, ConnectionRejected, ServerError
from trivet_client.redis_py.settings import CLUSTERS, Settings
from trivet_client.sync.dispatcher import Dispatcher
from trivet_wire.reply_parsing import as_dict

# The sockets of a dispatcher close when the last connection has let go of it.
_DISPATCHERS: Final[WeakValueDictionary[Settings, Dispatcher]] = WeakValueDictionary()
# It only spreads pauses and choices among nodes. Seeding one for each client would be a large part of its cost.
_RANDOM: Final = random.SystemRandom()


def shared_dispatcher(settings: Settings) -> Dispatcher:
    """Raises ClusterUnavailable or ServerError if the one address of the settings does not tell what it is."""
    settings = settings.unprefixed or settings
    return _DISPATCHERS.get(settings) or _DISPATCHERS.setdefault(settings, _new_dispatcher(settings))


def handshake(dispatcher: Dispatcher) -> bool:
    """Return whether the server is a node of a cluster. Raises ConnectionRejected if it refuses the settings."""
    # Each user may send HELLO. It counts as a read, so that it is repeated after a lost reply.
    hello = Call(("HELLO", dispatcher.options.protocol), None, KNOWN_COMMANDS[b"dbsize"])
    try:
        return as_dict(dispatcher.reply(hello)).get(b"mode") == b"cluster"
    except ServerError as error:
        # A server without HELLO is no cluster. But redis-py would misread its replies if it expects RESP3.
        if isinstance(error, ConnectionRejected) or dispatcher.options.protocol == 3:
            raise
        return False


def _new_dispatcher(settings: Settings) -> Dispatcher:
    addresses, group = settings.url.addresses, settings.url.group
    source: Source
    if group is not None:
        source = SentinelSource(addresses, group, settings.sentinel_options)
    elif len(addresses) == 1 and (of_one_server := _unless_cluster(settings)) is not None:
        CLUSTERS.pop(addresses, None)
        return of_one_server
    else:
        source = CLUSTERS.setdefault(addresses, ClusterSource(addresses))
    return Dispatcher(source, settings.options, _RANDOM)


def _unless_cluster(settings: Settings) -> Dispatcher | None:
    """Return a connected dispatcher for the one address, or None if that is a node of a cluster."""
    options, was_cluster = settings.options, settings.url.addresses in CLUSTERS
    dispatcher = Dispatcher(FixedSource(settings.url.addresses[0]), options, _RANDOM)
    # If the node of a known cluster is down, the other nodes can serve at once.
    timeout_s = 0 if was_cluster else options.retry_timeout_s
    is_kept = False
    try:
        is_kept = not handshake(dispatcher.with_options(evolve(options, retry_timeout_s=timeout_s, on_event=None)))
    except ClusterUnavailable:
        if not was_cluster:
            raise
    finally:
        if not is_kept:
            dispatcher.runtime.close()
    return dispatcher if is_kept else None
