"""Finds the hot keys of all primaries, by the method that they support."""

import heapq
from collections.abc import Sequence
from typing import Final

import attrs
import trio

from trivet_client import Options as ClientOptions
from trivet_deploy.admin.hotkeys.report import HotKey, NodeReport, merge, ranked
from trivet_deploy.admin.hotkeys.sampling import Node, NoHotKeysCommand, SamplingError, connected, sample
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply
from trivet_wire.slots import key_slot


@attrs.frozen
class Options:
    """Where to count, for how long, and which keys to report."""

    address: Address
    client_options: ClientOptions
    seconds: float
    count: int
    sample_ratio: int
    by: str


@attrs.frozen
class Outcome:
    """The keys, hottest first; the report of each node, except with LFU counters; and the errors."""

    keys: list[HotKey]
    reports: list[NodeReport] = attrs.field(factory=list)
    failures: list[str] = attrs.field(factory=list)


async def find_hot_keys(options: Options, interrupted: trio.Event) -> Outcome:
    """Return the hot keys of all primaries. Raises SamplingError if one of them cannot count."""
    async with connected([options.address], options.client_options) as (first,):
        primaries = await first.primaries()
    async with connected(primaries or [options.address], options.client_options) as nodes:
        try:
            reports, failures = await sample(nodes, options.seconds, options.sample_ratio, interrupted)
        except NoHotKeysCommand:
            return Outcome(await _by_frequency(nodes, options, primaries is not None, interrupted))
        keys = merge(reports, by=options.by, count=options.count, in_cluster=primaries is not None)
        return Outcome(await _described(nodes, keys), reports, failures)


async def _by_frequency(
    nodes: Sequence[Node], options: Options, in_cluster: bool, interrupted: trio.Event
) -> list[HotKey]:
    found: list[HotKey] = []
    for node in nodes:
        try:
            found += await most_frequent(node, options.count, in_cluster, interrupted)
        except ErrorReply as error:
            raise SamplingError(f"{node.address}: {error}") from error
    return await _described(nodes, ranked(found, options.by)[: options.count])


async def _described(nodes: Sequence[Node], keys: Sequence[HotKey]) -> list[HotKey]:
    """Return the keys with their types and sizes."""
    by_name = {str(node.address): node for node in nodes}
    return [await by_name[hot.node].describe(hot) for hot in keys]


# Finds the hot keys of a server without HOTKEYS by the LFU counter of each key, as `redis-cli --hotkeys` does.
#
# The counters grow with the logarithm of the accesses, from 5 for a new key to 255, and shrink with time. So they show
# the order of the keys, but no rates.


_SCAN_COUNT: Final = 1000
# The key has left the node, or the user may read only other keys.
_ERRORS_OF_ONE_KEY: Final = ("MOVED", "ASK", "NOPERM")


async def most_frequent(node: Node, count: int, in_cluster: bool, interrupted: trio.Event) -> list[HotKey]:
    """Return the keys with the highest counters. After an interruption, return the best ones so far.

    Raises SamplingError if the node has no LFU counters, and ErrorReply if it refuses to tell them.
    """
    if not await _keeps_frequencies(node):
        raise SamplingError(
            f"{node.address} has no HOTKEYS, and counts accesses only with an LFU policy. "
            "Run CONFIG SET maxmemory-policy allkeys-lfu, and try again after some time."
        )
    hottest: list[tuple[int, bytes]] = []
    cursor = b"0"
    while not interrupted.is_set():
        cursor, keys = await node.call("SCAN", cursor, "COUNT", _SCAN_COUNT)
        counters = await _counters(node, keys)
        # SCAN may return a key twice.
        hottest = heapq.nlargest(count, {*hottest, *counters})
        if cursor == b"0":
            break
    return [
        HotKey(key, str(node.address), int(key_slot(key)) if in_cluster else None, frequency=frequency)
        for frequency, key in hottest
    ]


async def _counters(node: Node, keys: list[bytes]) -> list[tuple[int, bytes]]:
    """Return the counter of each key that is still on the node."""
    replies = dict(zip(keys, await node.call_all([("OBJECT", "FREQ", key) for key in keys]), strict=True))
    # A node serves the keys of a slot that it imports only after ASKING.
    arrived = [key for key, reply in replies.items() if isinstance(reply, ErrorReply) and reply.code == "MOVED"]
    again = await node.call_all([request for key in arrived for request in [("ASKING",), ("OBJECT", "FREQ", key)]])
    replies.update(zip(arrived, again[1::2], strict=True))
    for reply in replies.values():
        if isinstance(reply, ErrorReply) and reply.code not in _ERRORS_OF_ONE_KEY:
            raise reply
    return [(reply, key) for key, reply in replies.items() if isinstance(reply, int)]


async def _keeps_frequencies(node: Node) -> bool:
    """Return whether the eviction policy is LFU. Without permission for CONFIG, assume that it is."""
    try:
        reply = await node.call("CONFIG", "GET", "maxmemory-policy")
    except ErrorReply:
        return True
    return any(b"lfu" in word for word in (reply.values() if isinstance(reply, dict) else reply))
