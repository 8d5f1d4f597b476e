"""The thread that watches sockets for a loop without add_reader()."""

import asyncio
import socket
import sys
import traceback

import pytest

from tests.support.processes import wait_until
from trivet_client.shells.watcher import SocketWatcher


@pytest.mark.parametrize("ends", ["socket", pytest.param("loop", marks=pytest.mark.long)])
def test_it_serves_each_run_of_a_loop_until_the_last_socket_or_the_loop_ends(ends):
    near, far = socket.socketpair()
    with near, far:
        with asyncio.Runner() as runner:
            watcher, seen = SocketWatcher(runner.get_loop()), asyncio.Queue()
            watcher.add_reader(near.fileno(), lambda: seen.put_nowait(near.recv(9)))
            for data in (b"first", b"second"):
                far.send(data)
                assert runner.run(asyncio.wait_for(seen.get(), 30)) == data
            watcher.add_writer(near.fileno(), seen.put_nowait, "writable")
            assert runner.run(asyncio.wait_for(seen.get(), 30)) == "writable"
            assert is_watching(watcher)
            if ends == "socket":
                watcher.remove_reader(near.fileno())
                watcher.remove_writer(near.fileno())
                wait_until(lambda: not is_watching(watcher), 30, "the thread ends")
        wait_until(lambda: not is_watching(watcher), 30, "the thread ends")


def is_watching(watcher):
    frames = (frame for top in sys._current_frames().values() for frame, _ in traceback.walk_stack(top))
    return any(frame.f_code is SocketWatcher._run.__code__ and frame.f_locals["self"] is watcher for frame in frames)
