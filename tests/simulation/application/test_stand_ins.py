"""What the simulation replaces works in virtual time, wherever it is kept, and still looks like the original."""

import _thread
import asyncio
import copy
import importlib
import inspect
import os
import pickle
import queue
import random
import select
import signal
import socket
import subprocess
import sys
import threading
import time
import uuid
from unittest import mock

import cachetools
import pytest
import redis
import rq
import trio

from trivet_deploy import LocalServer, LocalServerError
from trivet_deploy.testing.in_process.simulated.runner import SimulatedRunner

pytestmark = pytest.mark.long

APPLICATION = """
import dataclasses, threading, time
import cachetools, cachetools.func

CACHE = cachetools.TTLCache(10, ttl=60)

@cachetools.func.ttl_cache(ttl=60)
def cached_time():
    return time.time()

@dataclasses.dataclass
class Visit:
    began: float = dataclasses.field(default_factory=time.monotonic)

class Shop:
    def __init__(self):
        self.lock, self.reentrant, self.by_name = threading.Lock(), threading.RLock(), {"tea": threading.Lock()}

class Slotted:
    __slots__ = ("lock",)

def enclosing(lock):
    return lambda: lock

REENTRANT, SHOP, SLOTTED, enclosed = threading.RLock(), Shop(), Slotted(), enclosing(threading.Lock())
SLOTTED.lock = threading.Lock()
"""


@pytest.fixture(scope="module")
def application(tmp_path_factory):
    """A module that is imported before the simulation."""
    folder = tmp_path_factory.mktemp("application")
    (folder / "made_at_import.py").write_text(APPLICATION)
    with mock.patch.object(sys, "path", [str(folder), *sys.path]):
        return importlib.import_module("made_at_import")


def test_the_caches_of_a_module_expire(application, server):
    application.CACHE["key"], first, visit = 1, application.cached_time(), application.Visit()
    time.sleep(59)
    assert ("key" in application.CACHE, application.cached_time()) == (True, first)
    time.sleep(2)
    assert "key" not in application.CACHE
    assert application.cached_time() - first == pytest.approx(61, abs=0.01)
    assert application.Visit().began - visit.began == pytest.approx(61, abs=0.01)


def test_a_cache_from_between_two_simulations_expires():
    for _ in range(2):
        cache = cachetools.TTLCache(10, ttl=60)
        with LocalServer(server="simulated"):
            cache["key"] = 1
            time.sleep(61)
            assert "key" not in cache


@pytest.mark.parametrize(
    "name", ["REENTRANT", "SHOP.lock", "SHOP.reentrant", "SHOP.by_name['tea']", "SLOTTED.lock", "enclosed()"]
)
def test_a_lock_from_the_import_lets_its_holder_go_on(application, name):
    def lock():
        return eval(name, vars(application))

    def hold():
        with lock():
            time.sleep(0.1)

    before = lock()
    with LocalServer(server="simulated"):
        threading.Thread(target=hold).start()
        time.sleep(0.01)
        assert not lock().acquire(timeout=0.05)
        assert lock().acquire(timeout=0.2)
        lock().release()
        assert SimulatedRunner.current.unrepeatable == []
    assert lock() is before


def test_uuids_with_a_time_come_from_the_seed(monkeypatch):
    def draw(seed):
        with LocalServer(server="simulated", seed=seed):
            drawn = [make() for make in makers for _ in range(2)]
            assert SimulatedRunner.current.unrepeatable == []
            return drawn

    # At its first call, uuid1() would ask the system for the address of a network card.
    monkeypatch.setattr(uuid, "_node", None)
    makers = [getattr(uuid, name) for name in ("uuid1", "uuid6", "uuid7") if hasattr(uuid, name)]
    first = draw(1)
    assert first == draw(1)
    assert first[0].node != draw(2)[0].node
    assert len({*first, *draw(2)}) == 4 * len(makers)
    # Afterwards they have the real date again.
    assert all(make().time < each.time for make, each in zip(makers, first[::2], strict=True))


@pytest.fixture
def rings():
    rung = []
    before = signal.signal(signal.SIGALRM, lambda *_: rung.append(time.monotonic()))
    yield rung
    signal.signal(signal.SIGALRM, before)


def test_alarms_ring_in_virtual_time_and_the_wait_goes_on(rings, server):
    began = time.monotonic()
    assert (signal.alarm(500), signal.alarm(100)) == (0, 500)
    time.sleep(150)
    signal.setitimer(signal.ITIMER_REAL, 10, 20)
    assert not threading.Event().wait(35)
    assert signal.setitimer(signal.ITIMER_REAL, 0) == pytest.approx((15, 20), abs=0.01)
    time.sleep(1000)
    assert [each - began for each in rings] == pytest.approx([100, 160, 180], abs=0.01)


