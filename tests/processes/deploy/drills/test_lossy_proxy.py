"""A proxy between real clients and a real node drops some acknowledged writes, and the checkers name exactly those."""

import itertools
import random
from collections.abc import Iterator
from functools import partial

import pytest
import trio

from tests.support.processes import HOST
from tests.support.tcp_proxy import TcpProxy, unchanged
from trivet_client import Client
from trivet_deploy import LocalServer
from trivet_deploy.drills.checkers.consistency import check_fencing
from trivet_deploy.drills.checkers.findings import evaluate
from trivet_deploy.drills.final_state import read_final_state
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import Recording
from trivet_deploy.drills.workers.load import run_workers
from trivet_deploy.drills.workers.store import ClientStore
from trivet_wire.replies import encode_command
from trivet_wire.requests import RequestParser

pytestmark = pytest.mark.long


class _LossyProxy(TcpProxy):
    """Replaces every 20th unique write by a command that only replies OK."""

    def __init__(self, node_port: int) -> None:
        super().__init__(node_port, lambda _: (partial(self._rewrite, RequestParser()), unchanged))
        self.dropped: list[str] = []
        self._unique_writes = itertools.count(1)

    def _rewrite(self, parser: RequestParser, data: bytes) -> bytes:
        parser.feed(data)
        return b"".join(encode_command([b"UNWATCH"] if self._drops(each) else each) for each in iter(parser.next, None))

    def _drops(self, request: list[bytes]) -> bool:
        if request[0] != b"SET" or b"unique" not in request[1]:
            return False
        if next(self._unique_writes) % 20:
            return False
        self.dropped.append(request[1].decode())
        return True


@pytest.fixture
def proxy(trivet_server: LocalServer) -> Iterator[_LossyProxy]:
    with _LossyProxy(trivet_server.port) as running:
        yield running


async def test_the_writes_that_a_proxy_drops_are_lost(proxy: _LossyProxy) -> None:
    recording = Recording("test", "proxy", 7, [(0, 16383)])
    async with Client(HOST, proxy.port, retry_lost="never") as client:
        recorder = Recorder(recording)
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(run_workers, ClientStore(client), random.Random(7), recorder)
                while min(len(proxy.dropped), check_fencing(recording).accepted) <= 3:  # noqa: ASYNC110 (no event)
                    await trio.sleep(0.1)
                nursery.cancel_scope.cancel()
        recording.ended_s = recorder.now_s()
        await read_final_state(client, recording, timeout_s=30)
    findings = evaluate(recording)
    acknowledged = {operation.key for operation in recording.operations if operation.succeeded}
    assert len(proxy.dropped) > 3
    assert {write.key for write in findings.lost_writes} == set(proxy.dropped) & acknowledged
    assert recording.unserved_slots == []
    assert findings.unreadable_writes == 0
    assert findings.errors == {}
    assert all(check.unexplained is None for check in findings.registers)
    assert all(check.lost == check.surplus == 0 for check in findings.counters)
    assert all(check.lost == check.doubled == check.reordered == [] for check in findings.appends)
    assert findings.fencing.accepted > 3
    assert findings.fencing.stale_writes == []
