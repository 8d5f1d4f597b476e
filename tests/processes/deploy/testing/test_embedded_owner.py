"""Nothing that a program patches or does in its own process ends or blocks its embedded servers."""

import _socket
import contextlib
import importlib
import itertools
import pickle
import socket
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import psutil
import pytest
import redis
from pyfakefs.fake_filesystem_unittest import Patcher

from tests.support.processes import call, wait_until
from trivet_deploy import LocalCluster, embedded
from trivet_deploy.testing.in_process.embedded import time_of_day
from trivet_wire.connection import encode_request
from trivet_wire.process.portable import raise_open_files_limit

pytestmark = pytest.mark.long

MODULES = "time os socket select selectors threading random secrets json heapq struct hashlib tempfile shutil pickle io"
WORK = [
    ("SET", "k", 1, "EX", 600),
    ("COMMAND", "DOCS", "GET"),
    ("EVAL", "return redis.call('INCR', 'k')", 0),
    ("ACL", "GENPASS"),
    ("INFO",),
    ("SAVE",),
    ("BLPOP", "none", "0.01"),
    ("ECHO", "the end"),
]


def run_script(text, *arguments):
    command = [sys.executable, "-c", text, *map(str, arguments)]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert result.returncode == 0, result.stderr
    return result.stdout.split()


def work_on(port, requests):
    """Return the replies. It uses nothing that the tests patch."""
    with contextlib.closing(_socket.socket()) as sock:
        sock.settimeout(30)
        sock.connect(("127.0.0.1", port))
        sock.sendall(requests)
        replies = b""
        while not replies.endswith(b"the end\r\n") and (data := sock.recv(65536)):
            replies += data
    return replies


@contextlib.contextmanager
def broken(names):
    """All public functions of these modules raise an error."""

    def fail(*_, **__):
        raise AssertionError("a patched function has been called")

    originals = [
        (module, name, value)
        for module in map(importlib.import_module, names)
        for name, value in vars(module).items()
        if callable(value) and not name.startswith("_") and not isinstance(value, type)
    ]
    originals += [
        (sys.modules["builtins"], "open", open),
        (sys.modules["socket"], "socket", sys.modules["socket"].socket),
    ]
    for module, name, _ in originals:
        setattr(module, name, fail)
    try:
        yield
    finally:
        for module, name, value in originals:
            setattr(module, name, value)


@pytest.mark.unix("a store with a directory")
def test_servers_work_while_the_standard_library_is_broken(tmp_path):
    # Other threads of this process, such as those of xdist, need the library.
    script = f"""
import runpy, sys
sys.path.append({str(Path(__file__).parents[4])!r})
from trivet_deploy import LocalServer
globals().update(runpy.run_path({__file__!r}))
requests = b"".join(map(encode_request, WORK))
with embedded(sys.argv[1]) as store, LocalServer(server="embedded") as server:
    port = server.port
    with broken(set(MODULES.split()) - {{"os"}}):
        server.restart()
        assert server.clean()
    with broken(MODULES.split()):
        replies = [work_on(each, requests) for each in (store.port, port)]
        store.close()
print(*(each.endswith(b"the end\\r\\n") and b"\\r\\n-" not in each for each in replies))
"""
    assert run_script(script, tmp_path) == ["True", "True"]
    with embedded(tmp_path) as store:
        assert call(store.port, "GET", "k") == b"2"


@pytest.mark.parametrize(
    "options", [{}, {"return_value": "noon"}, {"side_effect": [1.0, 2.0]}, {"side_effect": OSError}]
)
def test_a_mock_of_the_clock_is_never_called(options):
    requests = b"".join(map(encode_request, [("SET", "k", 1, "EX", 600), ("BLPOP", "none", "0.25"), WORK[-1]]))
    with embedded() as store:
        with mock.patch("time.time", **options) as clock:
            assert work_on(store.port, requests).startswith(b"+OK")
        assert clock.call_count == 0
        assert 500 < call(store.port, "TTL", "k") <= 600


def test_a_function_in_place_of_the_clock_keeps_its_readings(monkeypatch):
    readings = itertools.count()
    with embedded() as store, monkeypatch.context() as patch:
        patch.setattr(time, "time", lambda: next(readings))
        assert work_on(store.port, b"".join(map(encode_request, WORK))).endswith(b"the end\r\n")
    assert next(readings) == 0


