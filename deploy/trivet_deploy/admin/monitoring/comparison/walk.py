"""Compares all keys of all replicas with those of their primaries.

Like SCAN, it covers each key and member that exists from its start to its end. Shards are compared at the same time,
and the replicas of one primary in turn, so that a node never works on more than one step.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import aclosing
from typing import Final

import trio

from trivet_client import Options
from trivet_deploy.admin.monitoring.comparison.pair import PATIENCE_S, Copy, Interrupted, Mismatch, Pair
from trivet_deploy.admin.monitoring.comparison.pieces import (
    STEP_BYTES,
    Piece,
    Scan,
    Unreadable,
    keyless_pieces,
    pieces_of,
)
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, ConnectionPool, describe, parsing_replies
from trivet_deploy.meter import Meter
from trivet_deploy.model.info import key_counts
from trivet_deploy.model.sample import Comparison, FleetSample, NodeSample
from trivet_deploy.tables import quoted_key
from trivet_wire.reply_parsing import info_fields
from trivet_wire.slots import key_slot

# With this many keys to report, a replica needs a new copy anyway.
REPORTED_KEYS_MAX: Final = 10_000
_KEYS_PER_STEP: Final = 200
# More would only wait for this program's processor, and miss their pauses.
_SHARDS_AT_ONCE: Final = 4
_SLOT_POLL_S: Final = 0.5
_SLOT_PATIENCE_S: Final = 10.0


async def compare_data(sample: FleetSample, options: Options, pause_max_ms: int, meter: Meter) -> list[Comparison]:
    """Return a comparison for each node that is not known to be a primary."""
    results = {
        node.address: Comparison(node.address, obstacle=node.problem or "it is not in sync with a primary that answers")
        for node in sample.nodes
        if not node.is_primary
    }
    connections = ConnectionPool(options, PATIENCE_S)
    limiter = trio.CapacityLimiter(_SHARDS_AT_ONCE)
    total = sum(sum(key_counts(node.info).values()) * len(sample.replicas_of(node)) for node in sample.owners)
    done = 0

    def advance(keys: int) -> None:
        nonlocal done
        done += keys
        meter.show("Comparing", done, max(done, total), "keys")

    def copy_on(node: NodeSample) -> Copy:
        is_cluster = node.info.get("cluster_enabled") == "1"
        return Copy(connections.get(node.address), node.info["role"], node.info["master_replid"], is_cluster)

    async def compare_shard(primary: NodeSample) -> None:
        async with limiter:
            for replica in sample.replicas_of(primary):
                pair = Pair(copy_on(primary), copy_on(replica), pause_max_ms)
                results[replica.address] = await _Walk(pair, advance, meter).run()

    advance(0)
    try:
        async with trio.open_nursery() as nursery:
            for primary in {node.info["master_replid"]: node for node in sample.nodes if node.is_primary}.values():
                nursery.start_soon(compare_shard, primary)
    finally:
        await connections.close()
    return list(results.values())


async def _key_counts(copy: Copy) -> dict[int, int]:
    return key_counts(info_fields(await copy.call("INFO", "keyspace")))


class _Walk:
    def __init__(self, pair: Pair, advance: Callable[[int], None], meter: Meter) -> None:
        self._pair = pair
        self._copies = (pair.primary, pair.replica)
        self._advance = advance
        self._meter = meter
        self._result = Comparison(pair.replica.address, pair.primary.address)
        # Keys of the current database for which a node has redirected us.
        self._moving: set[bytes] = set()

    async def run(self) -> Comparison:
        try:
            with parsing_replies():
                self._note(await self._pair.compare(keyless_pieces()))
                for database in await self._databases():
                    await self._compare_database(database)
                # A scan that has continued on a restarted node can have missed keys.
                await self._pair.replica.reach(await self._pair.primary.offset())
        except (Interrupted, *SERVER_ERRORS) as error:
            self._result.obstacle = describe(error)
        self._result.pauses = self._pair.pauses
        return self._result

    async def _databases(self) -> list[int]:
        return sorted({database for copy in self._copies for database in await _key_counts(copy)})

    async def _compare_database(self, database: int) -> None:
        primary, replica = self._copies
        primary.database = replica.database = database
        if await primary.has_digests() and await replica.has_digests():
            is_complete = await self._sift()
        else:
            is_complete = await self._scan(primary) and await self._scan(replica)
        if not is_complete:
            reason = f"database {database} grows faster than it can be compared"
            self._result.obstacle = "; ".join(filter(None, (self._result.obstacle, reason)))
        await self._follow_moving_keys()

    async def _sift(self) -> bool:
        """Compare the keys of both nodes, but read only those whose digests leave a doubt. Return whether it ended."""
        counts = [(await _key_counts(copy)).get(copy.database, 0) for copy in self._copies]
        scan = Scan(max(counts))
        while not (scan.is_complete or scan.is_outpaced):
            found = await self._pair.sift(scan.cursor)
            scan.advance(found.cursor, found.keys)
            for first in range(0, len(found.unsettled), _KEYS_PER_STEP):
                await self._compare_keys(found.unsettled[first : first + _KEYS_PER_STEP])
            self._result.keys += found.keys
            self._advance(found.keys)
        return scan.is_complete

    async def _scan(self, copy: Copy) -> bool:
        """Compare the keys of the primary, or those that only the replica has. Return whether these were all."""
        primary = self._pair.primary
        scan = Scan((await _key_counts(copy)).get(copy.database, 0))
        while not (scan.is_complete or scan.is_outpaced):
            cursor, keys = await copy.call("SCAN", scan.cursor, "COUNT", _KEYS_PER_STEP)
            scan.advance(cursor, len(keys))
            if copy is primary:
                await self._compare_keys(keys)
                self._result.keys += len(keys)
                self._advance(len(keys))
            else:
                counts = await primary.ask([("EXISTS", key) for key in keys])
                await self._compare_keys([key for key, count in zip(keys, counts, strict=True) if count != 1])
        return scan.is_complete

    async def _compare_keys(self, keys: Sequence[bytes]) -> None:
        step: list[Piece] = []
        cost_bytes = 0
        read_bytes: Counter[bytes | None] = Counter()
        async with aclosing(pieces_of(keys, self._pair.primary.ask, self._pair.replica.ask)) as pieces:
            async for piece in pieces:
                if self._has_verdict(piece.key):
                    continue
                if isinstance(piece, Unreadable):
                    self._note([piece])
                else:
                    step.append(piece)
                    cost_bytes += piece.cost_bytes
                    read_bytes[piece.key] += piece.cost_bytes
                if cost_bytes >= STEP_BYTES:
                    self._note(await self._pair.compare(step))
                    step, cost_bytes = [], 0
                    if piece.key is not None and read_bytes[piece.key] > STEP_BYTES:
                        self._meter.show(f"Comparing the key {quoted_key(piece.key)}", read_bytes[piece.key], None)
        self._note(await self._pair.compare(step))

    async def _follow_moving_keys(self) -> None:
        """Wait until each slot has either left both nodes, or has arrived, so that the replica serves its keys."""
        deadline_s = trio.current_time() + _SLOT_PATIENCE_S
        while self._moving and trio.current_time() < deadline_s:
            await trio.sleep(_SLOT_POLL_S)
            waiting, self._moving = sorted(self._moving), set()
            for first in range(0, len(waiting), _KEYS_PER_STEP):
                keys = waiting[first : first + _KEYS_PER_STEP]
                requests = [("CLUSTER", "COUNTKEYSINSLOT", key_slot(key)) for key in keys]
                counts = [await copy.ask(requests) for copy in self._copies]
                await self._compare_keys([key for key, *left in zip(keys, *counts, strict=True) if left != [0, 0]])
        waiting, self._moving = sorted(self._moving), set()
        self._note([Unreadable(key, "the slot is still moving, or belongs to another shard") for key in waiting])

    def _has_verdict(self, key: bytes | None) -> bool:
        name = (self._pair.primary.database, key)
        return name in self._result.differences or name in self._result.skipped or key in self._moving

    def _note(self, verdicts: Sequence[Mismatch | Unreadable]) -> None:
        result = self._result
        for verdict in verdicts:
            name = (self._pair.primary.database, verdict.key)
            if isinstance(verdict, Mismatch):
                earlier = result.differences.setdefault(name, verdict.how)
                if verdict.key is None and earlier != verdict.how:
                    result.differences[name] = f"{earlier} and {verdict.how}"
            elif verdict.key is not None and verdict.reason.startswith(("MOVED", "TRYAGAIN")):
                self._moving.add(verdict.key)
            else:
                result.skipped.setdefault(name, verdict.reason)
            if len(result.differences) + len(result.skipped) >= REPORTED_KEYS_MAX:
                raise Interrupted(f"the comparison stops after {REPORTED_KEYS_MAX:,} reported keys")
