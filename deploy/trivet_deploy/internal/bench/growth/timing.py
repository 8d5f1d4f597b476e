"""Measures what one operation of a case costs a server."""

import math
import time
from collections.abc import Sequence
from typing import Final

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.case import Case, Operation, Words, encode
from trivet_deploy.internal.bench.growth.stage import Player, raise_errors
from trivet_wire.reply_reader import Reply

# A pipeline has as many operations as take about this long.
_PIPELINE_NS: Final = 2_000_000
_PIPELINES_MAX: Final = 6
# After this much CPU time, with the steps that are not measured, a server gets no further pipeline.
_BUDGET_NS: Final = 6_000_000
_SCANS: Final = 2
_IDLE_S: Final = 0.2
_EXPIRY_POLL_S: Final = 0.05
_EXPIRY_TIMEOUT_S: Final = 60.0


class Script:
    """The requests of a case at one size of its scene. `words` has the placeholders of each operation.

    `data` are the requests that fill the scene.
    """

    def __init__(self, case: Case, words: Sequence[Words], size: int, data: Sequence[bytes]) -> None:
        self._case = case
        self._words = words
        self._size = size
        self._data = data
        self._encoded: dict[str, list[bytes]] = {}

    def cost_us(self, player: Player) -> float:
        """Return the CPU time of one operation. Raises ErrorReply, after it has restored the data."""
        operation = self._case.operation
        if operation is Operation.REQUESTS:
            cost_ns = self._pipelines(player)
        elif operation is Operation.WHOLE_SCAN:
            cost_ns = min(self._whole_scan(player) for _ in range(_SCANS))
        elif operation is Operation.IDLE_SECOND:
            cost_ns = _idle_second(player)
        else:
            cost_ns = self._expiry(player)
        return max(cost_ns, 1) / 1000

    def _pipelines(self, player: Player) -> float:
        """Return a low cost of some pipelines. The first has one operation, and sets the length of the next.

        Other work adds to a cost. But on a virtual machine, the clock can also miss a pipeline, or a part of it. So a
        cost of zero never counts, and the second lowest does, unless the budget has allowed only a few.
        """
        count = 1
        costs_ns: list[float] = []
        with_steps_ns = math.inf
        spent_ns = 0
        for number in range(_PIPELINES_MAX):
            run_ns, all_ns = self._pipeline(player, count)
            if run_ns <= 0:
                continue
            costs_ns.append(run_ns / count)
            with_steps_ns = min(with_steps_ns, all_ns / count)
            fitting = int(min(_PIPELINE_NS / min(costs_ns), _BUDGET_NS / with_steps_ns))
            count = max(1, min(len(self._words), self._case.pipeline or fitting))
            spent_ns += all_ns
            if len(costs_ns) == len(self._words) or (number >= 1 and spent_ns > _BUDGET_NS):
                break
        if not costs_ns:
            raise BenchError(f"the CPU clock of {player.server.name} stood still during all of '{self._case.run}'")
        return sorted(costs_ns)[1 if len(costs_ns) > 3 else 0]

    def _pipeline(self, player: Player, count: int) -> tuple[int, int]:
        """Return the CPU time of `count` operations: of the measured step, and of all steps."""
        case = self._case
        first_ns = start_ns = player.cpu_ns()
        prepared: list[Reply] = []
        if case.before:
            prepared = player.send(self._requests(case.before, count, ()))
            start_ns = player.cpu_ns()
        raise_errors(prepared)
        replies = player.send(self._requests(case.run, count, prepared))
        last_ns = end_ns = player.cpu_ns()
        undone: list[Reply] = []
        if case.undo:
            undone = player.send(self._requests(case.undo, count, replies))
            last_ns = player.cpu_ns()
        raise_errors([*replies, *undone])
        return end_ns - start_ns, last_ns - first_ns

    def _requests(self, text: str, count: int, replies: Sequence[Reply]) -> bytes:
        if "$reply" in text:
            pairs = zip(self._words, replies, strict=False)
            return b"".join(encode(text, with_reply(words, reply)) for words, reply in pairs)
        encoded = self._encoded.setdefault(text, [])
        encoded += (encode(text, words) for words in self._words[len(encoded) : count])
        return b"".join(encoded[:count])

    def _whole_scan(self, player: Player) -> float:
        start_ns = player.cpu_ns()
        cursor = b"0"
        while True:
            replies = player.send(self._requests(self._case.run, 1, [cursor]))
            raise_errors(replies)
            if (cursor := replies[0][0]) == b"0":
                return player.cpu_ns() - start_ns

    def _expiry(self, player: Player) -> float:
        player.fill([encode(self._case.before, {}), encode("FLUSHALL SYNC", {}), *self._data])
        time.sleep(_EXPIRY_POLL_S)
        start_ns = player.cpu_ns()
        player.fill([encode(self._case.run, {})])
        deadline = time.monotonic() + _EXPIRY_TIMEOUT_S
        while player.send(encode("DBSIZE", {})) != [0]:
            if time.monotonic() > deadline:
                raise BenchError(f"{player.server.name} keeps what has expired for more than {_EXPIRY_TIMEOUT_S:.0f} s")
            time.sleep(_EXPIRY_POLL_S)
        return (player.cpu_ns() - start_ns) / self._size


def _idle_second(player: Player) -> float:
    start_ns, start_s = player.cpu_ns(), time.monotonic()
    time.sleep(_IDLE_S)
    return (player.cpu_ns() - start_ns) / (time.monotonic() - start_s)


def with_reply(words: Words, reply: Reply) -> Words:
    """Return the placeholders of an operation, with those for its reply in the step before."""
    if isinstance(reply, list):
        texts = [_text(each) for each in reply]
        return {**words, "reply": texts, "reply_end": texts[-1:]}
    return {**words, "reply": _text(reply)}


def _text(reply: Reply) -> str:
    return reply.decode("latin-1") if isinstance(reply, bytes) else str(reply)