@pytest.mark.parametrize("start", [0, 1000.5, 4e9])
def test_keys_follow_the_fixed_value_of_a_mock(start):
    with embedded() as store, redis.Redis.from_url(store.url) as client:
        with mock.patch("time.time", return_value=start) as clock:
            client.set("k", 1, ex=60)
            clock.return_value += 59
            assert client.ttl("k") == 1
            clock.return_value += 2
            assert client.get("k") is None
        assert client.blpop("none", 0.01) is None


def test_servers_follow_automatic_ticks_and_use_up_none():
    # In this process, a thread of an earlier test could read the clock, and so use up a tick.
    script = """
import freezegun, socket, trivet_deploy
with trivet_deploy.embedded() as store, socket.create_connection(("127.0.0.1", store.port), 30) as connection:
    replies = connection.makefile("rb")

    def server_time():
        connection.sendall(b"BLPOP none 0.25\\r\\nTIME\\r\\n")
        return [replies.readline().strip().decode() for _ in range(6)][3]

    with freezegun.freeze_time("2001-09-09 01:46:40", auto_tick_seconds=15) as clock:
        print(server_time(), clock().second, server_time())
"""
    assert run_script(script) == ["1000000000", "40", "1000000015"]


def test_the_owner_is_asked_for_the_time_only_while_it_is_mocked():
    with embedded() as store, mock.patch.object(time_of_day, "read", wraps=time_of_day.read) as read:
        assert call(store.port, "PING") == b"PONG"
        assert read.call_count == 0
        with mock.patch("time.time", return_value=1000):
            assert call(store.port, "TIME")[0] == b"1000"
        assert abs(int(call(store.port, "TIME")[0]) - time.time()) < 600
        # cloudpickle does this for a function that uses the module.
        assert pickle.loads(pickle.dumps(time)) is time


def test_a_request_sees_a_mock_that_begins_between_quick_requests():
    with embedded() as store, redis.Redis.from_url(store.url) as client:
        clock = mock.Mock(return_value=1000)
        for _ in range(50):
            assert all(client.time()[0] > 1000 for _ in range(3))
            with mock.patch.object(time, "time", clock):
                assert client.time()[0] == 1000


@pytest.mark.parametrize("hard_limit", [1024, 256])
@pytest.mark.unix("ulimit")
def test_no_client_hangs_at_a_limit_of_256_open_files(hard_limit):
    script = f"""
import resource, sys, trivet_deploy
resource.setrlimit(resource.RLIMIT_NOFILE, (256, {hard_limit}))
store = trivet_deploy.embedded()
print(store.port, flush=True)
sys.stdin.read()
print(store.log())
"""
    raise_open_files_limit(1024)
    with subprocess.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        port, replies = int(owner.stdout.readline()), set()
        with contextlib.ExitStack() as clients:
            for _ in range(300):
                client = clients.enter_context(socket.create_connection(("127.0.0.1", port), timeout=20))
                client.sendall(b"PING\r\n")
                replies.add(client.recv(100))
            log, _ = owner.communicate()
    refusals = {b"-ERR max number of clients reached\r\n"} if hard_limit == 256 else set()
    assert replies == {b"+PONG\r\n", *refusals}
    assert (b"ulimit -n" in log) == bool(refusals)


def test_servers_start_and_work_under_pyfakefs(tmp_path):
    requests = b"".join(map(encode_request, WORK))
    with embedded(tmp_path) as store, Patcher(), LocalCluster(server="embedded", primaries=1) as cluster:
        for port in (store.port, cluster.primary_of("k").port):
            replies = work_on(port, requests.replace(b"$4\r\nnone", b"$4\r\n{k}n"))
            assert b"summary" in replies
            assert b"\r\n-" not in replies
        assert cluster.clean()
        store.close()
    with embedded(tmp_path) as store:
        assert call(store.port, "GET", "k") == b"2"


