# Generated from trivet_client/cursors.py by generate.py. Do not edit.
"""Iterates over the rows of an aggregation with a cursor.

A cursor lives on the node that has made it, and each read moves it. So all reads go to that node, and none runs twice.
After a lost reply or a failover of that node, the iteration fails: to go on would skip rows, and to begin again would
repeat some. A read that gets CLUSTERDOWN, because another shard is failing over, has not run and is retried.
"""

from collections import deque
from collections.abc import Callable
from typing import Any, Self, Unpack

from trivet_client.arguments import Argument
from trivet_client.commands.base import Key, V
from trivet_client.commands.indexes import Clause, QueryOptions, Row, aggregation, as_rows
from trivet_client.commands.times import Duration, milliseconds_option
from trivet_client.core.calls import Call
from trivet_client.errors import ClusterUnavailable
from trivet_client.sync.dispatcher import Dispatcher
from trivet_client.sync.runner import Runner
from trivet_wire.addresses import Address


class Rows:
    """The rows of ft_aggregate_iter(), for `for`. Each comes once, or the iteration raises an error.

    To stop early, use an `with` block or close(). Otherwise the node keeps the rest until `max_idle` is over.
    """

    def __init__(self, dispatcher: Dispatcher, decode: Callable[[Any], Any], request: list[Argument]) -> None:
        self._dispatcher = dispatcher
        self._decode = decode
        self._request = request
        self._rows: deque[Row] = deque()
        self._node: Address | None = None
        # None before the first reply, and 0 after the last.
        self._cursor: int | None = None
        self._is_broken = False

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Row:
        while not self._rows:
            if self._is_broken:
                raise ClusterUnavailable("an earlier read of this cursor has failed: begin the aggregation again")
            if self._cursor == 0:
                raise StopIteration
            self._read()
        return self._rows.popleft()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """End the iteration, and delete the cursor if its node can be reached."""
        call = self._cursor_call("DEL") if self._cursor and not self._is_broken else None
        self._rows.clear()
        self._cursor = 0
        if call is not None:
            self._dispatcher.run([call])

    def _read(self) -> None:
        call = self._cursor_call("READ") if self._cursor else self._dispatcher.calls.call(tuple(self._request))
        # It stays so after an error or a cancellation.
        self._is_broken = True
        page, self._cursor = self._dispatcher.reply(call)
        self._node = call.sent_to
        self._rows.extend(as_rows(self._decode(page)))
        self._is_broken = False

    def _cursor_call(self, subcommand: str) -> Call:
        call = self._dispatcher.calls.call(("FT.CURSOR", subcommand, self._request[1], self._cursor))
        call.node, call.waits_for_cluster = self._node, True
        return call


class Cursors(Runner[V]):
    def ft_aggregate_iter(
        self,
        index: Key,
        query: str,
        *steps: Clause,
        count: int = 1000,
        max_idle: Duration | None = None,
        **options: Unpack[QueryOptions],
    ) -> Rows:
        """Iterate over the rows of ft_aggregate(), which a cursor fetches `count` at a time.

        `max_idle` is for how many milliseconds the node keeps the cursor between two reads. If the connection breaks
        during a read, or the node is replaced, the iteration raises a ClientError.
        """
        cursor: list[Argument] = ["WITHCURSOR", "COUNT", count, *milliseconds_option("MAXIDLE", max_idle)]
        return Rows(self._dispatcher, self._decode, [*aggregation(index, query, steps, options), *cursor])
