"""Finds the hot keys of a server without HOTKEYS by the LFU counter of each key, as `redis-cli --hotkeys` does.

The counters grow with the logarithm of the accesses, from 5 for a new key to 255, and shrink with time. So they show
the order of the keys, but no rates.
"""

import heapq
from typing import Final

import trio

from trivet_deploy.admin.hotkeys.report import HotKey
from trivet_deploy.admin.hotkeys.sampling import Node, SamplingError
from trivet_wire.connection import ErrorReply
from trivet_wire.slots import key_slot

_SCAN_COUNT: Final = 1000


async def most_frequent(node: Node, count: int, in_cluster: bool, interrupted: trio.Event) -> list[HotKey]:
    """Return the keys with the highest counters. After an interruption, return the best ones so far.

    Raises SamplingError if the node has no LFU counters.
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
        replies = await node.call_all([("OBJECT", "FREQ", key) for key in keys])
        counters = [(reply, key) for reply, key in zip(replies, keys, strict=True) if isinstance(reply, int)]
        # SCAN may return a key twice.
        hottest = heapq.nlargest(count, {*hottest, *counters})
        if cursor == b"0":
            break
    return [
        HotKey(key, str(node.address), int(key_slot(key)) if in_cluster else None, frequency=frequency)
        for frequency, key in hottest
    ]


async def _keeps_frequencies(node: Node) -> bool:
    """Return whether the eviction policy is LFU. Without permission for CONFIG, assume that it is."""
    try:
        reply = await node.call("CONFIG", "GET", "maxmemory-policy")
    except ErrorReply:
        return True
    return any(b"lfu" in word for word in (reply.values() if isinstance(reply, dict) else reply))
