"""The threads that sync and free the append-only files. tests/simulation/persistence has what needs no real disk."""

import os
import threading

import pytest
import trio
import trio.testing

from trivet_node.config.settings import Config
from trivet_node.server.persistence import aof
from trivet_node.shell.node import Node
from trivet_node.shell.process import NodeProcess
from trivet_wire.process.host import SystemHost


async def until(condition):
    with trio.fail_after(30):
        while not condition():  # noqa: ASYNC110 (the node has no events)
            await trio.sleep(0.001)


@pytest.fixture
async def server(tmp_path, monkeypatch, nursery):
    """A node in this process, without listening sockets."""
    monkeypatch.chdir(tmp_path)
    node = Node(NodeProcess(SystemHost()), Config(appendonly=True, appendfsync="everysec", save=()))
    nursery.start_soon(node.run)
    await until(lambda: node.server.aof.is_recording() and not node.server.aof.is_syncing)
    await trio.testing.wait_all_tasks_blocked()
    yield node.server
    aof.close_unchanged(node.server)


@pytest.mark.linux("fdatasync()")
async def test_a_sync_fails_if_the_thread_has_received_the_error(server, monkeypatch):
    def fail_in_the_thread(_fd):
        if threading.current_thread() != threading.main_thread():
            raise OSError(5, "Input/output error")

    monkeypatch.setattr(os, "fdatasync", fail_in_the_thread)
    server.aof.append(b"#note\r\n")
    server.aof.await_buffer()
    server.aof.require_syncs(True)
    aof.flush(server)
    assert server.aof.is_syncing
    assert aof.write_durably(server) == "Input/output error"


async def test_a_thread_frees_the_files_that_a_rewrite_replaces(server, tmp_path, monkeypatch):
    old = {path.stat().st_ino for path in tmp_path.glob("appendonlydir/*.1.*")}
    assert len(old) == 2
    close, freed = os.close, threading.Semaphore(0)

    def observed_close(fd):
        status = os.fstat(fd)
        if status.st_ino in old and status.st_nlink == 0 and threading.current_thread() != threading.main_thread():
            freed.release()
        close(fd)

    monkeypatch.setattr(os, "close", observed_close)
    assert aof.start_rewrite(server)
    await until(lambda: not server.aof.is_rewriting)
    assert all(freed.acquire(timeout=30) for _ in old)