@pytest.mark.release
@pytest.mark.unix("a store with a directory")
@pytest.mark.parametrize(
    ("patch", "is_first"),
    [
        pytest.param("from gevent import monkey; monkey.patch_all()", True, id="gevent before the import"),
        pytest.param("import eventlet; eventlet.monkey_patch()", False, id="eventlet after the start"),
    ],
)
def test_servers_work_with_green_threads(tmp_path, patch, is_first):
    script = f"""
{patch if is_first else ""}
import sys, trivet_deploy
store, server = trivet_deploy.embedded(sys.argv[1]), trivet_deploy.LocalServer(server="embedded").start()
{"" if is_first else patch}
import threading, redis
client = redis.Redis.from_url(store.url)
waiting = threading.Thread(target=lambda: print(client.blpop("list", 60)[1].decode()))
waiting.start()
client.rpush("list", "pushed")
waiting.join()
client = redis.Redis(port=server.port)
with server.chaos(kinds=["lost_reply"], rate=1):
    client.incr("n")
print(int(client.get("n")), server.clean())
"""
    assert run_script(script, tmp_path) == ["pushed", "2", "True"]
    assert [each.name for each in tmp_path.iterdir()] == ["dump.rdb"]


def test_a_finalizer_can_use_a_server_from_any_thread():
    script = """
import gc, threading, time, redis, time_machine, trivet_deploy
time_machine.travel(1e9).start()
client = redis.Redis.from_url(trivet_deploy.embedded().url)
threads = []
class Garbage:
    def __del__(self):
        self.pipeline.reset()
        threads.append(threading.get_ident())
for _ in range(5):
    gc.disable()
    garbage = Garbage()
    garbage.cycle, garbage.pipeline = garbage, client.pipeline()
    garbage.pipeline.watch("k")
    count = len(threads)
    del garbage
    gc.set_threshold(1, 1, 1)
    gc.enable()
    for _ in range(100):
        if len(threads) == count:
            time.sleep(0.01)
    gc.collect()
print(len(threads), client.ping())
"""
    assert run_script(script) == ["5", "True"]


def test_the_time_is_told_while_a_finalizer_holds_one_of_the_threads():
    script = """
import time, freezegun, redis, trivet_deploy
client = redis.Redis.from_url(trivet_deploy.embedded().url)
client.ping()
seen, pending = [], [True]
def as_a_finalizer():
    if pending and pending.pop():
        clock.move_to("2002-01-01")
        seen.append(client.time()[0])
    return original()
with freezegun.freeze_time("2001-01-01") as clock:
    # Only the threads that tell the time call this while the main thread sleeps.
    original, freezegun.api.get_current_time = freezegun.api.get_current_time, as_a_finalizer
    while not seen:
        time.sleep(0.01)
print(*seen)
"""
    assert run_script(script) == ["1009843200"]


def test_servers_serve_others_while_their_owner_is_stopped_and_end_with_it():
    script = "import sys, time_machine, trivet_deploy; time_machine.travel(1e9).start()\n"
    script += "print(trivet_deploy.embedded().port, flush=True); sys.stdin.read()"
    with subprocess.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        try:
            with redis.Redis(port=int(owner.stdout.readline()), socket_timeout=60) as client:
                psutil.Process(owner.pid).suspend()
                assert [client.incr("n") for _ in range(100)][-1] == 100
                helper = psutil.Process(client.info()["process_id"])
        finally:
            owner.kill()
    wait_until(lambda: has_ended(helper), 30, "the helper has ended")


def has_ended(process):
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


@pytest.mark.unix("a store with a directory")
def test_new_servers_start_after_the_helper_has_been_killed(tmp_path):
    script = """
import os, sys, time, redis, trivet_deploy
store, server = trivet_deploy.embedded(sys.argv[1]), trivet_deploy.LocalServer(server="embedded").start()
client = redis.Redis.from_url(store.url)
client.set("k", "kept")
os.kill(client.info()["process_id"], 9)
while not server.backend.group.is_gone():
    time.sleep(0.01)
print(server.clean())
try:
    store.close()
except trivet_deploy.LocalServerError as error:
    print("append-only" in str(error))
server.replace_by(trivet_deploy.LocalServer(server="embedded"))
print(server.clean(), redis.Redis.from_url(trivet_deploy.embedded(sys.argv[1]).url).get("k").decode())
"""
    assert run_script(script, tmp_path) == ["False", "True", "True", "kept"]


def test_the_helper_is_a_python_whatever_the_executable_is():
    script = """
import sys, redis
sys.executable, sys.frozen = "/bin/false", True
import trivet_deploy
try:
    trivet_deploy.embedded()
except trivet_deploy.LocalServerError as error:
    print("no Python" in str(error))
del sys.frozen
print(redis.Redis.from_url(trivet_deploy.embedded().url).ping())
"""
    assert run_script(script) == ["True", "True"]
