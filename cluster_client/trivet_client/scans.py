"""Iterators over keys, fields and members. What exists all the time comes at least once; anything can come twice.

A cursor is valid only in the process that sent it. If another process answers, after a failover, a restart or a slot's
move, the scan of that node or key starts again. `core/scan.py` follows the slots of a cluster.

The iterators hold nothing between two steps, so a caller can leave them at any time.
"""

from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any, Final, Generic, Self, TypeVar

from attrs import evolve

from trivet_client.arguments import Argument, encode_argument
from trivet_client.clock import monotonic
from trivet_client.commands.base import Key, V, option, unchanged
from trivet_client.core.batch import Batch
from trivet_client.core.calls import Call
from trivet_client.core.discovery import REFRESH_PAUSE_S
from trivet_client.core.link import Link
from trivet_client.core.scan import Holdings, ScanPlan, holdings_from_nodes, holdings_from_topology
from trivet_client.dispatcher import Dispatcher
from trivet_client.errors import ClusterUnavailable, ConnectionLost, ServerError
from trivet_client.runner import Runner
from trivet_client.runtime import sleep
from trivet_client.scan_marks import run_id_behind, with_mark, without_mark
from trivet_client.slots import SLOT_COUNT, key_slot
from trivet_client.topology import first_slots
from trivet_wire.addresses import Address

T = TypeVar("T")

# The server's default of 10 would spend most of the time on round trips.
DEFAULT_COUNT: Final = 250


class Scans(Runner[V]):
    """`count` is a hint for the number of elements in one step."""

    async def execute(self, *arguments: Argument) -> Any:
        if self._dispatcher.clustered and len(arguments) > 1 and encode_argument(arguments[0]).upper() == b"SCAN":
            return self._decode(await scan_shard(self._dispatcher, arguments[1], arguments[2:]))
        return await super().execute(*arguments)

    async def scan(
        self,
        cursor: int | bytes | str = 0,
        match: Key | None = None,
        count: int | None = None,
        _type: str | None = None,
    ) -> tuple[int, list[V]]:
        """SCAN: return the next cursor, which is 0 at the end, and some keys.

        In a cluster, the cursor leads through all shards. Only scan_iter() misses no key while slots move.

        Like hscan(), sscan() and zscan(), this always asks a primary. The cursor names that process, so only these
        methods understand it. After a failover the scan of that node starts again, and an element can come twice.
        """
        options = [*option("MATCH", match), *option("COUNT", count), *option("TYPE", _type)]
        if self._dispatcher.clustered:
            next_cursor, keys = await self.execute("SCAN", cursor, *options)
        else:
            next_cursor, keys = await self._run_scan(unchanged, ("SCAN",), cursor, *options)
        return int(next_cursor), keys

    def scan_iter(
        self, match: Key | None = None, count: int | None = None, type: str | None = None
    ) -> AsyncIterator[V]:
        """Iterate over the keys of all primaries, also while slots move.

        The iterators return everything that exists during the whole scan, also across a failover, but an element can
        come twice. `count` is a hint for the number of elements in one step. To follow a half-moved slot, the user
        needs the permission for CLUSTER NODES.
        """
        return scan_keys(self._dispatcher, [*_options(match, count), *option("TYPE", type)], self._decode)

    def sscan_iter(self, key: Key, match: Key | None = None, count: int | None = None) -> AsyncIterator[V]:
        """Iterate over the members of a set."""
        return Scan(self._dispatcher, ["SSCAN", key], _options(match, count), self._decode)

    def hscan_iter(self, key: Key, match: Key | None = None, count: int | None = None) -> AsyncIterator[tuple[V, V]]:
        """Iterate over the fields of a hash, with their values."""

        def pairs(page: list[bytes]) -> Iterable[tuple[V, V]]:
            return zip(self._decode(page[::2]), self._decode(page[1::2]), strict=True)

        return Scan(self._dispatcher, ["HSCAN", key], _options(match, count), pairs)

    def zscan_iter(
        self, key: Key, match: Key | None = None, count: int | None = None
    ) -> AsyncIterator[tuple[V, float]]:
        """Iterate over the members of a sorted set, with their scores."""

        def pairs(page: list[bytes]) -> Iterable[tuple[V, float]]:
            return zip(self._decode(page[::2]), map(float, page[1::2]), strict=True)

        return Scan(self._dispatcher, ["ZSCAN", key], _options(match, count), pairs)


async def scan_shard(dispatcher: Dispatcher, cursor: Argument, options: tuple[Argument, ...]) -> list[Any]:
    """One step of SCAN in a cluster. Our cursor combines the node's cursor with the first slot of its shard."""
    if not encode_argument(cursor).isdigit():
        raise ServerError("ERR invalid cursor")
    node_cursor, least_slot = divmod(int(encode_argument(cursor)), SLOT_COUNT)
    topology = await dispatcher.topology()
    slots: list[int] = sorted(slot for slot in first_slots(topology).values() if slot >= least_slot)
    if not slots:
        return [b"0", []]
    call = dispatcher.calls.call(("SCAN", without_mark(node_cursor), *options))
    call.slot = slots[0]
    next_cursor, keys = await with_mark(dispatcher, node_cursor, await dispatcher.reply(call), call)
    position = int(next_cursor) * SLOT_COUNT + slots[0] if int(next_cursor) else [*slots, 0][1]
    return [b"%d" % position, keys]


