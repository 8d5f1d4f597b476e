"""Connections between servers, for trio tasks."""

import socket
import threading
from contextlib import closing
from typing import Any

import pytest
import trio

from trivet_wire.host.streams import Stream
from trivet_wire.process.host import SystemHost

HOST = SystemHost()


async def test_send_at_once_lets_other_tasks_run_only_if_the_connection_is_full() -> None:
    left, right = socket.socketpair()
    turns: list[str] = []

    async def run() -> None:
        turns.append("other")

    async def drain() -> None:
        turns.append("receiver")
        while await stream.receive_some(1_000_000):
            pass

    left.setblocking(False)
    right.setblocking(False)
    stream = Stream(HOST, right)
    with closing(left), closing(right):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run)
            await Stream(HOST, left).send_at_once(b"short")
            assert turns == []
            nursery.start_soon(drain)
            await Stream(HOST, left).send_at_once(bytes(10_000_000))
            assert sorted(turns) == ["other", "receiver"]
            left.close()


@pytest.mark.linux("127.0.0.2")
async def test_a_refused_connection_is_not_tried_again_from_another_address(monkeypatch: pytest.MonkeyPatch) -> None:
    connect = trio.open_tcp_stream

    async def connect_and_then_listen(*address: Any, **options: Any) -> trio.SocketStream:
        try:
            return await connect(*address, **options)
        finally:
            listener.listen()

    monkeypatch.setattr(trio, "open_tcp_stream", connect_and_then_listen)
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        with pytest.raises(OSError, match="failed"):
            await HOST.connect(*listener.getsockname(), None, "127.0.0.2")
        with await HOST.connect(*listener.getsockname(), None, "127.0.0.2") as sock:
            assert sock.getsockname()[0] == "127.0.0.2"


async def test_a_source_address_of_another_family_is_not_used() -> None:
    listener = socket.create_server(("127.0.0.1", 0))
    with listener, await HOST.connect(*listener.getsockname(), None, "::1") as sock:
        assert sock.getsockname()[0] == "127.0.0.1"


async def test_a_silent_name_server_does_not_delay_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    answer = threading.Event()

    def look_up(*_: Any, **options: Any) -> None:
        if not options["flags"] & socket.AI_NUMERICHOST:
            answer.wait()
        raise socket.gaierror(socket.EAI_NONAME, "unknown")

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    threads = trio.to_thread.current_default_thread_limiter()
    try:
        with trio.fail_after(60):
            # Each attempt gives up, but its lookup goes on.
            for _ in range(int(threads.total_tokens)):
                with trio.move_on_after(0.005):
                    await HOST.connect("node.invalid", 6379, None)
            assert await HOST.wait_for_disk(lambda: "saved") == "saved"
    finally:
        answer.set()
