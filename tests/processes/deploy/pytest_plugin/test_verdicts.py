"""What pytest says about a test with seeds is true: of its passes, its failures and its replays."""

import json
import re
import shlex
import socket
import sys

import pytest

from tests.support.old_releases import old_release
from tests.support.pytest_project import PytestProject
from trivet_deploy import LocalServer

pytestmark = pytest.mark.long

IMPORTS = """
import threading, time, unittest
import pytest, redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

def connect(server):
    return redis.Redis.from_url(server.url, retry=Retry(ConstantBackoff(0.1), 100))

def note(*words):
    with open("notes", "a") as file:
        print(*words, file=file)
"""


@pytest.fixture
def project(tmp_path):
    return PytestProject(tmp_path)


def notes(project):
    return (project.folder / "notes").read_text().splitlines()


def run_with(project, folder, tests, *options):
    """Run the tests with the packages of a folder."""
    (project.folder / "test_shop.py").write_text(IMPORTS + tests)
    path = f"PYTHONPATH={folder}:$PYTHONPATH"
    return project.run_command("sh", "-c", f'{path} exec "$@"', "sh", sys.executable, "-m", "pytest", "-q", *options)


def replay(project, output):
    return project.run_command(*shlex.split(re.search(r"^Replay: (.*)", output, re.M)[1]))


@pytest.mark.release
def test_a_client_without_a_socket_timeout_passes(project):
    tests = """
@pytest.mark.trivet_seeds(200)
def test_it(trivet_server):
    assert redis.__version__ == "6.4.0"
    client = connect(trivet_server)
    with trivet_server.chaos():
        for _ in range(20):
            try:
                client.get("key")
            except redis.ConnectionError:
                time.sleep(0.1)
"""
    assert "1 passed" in run_with(project, old_release("redis", "6.4.0"), tests)


def test_a_test_whose_commands_go_elsewhere_fails_or_warns(project):
    with LocalServer(server="embedded") as other:
        tests = f"""{IMPORTS}
LAZY, CONNECTED = redis.Redis.from_url({other.url!r}), redis.Redis.from_url({other.url!r})
CONNECTED.ping()

@pytest.mark.trivet_seeds(50)
@pytest.mark.parametrize("client", [LAZY, CONNECTED])
def test_at_import(trivet_server, client):
    with trivet_server.chaos():
        client.incr("runs")  # elsewhere

@pytest.mark.trivet_seeds(50)
def test_without_chaos(trivet_server):
    with trivet_server.killed():
        LAZY.incr("runs")

@pytest.mark.trivet_seeds(2)
def test_before_the_block(trivet_server):
    connect(trivet_server).incr("runs")
    with trivet_server.chaos():
        pass

@pytest.mark.trivet_seeds(3)
def test_only_in_some_seeds(trivet_server, trivet_seed):
    with trivet_server.chaos():
        trivet_seed == 1 and connect(trivet_server).get("key")

@pytest.mark.trivet_seeds(2)
def test_both(trivet_server):
    with trivet_server.chaos():
        connect(trivet_server).get("key"), LAZY.get("key")

@pytest.mark.trivet_server(server="simulated")
def test_without_the_marker(trivet_server):
    with trivet_server.chaos():
        LAZY.get("key")
"""
        output = project.run(tests)
        assert "4 failed, 3 passed, 2 warnings" in output
        line = next(number for number, text in enumerate(tests.splitlines(), 1) if "# elsewhere" in text)
        used = f"The application used 127.0.0.1:{other.port} at {project.folder}/test_shop.py:{line}."
        assert output.count(f"during chaos(), so their faults have tested nothing.\n{used}") >= 2
        assert "Do the work inside the block" in output
        assert "PytestWarning: Some commands have gone to another server" in output
        assert "PytestWarning: No command has arrived" in output
        # No further seeds have run against it.
        assert int(other.servers[0].call("GET", "runs")) <= 6


@pytest.mark.release
def test_a_failure_that_needs_the_pool_of_an_earlier_seed_says_so(project):
    tests = f"""{IMPORTS}
import celery

@pytest.mark.trivet_seeds(3)
def test_it(trivet_server):
    celery.Celery(broker=trivet_server.url).send_task("mail")
    client = connect(trivet_server)
    assert client.llen("celery") == 1
    # kombu declares a queue once for each connection in its pool.
    assert client.exists("_kombu.binding.celery")
"""
    output = project.run(tests)
    assert "failed with seed 1" in output
    assert "this seed does NOT fail in this way. The failure needs something that earlier seeds have left" in output
    assert "--trivet-seed 1" not in output
    assert "failed with seed 1" in replay(project, output)