def scan_keys(
    dispatcher: Dispatcher, options: list[Argument], convert: Callable[[Any], Iterable[T]], only_slot: int | None = None
) -> "Scan[T]":
    """Return the scan of all keys. `options` are those of SCAN, and `convert` gets each page.

    If the options match only keys of one slot, `only_slot` spares the other shards.
    """
    if dispatcher.clustered:
        return _ClusterScan(ScanPlan(only_slot), dispatcher, ["SCAN"], options, convert)
    return Scan(dispatcher, ["SCAN"], options, convert)


def _options(match: Key | None, count: int | None) -> list[Argument]:
    return [*option("MATCH", match), "COUNT", DEFAULT_COUNT if count is None else count]


class Scan(Generic[T]):
    """The scan of one key, or of one server. The cursor stands between `command` and `options`."""

    def __init__(
        self,
        dispatcher: Dispatcher,
        command: list[Argument],
        options: list[Argument],
        convert: Callable[[Any], Iterable[T]],
    ) -> None:
        self._dispatcher = dispatcher
        self._command = command
        self._options = options
        self._convert = convert
        self._items: deque[T] = deque()
        self.is_done = False
        self._cursor = 0
        # The link of the latest step, and what identifies the process behind it.
        self._link: Link | None = None
        self._process: object = None

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._items:
            if self.is_done:
                raise StopAsyncIteration
            self._items.extend(self._convert(await self.next_page()))
        return self._items.popleft()

    async def aclose(self) -> None:
        self._items.clear()
        self.is_done = True

    async def next_page(self) -> list[bytes]:
        call = self._call(None, *self._command, self._cursor, *self._options)
        _, page = await self._dispatcher.reply(call)
        if not await self._advance(call):
            return []
        self.is_done = not self._cursor
        return list(page)

    async def _advance(self, call: Call) -> bool:
        """Take the next cursor from a step's reply. If another process has answered, start again and return False."""
        cursor = int(call.outcome[0])
        is_valid = True
        if call.link is not self._link and (cursor or self._cursor):
            process = await run_id_behind(self._dispatcher, call) or call.link
            is_valid = not self._cursor or process == self._process
            self._link, self._process = call.link, process
        self._cursor = cursor if is_valid else 0
        return is_valid

    def _call(self, node: Address | None, *arguments: Argument) -> Call:
        call = self._dispatcher.calls.call(arguments)
        call.node, call.primary_only = node, True
        return call


class _ClusterScan(Scan[T]):
    """SCAN on the nodes that the plan chooses."""

    def __init__(self, plan: ScanPlan, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._plan = plan
        # The node of the present pass, and its slots if it refuses CLUSTER NODES.
        self._node: Address | None = None
        self._assumed: Holdings | None = None
        # The slot for which the pass has chosen its node.
        self._slot: int | None = None

    async def next_page(self) -> list[bytes]:
        deadline = monotonic() + self._dispatcher.options.retry_timeout_s
        while True:
            try:
                return await self._try_step()
            except (ClusterUnavailable, ConnectionLost):
                if monotonic() >= deadline:
                    raise
            await sleep(REFRESH_PAUSE_S)
            await self._wait_for_shard(deadline - monotonic())
            topology = await self._dispatcher.refresh()
            if self._node not in topology.primaries or self._node in topology.failed:
                self._node = None

    async def _wait_for_shard(self, timeout_s: float) -> None:
        """A step is bound to its node, and so waits in no queue. Without this, each scan would poll a dead node."""
        if self._slot is not None and timeout_s > 0:
            ping = self._call(None, "PING")
            ping.slot = self._slot
            options = evolve(self._dispatcher.options, retry_timeout_s=timeout_s)
            await self._dispatcher.runtime.shell().run(Batch([ping], options))

    async def _try_step(self) -> list[bytes]:
        node = self._node or await self._start_pass()
        scan, nodes = self._call(node, "SCAN", self._cursor, *self._options), self._call(node, "CLUSTER", "NODES")
        await self._dispatcher.run([scan, nodes])
        cursor, keys = scan.reply()
        holdings = None if isinstance(nodes.outcome, ServerError) else holdings_from_nodes(nodes.reply(), node)
        if holdings is None:
            if self._assumed is None or not int(cursor):
                self._assumed = holdings_from_topology(await self._dispatcher.refresh(), node)
            holdings = self._assumed
        self._plan.observe(holdings)
        covered = self._plan.covered
        if not covered or not await self._advance(scan):
            self._node = None
            raise ClusterUnavailable(f"SCAN could not be done: {node} no longer serves the slots")
        if not self._cursor:
            self._plan.end_pass()
            self._node, self.is_done = None, self._plan.is_done
        return [key for key in keys if key_slot(key) in covered]

    async def _start_pass(self) -> Address:
        topology = await self._dispatcher.topology()
        place = self._plan.start_pass(topology)
        self._slot = None if isinstance(place, Address) else place
        if isinstance(place, Address):
            node = self._dispatcher.options.remap(place)
        else:
            shard = topology.owners[place]
            if shard is None or shard.primary in topology.failed:
                raise ClusterUnavailable(f"SCAN could not be done: no live node is known to serve slot {place}")
            node = shard.primary
        self._node, self._cursor, self._assumed = node, 0, None
        return node
