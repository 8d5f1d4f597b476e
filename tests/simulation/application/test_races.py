"""A wait that something outside the simulation ends, at the moments that are rare except on a busy machine."""

import hashlib
import itertools
import math
import os
import subprocess
import threading
import time

import pytest
import redis

from trivet_deploy import LocalServer
from trivet_deploy.testing.in_process.simulated import real
from trivet_deploy.testing.in_process.simulated.outside import Outside, _Patience
from trivet_deploy.testing.in_process.simulated.stand_ins import clocks

on_linux = pytest.mark.linux("the states of threads, or waitid()")


@pytest.fixture
def at_looks(monkeypatch):
    """Call one function each time that the simulation has found no wait ready, before it looks outside."""

    def plan(*actions):
        def look(original, *arguments):
            next(left)()
            return original(*arguments)

        left = itertools.chain(actions, itertools.repeat(nothing))
        monkeypatch.setattr(Outside, "sets_pace", lambda *arguments: look(sets_pace, *arguments))
        monkeypatch.setattr(_Patience, "lasts", lambda *arguments: look(lasts, *arguments))

    sets_pace, lasts = Outside.sets_pace, _Patience.lasts

    return plan


@pytest.fixture
def stall(monkeypatch):
    """Let two real seconds seem to pass in which no thread has run."""
    return lambda: monkeypatch.setattr(real, "monotonic", lambda: time.clock_gettime(time.CLOCK_MONOTONIC) + 2)


@pytest.fixture
def older_thread():
    """Return a function that lets a thread from before the simulation call another one, and waits for its end."""

    def select():
        # By this name, the thread looks like an idle event loop.
        gate.acquire()
        for job in jobs:
            job()

    def run(job):
        jobs.append(job)
        gate.release()
        real.join(thread)

    gate, jobs, thread = real.closed_lock(), [], threading.Thread(target=select)
    thread.start()
    yield run
    if thread.is_alive():
        run(nothing)


def nothing():
    pass


def seconds_until(event, timeout_s):
    began = time.monotonic()
    return time.monotonic() - began if event.wait(timeout_s) else math.inf


@pytest.mark.parametrize("timeout_s", [None, 600])
def test_an_older_thread_answers_and_ends_just_before_it_is_looked_for(older_thread, at_looks, timeout_s):
    with LocalServer(server="simulated"):
        time.sleep(10)
        done = threading.Event()
        at_looks(lambda: older_thread(done.set))
        assert seconds_until(done, timeout_s) < 60


def test_a_stall_of_the_machine_does_not_use_up_the_time_of_an_older_loop(older_thread, at_looks, stall):
    with LocalServer(server="simulated"):
        time.sleep(10)
        done = threading.Event()
        at_looks(nothing, stall, lambda: older_thread(done.set))
        assert seconds_until(done, 600) < 60


@pytest.mark.usefixtures("older_thread")
def test_a_short_timeout_is_not_over_in_one_step():
    with LocalServer(server="simulated") as server:
        time.sleep(10)
        server.environment.run_beside(nothing)()
        time.sleep(0.1)
        began_s = real.monotonic()
        assert not threading.Event().wait(0.08)
        assert real.monotonic() - began_s > 0.06


def test_an_older_thread_gets_a_reply_while_a_skip_waits_for_it():
    def ask():
        gate.acquire()
        real.sleep(0.1)
        with redis.Redis.from_url(server.url, socket_timeout=5, retry=None) as client:
            client.ping()
        done.set()

    gate = real.closed_lock()
    threading.Thread(target=ask, daemon=True).start()
    with LocalServer(server="simulated") as server:
        time.sleep(10)
        done = threading.Event()
        gate.release()
        assert seconds_until(done, 600) < 60


@on_linux
def test_an_older_worker_that_has_just_been_given_work_has_time():
    def get():
        gate.acquire()
        # Like a thread that waits for a processor, it is awake, and still in a function of idle threads.
        hashlib.pbkdf2_hmac("sha256", b"", b"", 200_000)
        done.set()

    gate = real.closed_lock()
    threading.Thread(target=get, daemon=True).start()
    with LocalServer(server="simulated"):
        time.sleep(10)
        done = threading.Event()
        gate.release()
        assert seconds_until(done, 600) < 60


@on_linux
def test_the_end_of_a_subprocess_has_time_to_be_noticed(at_looks, stall):
    """On asyncio, a thread fetches the exit status, and then tells the loop."""

    def end():
        stall()
        os.kill(process.pid, 9)
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)

    with LocalServer(server="simulated"):
        time.sleep(10)
        done = threading.Event()
        with subprocess.Popen(["sleep", "600"]) as process:
            at_looks(end, done.set)
            assert seconds_until(done, 600) < 60
            assert os.waitpid(process.pid, 0) == (process.pid, 9)


def test_a_thread_that_reads_the_clock_while_the_simulation_ends_gets_the_real_time(monkeypatch):
    def joined_slowly():
        if threading.current_thread() is not thread:
            return joined()
        is_reading.release()
        has_ended.acquire()
        return None

    def read():
        has_begun.acquire()
        readings.append(time.time())

    has_begun, is_reading, has_ended = (real.closed_lock() for _ in range(3))
    joined, readings, before_s = clocks.joined, [], time.time()
    thread = threading.Thread(target=read, daemon=True)
    thread.start()
    monkeypatch.setattr(clocks, "joined", joined_slowly)
    with LocalServer(server="simulated"):
        has_begun.release()
        assert is_reading.acquire(timeout=60)
    has_ended.release()
    thread.join(60)
    assert len(readings) == 1
    assert before_s <= readings[0] <= time.time()