@pytest.mark.release
def test_a_replay_has_the_options_of_the_project_and_is_left_out_if_it_passes(project):
    (project.folder / "conftest.py").write_text("def pytest_addoption(parser): parser.addoption('--shop')")
    tests = f"""{IMPORTS}
import os
pytestmark = pytest.mark.trivet_seeds(2)
LEFT = []

@pytest.fixture(scope="session", autouse=True)
def database():
    os.mkdir("database")
    yield
    os.rmdir("database")

def test_option(trivet_server, request): assert request.config.getoption("shop") != "tea"

def test_careless(): LEFT.append(1)

def test_victim(trivet_server): assert not LEFT
"""
    output = project.run(tests, "--shop", "tea", "-k", "test")
    assert "2 failed, 1 passed" in output
    (command,) = re.findall("Replay: (.*)", output)
    assert command == "python -m pytest test_shop.py::test_option --shop tea --trivet-seed 0"
    assert output.count("this seed does NOT fail in this way") == 1


@pytest.mark.release
def test_a_replay_is_tried_as_the_user_would_type_it(project):
    (project.folder / "pytest.ini").touch()
    (project.folder / "tests").mkdir()
    (project.folder / "tests/test_it.py").write_text("""
import os, pytest

def test_careless(): os.environ["LEFT"] = "1"

@pytest.mark.trivet_seeds(1)
def test_victim(): assert "LEFT" not in os.environ

@pytest.mark.trivet_seeds(1)
@pytest.mark.parametrize("name", ["a::b"])
def test_failing(name): assert False
""")
    output = project.run_command("sh", "-c", "cd tests && pytest")
    assert re.findall("Replay: (.*)", output) == ["pytest 'test_it.py::test_failing[a::b]' --trivet-seed 0"]
    assert output.count("this seed does NOT fail in this way") == 1
    assert "not confirmed" not in output


WORKERS = """
import asyncio, queue, subprocess
import redis.asyncio, trivet_client.sync

def pop(url):
    client = redis.Redis.from_url(url)
    while True:
        try:
            client.blpop("jobs", 1)
        except Exception:
            time.sleep(0.001)

def pop_stubbornly(url):
    while True:
        try:
            redis.Redis.from_url(url).blpop("jobs", 1)
        except BaseException:
            pass

def pop_on_asyncio(url):
    async def main():
        while True:
            try:
                await redis.asyncio.Redis.from_url(url).blpop("jobs", 1)
            except Exception:
                await asyncio.sleep(0.001)
    asyncio.run(main())

def pop_with_our_client(url):
    client = trivet_client.sync.Client.from_url(url)
    while True:
        try:
            client.blpop("jobs", timeout=0)
        except Exception:
            time.sleep(0.001)

@pytest.mark.trivet_seeds(3)
@pytest.mark.parametrize("work", [pop, pop_stubbornly, pop_on_asyncio, pop_with_our_client])
def test_no_job_is_stolen(trivet_server, work):
    client = connect(trivet_server)
    client.rpush("jobs", "mail")
    # A thread in real time gets its chance.
    subprocess.run(["sleep", "0.1"])
    time.sleep(0.05)
    assert client.lpop("jobs") == b"mail"
    threading.Thread(target=work, args=[trivet_server.url], daemon=True).start()
    time.sleep(0.5)

CALLS, RESULTS, SERVANT = queue.Queue(), queue.Queue(), []

@pytest.mark.trivet_seeds(3)
def test_an_idle_thread_serves_all_seeds(trivet_server):
    if not SERVANT:
        SERVANT.append(threading.Thread(target=lambda: [RESULTS.put(CALLS.get()()) for _ in range(3)], daemon=True))
        SERVANT[0].start()
    CALLS.put(lambda: connect(trivet_server).incr("runs"))
    assert RESULTS.get(timeout=60) == 1

WRITES, WRITER = queue.Queue(), []

def write():
    while True:
        try:
            RESULTS.put(WRITES.get(timeout=1)())
        except queue.Empty:
            pass

@pytest.mark.trivet_seeds(3)
def test_a_thread_that_polls_its_queue_serves_all_seeds(trivet_server):
    if not WRITER:
        WRITER.append(threading.Thread(target=write, daemon=True))
        WRITER[0].start()
        time.sleep(5)
    WRITES.put(lambda: connect(trivet_server).incr("runs"))
    assert RESULTS.get(timeout=60) == 1
"""


