"""Shows the commands of clients to an observer in the owner, as the relay of processes does."""

import asyncio
import contextlib
import queue
import socket
import threading
import types
from collections.abc import Generator
from functools import partial
from typing import Self, cast

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.remote_observer import RelaySide
from trivet_deploy.testing.in_process.embedded import messages
from trivet_deploy.testing.in_process.loopback import InProcessLinks
from trivet_deploy.testing.in_process.runner import Runner


class _Stream:
    """Stands for the reader and the writer of asyncio. The servers never wait until the owner has read."""

    def __init__(self) -> None:
        self.outgoing: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._is_closed = False

    def write(self, data: bytes) -> None:
        self.outgoing.put(data)

    def is_closing(self) -> bool:
        return self._is_closed

    def close(self) -> None:
        self._is_closed = True
        self.outgoing.put(b"")

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        if line := await _next_line():
            return line
        raise StopAsyncIteration


@types.coroutine
def _next_line() -> Generator[None, bytes, bytes]:
    return (yield)


def _set_observer(links: InProcessLinks, observer: RelaySide | None) -> None:
    links.observe(observer)
    for watcher in list(links.watchers):
        watcher()


def observe(channel: socket.socket, links: InProcessLinks, runner: Runner) -> None:
    """Return when the owner has closed the channel."""

    def write() -> None:
        with contextlib.suppress(OSError):
            for data in iter(stream.outgoing.get, b""):
                channel.sendall(data)

    def end() -> None:
        if links.observer is side:
            _set_observer(links, None)
        with contextlib.suppress(StopIteration):
            serving.send(b"")

    stream = _Stream()
    side = RelaySide(cast(asyncio.StreamWriter, stream))
    serving = side.serve(cast(asyncio.StreamReader, stream))
    serving.send(None)
    writer = threading.Thread(target=write, daemon=True)
    try:
        runner.call(partial(_set_observer, links, side))
        messages.send(channel, (None, None))
        writer.start()
        with channel.makefile("rb") as lines:
            for line in lines:
                if line.endswith(b"\n"):
                    runner.call(partial(serving.send, line))
    except LocalServerError:
        pass
    finally:
        with contextlib.suppress(LocalServerError):
            runner.call(end)
        stream.close()
        if writer.is_alive():
            writer.join()
