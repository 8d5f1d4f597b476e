"""The servers of the growth benchmark, while they hold a scene, and what one operation of a case costs them."""

import math
import socket
import struct
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Final

import psutil

from trivet_deploy.calls import replies_from
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.case import Case, Operation, Words, encode
from trivet_deploy.internal.bench.growth.scenes import Scene
from trivet_deploy.internal.bench.servers import Server, wait_for
from trivet_wire.connection import encode_request
from trivet_wire.process import linux
from trivet_wire.reply_reader import ErrorReply, Reply

_MARK: Final = b"end of the pipeline"
_END: Final = encode_request([b"ECHO", _MARK])
_REQUESTS_AT_ONCE: Final = 1000
_CONNECTIONS_AT_ONCE: Final = 200
_BALLAST: Final = b"v" * 2000
_BALLAST_AT_ONCE: Final = 20
_SETTLE_TIMEOUT_S: Final = 0.05
_SETTLE_POLL_S: Final = 0.00002
# Closing with this option leaves no port in TIME_WAIT.
_NO_LINGER: Final = struct.pack("ii", 1, 0)
_RESET: Final = "CONFIG SET maxmemory 0 maxmemory-policy noeviction ; FLUSHALL SYNC"
# A pipeline has as many operations as take about this long.
_PIPELINE_NS: Final = 2_000_000
_PIPELINES_MAX: Final = 6
# After this much CPU time, with the steps that are not measured, a server gets no further pipeline.
_BUDGET_NS: Final = 6_000_000
_SCANS: Final = 2
_IDLE_S: Final = 0.2
_EXPIRY_POLL_S: Final = 0.05
_EXPIRY_TIMEOUT_S: Final = 60.0


class Player:
    """One server, and the connection that cases use. `factor` is 1 for the usual size, or 10."""

    def __init__(self, server: Server, factor: int, connection: socket.socket) -> None:
        self.server = server
        self.factor = factor
        self._connection = connection
        self._connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._replies = replies_from(connection)
        self._process = psutil.Process(server.pid)
        # The CPU time that was read last, and the one that was read last before an answer.
        self._last_ns = 0
        self._before_answer_ns = 0

    def send(self, requests: bytes) -> list[Reply]:
        """Return all replies, also errors. Raises BenchError if the server does not answer."""
        replies: list[Reply] = []
        self._before_answer_ns = self._last_ns
        try:
            self._connection.sendall(requests + _END)
            for reply in self._replies:
                if reply == _MARK:
                    return replies
                replies.append(reply)
        except OSError as error:
            raise BenchError(f"{self.server.name} did not answer {requests[:80]!r}: {error}") from error
        raise BenchError(f"{self.server.name} closed the connection after {requests[:80]!r}")

    def fill(self, requests: Sequence[bytes]) -> None:
        """Raises the first ErrorReply."""
        for first in range(0, len(requests), _REQUESTS_AT_ONCE):
            raise_errors(self.send(b"".join(requests[first : first + _REQUESTS_AT_ONCE])))

    def cpu_ns(self) -> int:
        """Return the CPU time of the server, once it sleeps.

        The system adds up the time when a process stops. If the server has answered, its time must have grown.
        """
        deadline = time.monotonic() + _SETTLE_TIMEOUT_S
        while True:
            is_asleep = self._process.status() != psutil.STATUS_RUNNING
            now_ns = linux.cpu_time_ns(self.server.pid)
            if (is_asleep and now_ns > self._before_answer_ns) or time.monotonic() > deadline:
                self._last_ns = now_ns
                return now_ns
            time.sleep(_SETTLE_POLL_S)

    @contextmanager
    def holding(self, scene: Scene, data: Sequence[bytes], clients: Sequence[bytes]) -> Iterator[None]:
        """Replace the server's data, and connect further clients. Raises ErrorReply if the server refuses the data."""
        self.fill([encode(_RESET, {}), *data])
        if scene.spare_bytes:
            limit = int(self.server.info("memory")["used_memory"]) + scene.spare_bytes
            self.fill([encode_request(["CONFIG", "SET", "maxmemory", limit])])
            for first in range(0, scene.spare_bytes // len(_BALLAST), _BALLAST_AT_ONCE):
                keys = range(first, first + _BALLAST_AT_ONCE)
                self.fill([encode_request(["SET", key, _BALLAST, "EX", 9000]) for key in keys])
        with ExitStack() as stack:
            if clients:
                stack.callback(self._wait_for_clients, 0)
            for number, requests in enumerate(clients, 1):
                self._connect(stack).sendall(requests)
                if number % _CONNECTIONS_AT_ONCE == 0 or number == len(clients):
                    self._wait_for_clients(number)
            yield

    def _connect(self, stack: ExitStack) -> socket.socket:
        try:
            connection = stack.enter_context(self.server.connect())
        except OSError as error:
            raise BenchError(f"no further connection to {self.server.name} (see `ulimit -n`): {error}") from error
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
        return connection

    def _wait_for_clients(self, count: int) -> None:
        """Wait until the server has `count` clients beside the two that ask."""
        wait_for(
            lambda: int(self.server.info("clients")["connected_clients"]) == count + 2,
            f"{count} clients of {self.server.name}",
        )


def raise_errors(replies: Iterable[Reply]) -> None:
    for reply in replies:
        if isinstance(reply, ErrorReply):
            raise reply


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
