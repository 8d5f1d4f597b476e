"""The sockets and pollers of a compiled build behave like those of Python, which an interpreted build uses."""

import errno
import gc
import signal
import socket
import threading
import time
from contextlib import closing

import psutil
import pytest

from trivet_wire import build
from trivet_wire.host.sockets import BROKEN, READABLE, WRITABLE
from trivet_wire.process import linux, quick
from trivet_wire.process.poller import open_poller

pytestmark = pytest.mark.skipif(linux.IS_PORTABLE, reason="it needs epoll")


@pytest.fixture
def pair():
    plain, theirs = socket.socketpair()
    plain.setblocking(False)
    with closing(quick.make_socket(plain.family, plain.type, 0, plain.detach())) as ours, theirs:
        ours.setblocking(False)
        yield ours, theirs


def test_a_compiled_build_has_the_module():
    assert (quick.make_socket is socket.SocketType) == build.__file__.endswith(".py")


@pytest.mark.parametrize("size", [1, 100, 16 * 1024, 16 * 1024 + 1, 1024 * 1024])
def test_recv_returns_at_most_the_size_and_then_tells_the_end(pair, size):
    ours, theirs = pair
    with pytest.raises(BlockingIOError):
        ours.recv(size)
    data = bytes(range(251)) * 160
    theirs.sendall(data)
    theirs.close()
    parts = list(iter(lambda: ours.recv(size), b""))
    assert b"".join(parts) == data
    assert max(map(len, parts)) <= size


def test_send_takes_what_fits_and_reports_a_closed_peer(pair):
    ours, theirs = pair
    assert 0 < ours.send(b"x" * 20_000_000) < 20_000_000
    with pytest.raises(BlockingIOError):
        ours.send(b"x" * 100_000)
    assert theirs.recv(3) == b"xxx"
    theirs.close()
    with pytest.raises(ConnectionError):
        ours.send(b"x")


def test_wrong_calls_are_errors(pair):
    ours, _ = pair
    for method, argument, kind in ((ours.recv, -1, ValueError), (ours.recv, "", TypeError), (ours.send, "", TypeError)):
        with pytest.raises(kind):
            method(argument)
    ours.close()
    for method, argument in ((ours.recv, 1), (ours.recv, 100_000), (ours.send, b"x")):
        with pytest.raises(OSError, match=rf"Errno {errno.EBADF}\]"):
            method(argument)


def test_a_poller_reports_the_events_that_it_watches(pair):
    ours, theirs = pair
    fd = ours.fileno()
    with closing(open_poller()) as poller:
        poller.register(fd, READABLE)
        with pytest.raises(FileExistsError):
            poller.register(fd, READABLE)
        assert poller.poll(0) == []
        poller.modify(fd, READABLE | WRITABLE)
        assert poller.poll(0.0) == [(fd, WRITABLE)]
        theirs.close()
        ((_, events),) = poller.poll(60)
        assert events & READABLE and events & BROKEN
        poller.unregister(fd)
        assert poller.poll(0.0001) == []


def test_a_wait_lets_threads_and_signal_handlers_run_and_continues():
    handled = []
    former = signal.signal(signal.SIGUSR1, lambda *_: handled.append(True))
    timer = threading.Timer(0.01, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR1))
    try:
        with closing(open_poller()) as poller:
            began_s = time.monotonic()
            timer.start()
            assert poller.poll(0.1) == []
            assert time.monotonic() - began_s >= 0.1
    finally:
        timer.join()
        signal.signal(signal.SIGUSR1, former)
    assert handled


def test_a_forgotten_poller_closes_its_descriptor():
    gc.collect()
    before = psutil.Process().num_fds()
    open_poller()
    assert psutil.Process().num_fds() <= before
