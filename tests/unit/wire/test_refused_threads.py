"""If the system allows no further thread, callers get the OSError that they handle, and a later attempt works."""

import socket
import threading

import psutil
import pytest

from trivet_wire.process.host import SystemHost
from trivet_wire.resolving import start_lookup


@pytest.fixture
def no_threads(monkeypatch):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    return monkeypatch


@pytest.mark.unix("the count of descriptors")
def test_the_thread_for_fsyncs(no_threads):
    descriptors = psutil.Process().num_fds()
    with pytest.raises(OSError, match="thread"):
        SystemHost().open_disk_thread()
    assert psutil.Process().num_fds() == descriptors


def test_the_thread_of_a_lookup(no_threads):
    with pytest.raises(socket.gaierror, match="thread"):
        start_lookup("localhost", 6379).answer.result(0)
    no_threads.undo()
    assert start_lookup("localhost", 6379).answer.result(60)


async def test_the_thread_for_other_work_on_the_disk(no_threads):
    # trio would take an idle thread of an earlier test.
    no_threads.setattr("trio._core._thread_cache.THREAD_CACHE._idle_workers", {})
    with pytest.raises(OSError, match="thread"):
        await SystemHost().wait_for_disk(lambda: None)