def test_an_alarm_reaches_an_event_loop(rings, server):
    async def main():
        rung = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGALRM, rung.set)
        signal.alarm(100)
        await asyncio.wait_for(rung.wait(), 101)

    asyncio.run(main())


def test_an_alarm_rings_while_the_application_blocks_unseen(rings, server):
    reader, writer = os.pipe()
    signal.signal(signal.SIGALRM, lambda *_: os.write(writer, b"rung"))
    signal.setitimer(signal.ITIMER_REAL, 0.1)
    assert os.read(reader, 4) == b"rung"
    os.close(reader)
    os.close(writer)


def test_a_job_of_rq_times_out(rings, server):
    client = redis.Redis.from_url(server.url)
    jobs = rq.Queue(connection=client)
    slow, quick = (jobs.enqueue(time.sleep, seconds, job_timeout=60) for seconds in (61, 59))
    # The worker would also rename the process of pytest, whose name later tests read.
    with mock.patch.multiple(rq.SimpleWorker, _install_signal_handlers=mock.DEFAULT, procline=mock.DEFAULT):
        rq.SimpleWorker([jobs], connection=client).work(burst=True)
    assert (slow.get_status(), quick.get_status()) == ("failed", "finished")
    assert "JobTimeoutException" in slow.latest_result().exc_string


def functions():
    return [
        *(time.sleep, time.monotonic, time.perf_counter_ns, os.urandom, select.select, select.poll, signal.alarm),
        *(signal.signal, threading.get_ident, _thread.start_new_thread, _thread.allocate_lock, sys.set_asyncgen_hooks),
    ]


def methods():
    return [random.seed, threading.Thread.start, socket.socket.connect, subprocess.Popen.__init__]


def looks(function):
    try:
        signature = str(inspect.signature(function))
    except ValueError:
        signature = None
    return function.__name__, function.__qualname__, function.__doc__, signature, inspect.ismethod(function)


def test_functions_look_like_the_originals():
    def describe():
        details = [(each.__module__, inspect.isbuiltin(each), repr(each), hash(each)) for each in functions()]
        return details, [looks(each) for each in (*functions(), *methods())]

    before, originals = describe(), functions()
    with LocalServer(server="simulated"):
        assert describe() == before
        assert functions() == originals
        pickled = pickle.dumps(functions())
        assert pickle.loads(pickled) == copy.deepcopy(functions()) == functions()
    assert pickle.loads(pickled) == originals


def test_objects_are_instances_of_the_original_classes_and_the_other_way_round():
    def make():
        epolls = [select.epoll()] if hasattr(select, "epoll") else []
        return [threading.Lock(), threading.RLock(), queue.SimpleQueue(), select.poll(), *epolls]

    older = make()
    with LocalServer(server="simulated"):
        for old, new in zip(older, make(), strict=True):
            assert isinstance(new, type(old)) and isinstance(old, type(new))
            assert type(new).__name__ == type(old).__name__
            assert [name for name in dir(old) if not name.startswith("_") and not hasattr(new, name)] == []
            assert not isinstance(object(), type(new))
        assert isinstance(older[2], queue.SimpleQueue)
        if sys.version_info >= (3, 13):
            assert isinstance(older[0], threading.Lock | None) and isinstance(threading.Lock(), threading.Lock)
        assert not isinstance(threading.RLock(), type(threading.Lock()))
        with pytest.raises(TypeError, match="cannot pickle"):
            copy.deepcopy(threading.Lock())


@pytest.mark.parametrize("name", ["_ALLOW_DETERMINISTIC_SCHEDULING", "Deadlines", "TheIOManager"])
def test_only_trio_fails_if_it_lacks_a_private_name(monkeypatch, name):
    async def start():
        monkeypatch.delattr(trio._core._run, name)
        try:
            LocalServer(server="simulated").start().close()
        finally:
            monkeypatch.undo()

    message = f"trio {trio.__version__} cannot run in a simulation, because it lacks trio._core._run.{name}"
    with pytest.raises(LocalServerError, match=message):
        trio.run(start)
    monkeypatch.delattr(trio._core._run, name)
    with LocalServer(server="simulated") as server:
        monkeypatch.undo()
        asyncio.run(asyncio.sleep(3600))
        assert redis.Redis.from_url(server.url).ping()
        with pytest.raises(LocalServerError, match=message):
            trio.run(trio.sleep, 0)
    trio.run(trio.sleep, 0)