@pytest.mark.release
def test_the_threads_of_a_seed_do_not_reach_the_next(project):
    assert re.search(r"^6 passed in", project.run(IMPORTS + WORKERS), re.M)


@pytest.mark.release
def test_a_run_that_misses_an_ended_thread_names_it(project):
    tests = f"""{IMPORTS}
import queue
HEART = []

def beat(url):
    while True:
        try:
            queue.Queue().get(timeout=1)
        except queue.Empty:
            redis.Redis.from_url(url).incr("beats")

@pytest.mark.parametrize("number", range(2))
def test_it(trivet_server, number):
    if not HEART:
        HEART.append(threading.Thread(target=beat, args=[trivet_server.url], name="heart"))
        HEART[0].start()
    time.sleep(3.5)
    assert connect(trivet_server).get("beats") == b"3"
"""
    output = project.run(tests, "--trivet-server", "simulated")
    assert "1 failed, 1 passed" in output
    assert "The last ones that were ended: heart." in output


@pytest.mark.release
def test_seeds_do_not_reach_each_other_at_a_fixed_address(project):
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        tests = f"""{IMPORTS}
SHARED = redis.Redis("127.0.0.1", {port})

def pop():
    while True:
        try:
            SHARED.blpop("jobs", 1)
        except Exception:
            time.sleep(0.001)

@pytest.mark.trivet_seeds(5)
def test_no_job_is_stolen(trivet_server):
    assert not any("pop" in thread.name for thread in threading.enumerate())
    with trivet_server.chaos(rate=0):
        SHARED.rpush("jobs", "mail")
        time.sleep(2)
        assert SHARED.lpop("jobs") == b"mail"
    threading.Thread(target=pop).start()
    time.sleep(0.5)

@pytest.mark.trivet_seeds(5)
def test_that_fails(trivet_server, trivet_seed):
    assert SHARED.incr("runs") == 1 and trivet_seed < 2
"""
        output = project.run(tests, "--trivet-at", f"127.0.0.1:{port}", "--trivet-allow-taken")
    assert "1 failed, 1 passed in" in output
    assert f"test_that_fails --trivet-at=127.0.0.1:{port} --trivet-allow-taken --trivet-seed 2\n" in output


@pytest.mark.release
@pytest.mark.parametrize(("server", "pops"), [("embedded", 1000), ("trivet", 1)])
def test_a_blocked_client_does_not_reach_the_next_test(project, server, pops):
    tests = f"""{IMPORTS}
def pop(client):
    try:
        for _ in range({pops}):
            client.blpop("jobs", 0)
    except redis.ConnectionError:
        pass

def test_careless(trivet_server):
    threading.Thread(target=pop, args=[connect(trivet_server)], daemon=True).start()
    while not connect(trivet_server).info()["blocked_clients"]:
        time.sleep(0.01)

def test_next(trivet_server):
    client = connect(trivet_server)
    time.sleep(0.3)
    client.rpush("jobs", "mail")
    assert client.llen("jobs") == 1
"""
    assert "2 passed" in project.run(tests, "--trivet-server", server)


@pytest.mark.release
def test_a_lock_that_polls_for_ever_fails_with_story_and_stack(project):
    tests = f"""{IMPORTS}
@pytest.mark.trivet_seeds(20)
def test_it(trivet_server):
    trivet_server.time_limit_s = 10
    with trivet_server.chaos(kinds=["lost_reply"], rate=1, only=[1]), connect(trivet_server).lock("seat"):
        pass
"""
    output = project.run(tests)
    assert "1 failed" in output
    assert re.search(r"(?s)still at work after the limit of \d+ s of virtual time.*lock.py.* in acquire", output)
    assert re.search(r"SET seat .*its reply was lost", output)
    assert "Replay: " in output and "not been tried" not in output and "not confirmed" not in output


