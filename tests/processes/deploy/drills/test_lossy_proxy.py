"""A proxy between real clients and a real node drops some acknowledged writes, and the checkers name exactly those."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import pytest
import trio

from tests.support.processes import HOST
from trivet_client import Client
from trivet_deploy import LocalServer
from trivet_deploy.drills.checkers.fencing import check_fencing
from trivet_deploy.drills.checkers.findings import evaluate
from trivet_deploy.drills.final_state import read_final_state
from trivet_deploy.drills.recorder import Recorder
from trivet_deploy.drills.recording import Recording
from trivet_deploy.drills.workers.load import run_workers
from trivet_deploy.drills.workers.store import ClientStore
from trivet_wire.replies import encode_command
from trivet_wire.requests import RequestParser

pytestmark = pytest.mark.long


class _LossyProxy:
    """Relays connections to a node. Replaces every 20th unique write by a command that only replies OK."""

    def __init__(self, node_port: int) -> None:
        self.port = 0
        self.dropped: list[str] = []
        self._node_port = node_port
        self._unique_writes = 0

    async def serve(self, client: trio.SocketStream) -> None:
        node = await trio.open_tcp_stream(HOST, self._node_port)
        async with client, node, trio.open_nursery() as nursery:
            nursery.start_soon(self._relay_replies, node, client)
            await self._relay_requests(client, node)
            nursery.cancel_scope.cancel()

    async def _relay_requests(self, client: trio.SocketStream, node: trio.SocketStream) -> None:
        parser = RequestParser()
        # A client that ends may close its connection before it has read all replies.
        with suppress(trio.BrokenResourceError):
            async for data in client:
                parser.feed(bytes(data))
                while (request := parser.next()) is not None:
                    await node.send_all(encode_command([b"UNWATCH"] if self._drops(request) else request))

    async def _relay_replies(self, node: trio.SocketStream, client: trio.SocketStream) -> None:
        with suppress(trio.BrokenResourceError):
            async for data in node:
                await client.send_all(data)

    def _drops(self, request: list[bytes]) -> bool:
        if request[0] != b"SET" or b"unique" not in request[1]:
            return False
        self._unique_writes += 1
        if self._unique_writes % 20:
            return False
        self.dropped.append(request[1].decode())
        return True


@asynccontextmanager
async def _lossy_proxy(node_port: int) -> AsyncIterator[_LossyProxy]:
    proxy = _LossyProxy(node_port)
    async with trio.open_nursery() as nursery:
        [listener] = await trio.open_tcp_listeners(0, host=HOST)
        proxy.port = listener.socket.getsockname()[1]
        nursery.start_soon(trio.serve_listeners, proxy.serve, [listener])
        yield proxy
        nursery.cancel_scope.cancel()


async def test_the_writes_that_a_proxy_drops_are_lost(trivet_server: LocalServer) -> None:
    recording = Recording("test", "proxy", 7, [(0, 16383)])
    async with _lossy_proxy(trivet_server.port) as proxy, Client(HOST, proxy.port, retry_lost="never") as client:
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
