"""Sends the cases of the benchmarks without redis-benchmark. A case always has the same requests."""

import random
import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import islice
from typing import Final

from trivet_deploy.calls import exchange, replies_from
from trivet_deploy.internal.bench.cases import Case
from trivet_deploy.internal.bench.datasets import data, fill, standard_size, template
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.stage import raise_errors
from trivet_deploy.internal.bench.servers import Server
from trivet_deploy.internal.bench.subscribers import Subscribers
from trivet_wire.connection import Argument, encode_request

_RANDOM: Final = "__rand_int__"
_CLIENTS_MAX: Final = 16
_SUBSCRIBERS_MAX: Final = 50
_ELEMENTS_MIN: Final = 100


def send_cases(
    cases: Sequence[Case], server: Server, share: float, data_share: float, greeting: Sequence[Argument] = ("PING",)
) -> None:
    """Send a share of each case's requests, to a share of its data. Each connection begins with `greeting`."""

    def scaled(count: int) -> int:
        return max(_ELEMENTS_MIN, int(count * data_share))

    for name in dict.fromkeys(case.data for case in cases if case.data and not case.consumes):
        fill(server, data(name, scaled(standard_size(name))))
    for case in cases:
        clients = min(case.clients, _CLIENTS_MAX)
        turns = max(1, int(case.requests * share) // (clients * case.pipeline))
        if case.consumes:
            fill(server, data(case.data, turns * clients * case.pipeline))
        with Subscribers(server, min(case.subscribers, _SUBSCRIBERS_MAX)) as subscribers, ExitStack() as stack:
            connections = [stack.enter_context(server.connect()) for _ in range(clients)]
            for connection in connections:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                exchange(connection, [greeting], server.name)
            _take_turns(case, connections, _operations(case, scaled(case.range)), turns)
            subscribers.wait_for_all()


def _operations(case: Case, numbers: int) -> Iterator[bytes]:
    """Yield the requests of one operation after the other, with random numbers below `numbers`."""
    text = template(*(word.replace(_RANDOM, "%012d") for word in case.words))
    if case.commands_per_transaction:
        text = encode_request(["MULTI"]) + text * case.commands_per_transaction + encode_request(["EXEC"])
    if case.after:
        text += encode_request(case.after)
    places = range(text.count(b"%"))
    rng = random.Random(case.name)
    while True:
        yield text % tuple([int(rng.random() * numbers) for _ in places])


def _take_turns(case: Case, connections: Sequence[socket.socket], operations: Iterator[bytes], turns: int) -> None:
    """In each turn all connections send a pipeline, and then read its replies."""
    each = case.commands_per_transaction + 2 if case.commands_per_transaction else 1
    count = (each + bool(case.after)) * case.pipeline
    streams = [replies_from(connection) for connection in connections]
    for _ in range(turns):
        pipelines = [b"".join(islice(operations, case.pipeline)) for _ in connections]
        for connection, pipeline in zip(connections, pipelines, strict=True):
            connection.sendall(pipeline)
        for stream in streams:
            replies = list(islice(stream, count))
            raise_errors(replies)
            if len(replies) < count:
                raise BenchError(f"the server has closed a connection during {case.name}")