@pytest.mark.release
def test_a_lock_that_polls_under_all_faults_is_shrunk_and_reported_soon(project):
    tests = f"""{IMPORTS}
@pytest.mark.trivet_seeds(20)
def test_it(trivet_server):
    client = connect(trivet_server)
    started_s = time.monotonic()
    try:
        with trivet_server.chaos():
            for _ in range(10):
                client.lock("seat").acquire()
                client.delete("seat")
    finally:
        with open("durations", "a") as file:
            print(time.monotonic() - started_s, file=file)
"""
    output = project.run(tests)
    # In virtual time, three runs take the whole limit: the failure, the shrunk failure, and its replay.
    durations_s = sorted(map(float, (project.folder / "durations").read_text().split()))
    assert durations_s[-4] < 60 and durations_s[-3] > 590, durations_s
    assert "after the limit of 600 s" in output
    assert int(re.search(r"Of its (\d+) faults, it needs", output)[1]) < 40


@pytest.mark.release
def test_the_fork_of_rq_is_named(project):
    tests = f"""{IMPORTS}
import rq
pytestmark = pytest.mark.trivet_seeds(1)

def run_job(server):
    client = redis.Redis.from_url(server.url, retry=None)
    job = rq.Queue(connection=client).enqueue("os.getpid")
    rq.Worker(["default"], connection=client).work(burst=True)
    return job

def test_that_passes(trivet_server): run_job(trivet_server)

def test_that_fails(trivet_server): assert run_job(trivet_server).is_finished
"""
    output = project.run(tests)
    assert "1 failed, 1 passed" in output
    sentence = r"The application forked at \S+test_shop.py:\d+\. The child runs in real time and cannot connect"
    assert re.search(f"PytestWarning: {sentence}", output)
    assert re.search(f"cannot be repeated exactly. {sentence}", output)


@pytest.mark.release
def test_a_seed_that_fails_in_a_subtest_is_shrunk_and_reported_once(project):
    tests = f"""{IMPORTS}
pytestmark = pytest.mark.trivet_seeds(9)

def check(server, subtest):
    with subtest("skipped"):
        pytest.skip()
    with subtest("counted"), server.chaos(kinds=["lost_reply"], rate=0.5):
        client = connect(server)
        assert [client.incr("n") for _ in range(10)][-1] == 10 or server.seed < 2

def test_fixture(trivet_server, subtests): check(trivet_server, subtests.test)

class Case(unittest.TestCase):
    @pytest.fixture(autouse=True)
    def servers(self, trivet_server): self.server = trivet_server

    def test_case(self): check(self.server, self.subTest)
"""
    output = project.run(tests)
    assert len(re.findall(r"^SUBFAILED\[counted\]", output, re.M)) == 2
    assert len(re.findall(r"failed with seed 2\. Of its \d+ faults, it needs 1\.\nReplay: ", output)) == 2
    assert "contains 1 failed subtest" in output
    assert "SUBFAILED" in replay(project, output)


@pytest.mark.release
def test_each_seed_has_its_own_instance_of_a_class_on_the_oldest_pytest(project):
    tests = """
@pytest.mark.trivet_seeds(3)
class TestShop:
    @pytest.fixture(autouse=True)
    def prepare(self, trivet_seed): self.seed = trivet_seed

    def test_it(self, trivet_server):
        note(pytest.__version__, self.seed, hasattr(self, "used"))
        self.used = True
"""
    assert "1 passed" in run_with(project, old_release("pytest", "8.0.0"), tests)
    assert notes(project) == [f"8.0.0 {seed} False" for seed in range(3)]


@pytest.mark.release
def test_coverage_sees_each_line_of_the_application(project):
    (project.folder / "test_shop.py").write_text(f"""{IMPORTS.partition("def note")[0]}
import asyncio, trivet_client.sync

def count(client):
    for _ in range(5):
        client.incr("n")
    return client.get("n")

@pytest.mark.trivet_seeds(3)
def test_it(trivet_server):
    async def main():
        async with trivet_server.killed():
            await asyncio.sleep(1)
        return True

    with trivet_server.chaos(rate=0.5):
        count(connect(trivet_server))
        thread = threading.Thread(target=count, args=[connect(trivet_server)])
        thread.start()
        thread.join()
    with trivet_client.sync.Client.from_url(trivet_server.url) as client:
        assert count(client)
    assert asyncio.run(main())
    assert not thread.is_alive()
""")
    coverage = "env", "COVERAGE_CORE=ctrace", sys.executable, "-m", "coverage"
    output = project.run_command(*coverage, "run", "--branch", "--include=test_shop.py", "-m", "pytest", "-q")
    assert "1 passed" in output and "Warning" not in output
    (file,) = json.loads(project.run_command(*coverage, "json", "-q", "-o", "-"))["files"].values()
    assert (file["missing_lines"], file["missing_branches"]) == ([], [])
