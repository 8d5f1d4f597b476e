"""A story agrees with the server's own record, and names who did what, where."""

import asyncio
import contextlib
import inspect
import random
import re
import shlex
import threading
import time

import pytest
import redis.asyncio
import trio
from redis import Redis, RedisCluster
from redis.backoff import ConstantBackoff
from redis.retry import Retry

from tests.support.amount import scaled
from trivet_deploy import LocalCluster, LocalServer
from trivet_deploy.testing.chaos.story import Attempt, Outcome, Story

pytestmark = pytest.mark.long

PATIENT = {"retry": Retry(ConstantBackoff(0.1), 300), "socket_timeout": 1}


def lines(chaos):
    return [line[12:] for line in chaos.story.splitlines()]


def next_line():
    return f"(test_true_stories.py:{inspect.currentframe().f_back.f_lineno + 1})"


def together(*functions):
    threads = [threading.Thread(target=function) for function in functions]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


@pytest.fixture
def story(monkeypatch):
    monkeypatch.setattr(Story, "current", Story())
    return Story.current


def test_increments_are_told_in_the_order_of_their_results(server):
    def count():
        with Redis.from_url(server.url) as client:
            for _ in range(10):
                client.incr("visits")

    with server.chaos(rate=0) as chaos:
        together(count, count, count)
    assert re.findall(r"returned (\d+)", chaos.story) == [str(number) for number in range(1, 31)]
    assert {line.partition(":")[0] for line in lines(chaos)} == {"count", "count-2", "count-3"}


@pytest.mark.release
@pytest.mark.parametrize("seed", range(scaled(5)))
def test_the_commands_that_ran_are_those_of_the_servers_monitor(story, seed):
    """Also those whose replies were lost, late ones, and those of a pipeline behind a fault."""

    def work():
        with Redis.from_url(server.url, **PATIENT) as client:
            for _ in range(8):
                pipeline = client.pipeline(transaction=random.random() < 0.3)
                for _ in range(random.randint(1, 3)):
                    random.choice((pipeline.incr, pipeline.get, pipeline.decr))(random.choice("ab"))
                pipeline.execute()

    kinds = ["lost_reply", "lost_request", "delay", "pause", "worker_crash", "worker_pause"]
    with LocalServer(server="simulated", seed=seed) as server, Redis.from_url(server.url).monitor() as monitor:
        with server.chaos(kinds=kinds, rate=0.2):
            for worker in [server.worker(work) for _ in range(3)]:
                worker.join()
            # Late requests arrive meanwhile.
            time.sleep(10)
        Redis.from_url(server.url).echo("end")
        recorded = [each["command"] for each in iter_until_end(monitor)]
    ran = [each for each in story.entries if isinstance(each, Attempt) and each.outcome is Outcome.RAN]
    told = [words for each in ran for words in each.words.split("; ") if words not in ("MULTI", "EXEC")]
    assert told == [command for command in recorded if command.startswith(("INCRBY", "DECRBY", "GET "))]
    # Each told result is what the commands before it give.
    values = {}
    for attempt in ran:
        results = []
        for name, key, *_ in (shlex.split(each) for each in attempt.words.split("; ") if " " in each):
            if name != "GET":
                values[key] = values.get(key, 0) + (1 if name == "INCRBY" else -1)
            results.append(str(values.get(key, "nil")))
        if " and returned " in attempt.result:
            assert attempt.result.partition(" and returned ")[2].strip("[]") == ", ".join(results)


def iter_until_end(monitor):
    while (command := monitor.next_command())["command"] != "ECHO end":
        yield command


@pytest.mark.release
def test_a_kill_names_the_command_whose_reply_it_has_cost():
    def count(key):
        with Redis.from_url(server.url, **PATIENT) as client:
            client.incr(key)

    found = 0
    for seed in range(12):
        server = LocalServer(server="simulated", seed=seed, settings={"appendonly": "yes"})
        with server, server.chaos(kinds=["kill"], rate=0.5) as chaos:
            for worker in [server.worker(count, key, name=key) for key in "abc"]:
                worker.join()
        for key in re.findall(r"before it had sent its reply to INCRBY (\w) 1  \(sent by \1\)", chaos.story):
            found += 1
            assert f"{key}: INCRBY {key} 1 ran on node-914 and returned 1; its reply was lost" in chaos.story
            assert re.search(rf"{key} sent (it|INCRBY {key} 1) again; it ran on node-914 and returned 2", chaos.story)
    assert found


def test_the_same_command_of_another_client_is_no_repetition(server):
    def count():
        with contextlib.suppress(redis.ConnectionError), Redis.from_url(server.url, retry=None) as client:
            client.incr("visits")

    with server.chaos(kinds=["lost_reply"], rate=1, only=[1]) as chaos:
        together(count)
        together(count)
    assert "again" not in chaos.story
    assert lines(chaos)[1].startswith("count-2: INCRBY visits 1 ran on node-914 and returned 2")


def test_the_line_of_the_application_is_named(server):
    with Redis.from_url(server.url) as client, server.chaos(rate=0) as chaos:
        place = next_line()
        client.incr("visits")
    assert lines(chaos) == [f"INCRBY visits 1 ran on node-914 and returned 1  {place}"]


@pytest.mark.parametrize("socket_timeout", [None, 5])
def test_tasks_of_asyncio_are_named_with_their_lines(server, socket_timeout):
    places = set()

    async def visit():
        async with redis.asyncio.Redis.from_url(server.url, socket_timeout=socket_timeout) as client:
            places.add(next_line())
            await client.incr("visits")

    async def main():
        await asyncio.gather(visit(), asyncio.create_task(visit(), name="ada\x1b"))

    with server.chaos(rate=0) as chaos:
        asyncio.run(main())
    assert {line.partition(":")[0] for line in lines(chaos)} == {"visit", r"ada\x1b"}
    assert {line.rpartition("  ")[2] for line in lines(chaos)} == places


def test_tasks_of_trio_are_named(server):
    async def visit():
        await trio.sleep(0.1)
        Redis.from_url(server.url).incr("visits")

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(visit)
            nursery.start_soon(visit)

    with server.chaos(rate=0) as chaos:
        trio.run(main)
    assert {line.partition(":")[0] for line in lines(chaos)} == {"visit", "visit-2"}


def test_refused_connections_are_counted(server):
    client = Redis.from_url(server.url, retry=Retry(ConstantBackoff(0.1), 4))
    with server.chaos(rate=0) as chaos, server.killed(), pytest.raises(redis.ConnectionError):
        client.get("a")
    assert re.fullmatch(r"a connection to node-914 was refused \(\d+ times, until 0\.\d+ s\)  \(.*\)", lines(chaos)[0])
    assert len(lines(chaos)) == 1


def test_commands_that_wait_are_told_when_they_are_served(server):
    client = Redis.from_url(server.url, socket_timeout=None)
    early = server.worker(client.blpop, "jobs", name="early")
    time.sleep(1)
    with server.chaos(rate=0) as chaos:
        late = server.worker(client.blpop, "jobs", name="late")
        time.sleep(1)
        server.worker(client.blpop, "never", name="last")
        client.rpush("jobs", "a", "b")
        assert (early.join(), late.join()) == ((b"jobs", b"a"), (b"jobs", b"b"))
        time.sleep(1)
    assert [line.partition("  (")[0] for line in lines(chaos)] == [
        "early: BLPOP jobs 0 was already waiting on node-914",
        "the test: RPUSH jobs a b ran on node-914 and returned 2",
        "early: BLPOP jobs 0 ran on node-914 after a wait that began before chaos() and returned [jobs, a]",
        "late: BLPOP jobs 0 ran on node-914 after its wait and returned [jobs, b]",
        "last: BLPOP never 0 was still waiting for node-914 at the end",
    ]


@pytest.mark.release
def test_the_writes_that_are_told_as_lost_are_those_that_are_missing(story):
    lost = 0
    for seed in range(max(4, scaled(2))):
        story.entries.clear()
        story.roles.clear()
        with (
            LocalCluster(server="simulated", seed=seed) as cluster,
            RedisCluster.from_url(cluster.url, **PATIENT) as client,
        ):
            with cluster.chaos(kinds=["kill", "partition", "pause"], rate=0.3) as chaos:
                for number in range(40):
                    client.rpush("jobs", number)
                    time.sleep(0.001 if number % 5 else 0.5)
            stored = client.lrange("jobs", 0, -1)
        ran = [each for each in story.entries if isinstance(each, Attempt) and each.outcome is Outcome.RAN]
        assert [each.words.split()[-1].encode() for each in ran if not each.is_lost] == stored, chaos.story
        assert ("the failover lost" in chaos.story) == (len(ran) > len(stored))
        lost += len(ran) - len(stored)
    assert lost


def test_a_script_has_one_short_name(server):
    with Redis.from_url(server.url) as client, server.chaos(rate=0) as chaos:
        client.eval("-- a long script\n" * 20 + "return 1", 1, "key")
        client.register_script("-- a long script\n" * 20 + "return 1")(["key"])
    names = re.findall(r"EVAL(?:SHA)? <script (\w{7})> 1 key ran", chaos.story)
    assert (len(names), len(set(names))) == (2, 1)


def test_the_polls_of_several_clients_are_folded_between_the_writes(server):
    def poll():
        with Redis.from_url(server.url) as client:
            while not client.get("ready"):
                time.sleep(0.1)

    with server.chaos(rate=0) as chaos:
        workers = [server.worker(poll) for _ in range(3)]
        time.sleep(4.95)
        Redis.from_url(server.url).set("ready", 1)
        for worker in workers:
            worker.join()
    told = lines(chaos)
    assert [bool(re.search(r"returned nil \(\d+ times, until 4\.", line)) for line in told] == [True] * 3 + [False] * 4
    assert told[3].startswith("the test: SET ready 1")


def test_commands_that_differ_only_beyond_the_short_text_are_not_folded(server):
    with Redis.from_url(server.url) as client, server.chaos(rate=0) as chaos:
        for end in "aab":
            client.set("key", "x" * 200 + end)
    assert ["2 times" in line for line in lines(chaos)] == [True, False]


def test_databases_are_named_and_not_folded(server):
    clients = [Redis.from_url(f"{server.url}/{database}") for database in range(3)]
    clients[1].ping()
    with server.chaos(rate=0) as chaos:
        for client in clients:
            client.set("x", 1)
    told = [line.partition(" ran")[0] for line in lines(chaos)]
    assert told == ["SET x 1", "SET x 1 in database 1", "SET x 1 in database 2"]


def test_a_script_that_has_written_was_not_refused(server):
    with server.chaos(rate=0) as chaos, pytest.raises(redis.ResponseError):
        Redis.from_url(server.url).eval("redis.call('SET', 'a', 1) return {err='OOM in the shop'}", 0)
    assert "ran on node-914 and returned OOM in the shop" in chaos.story


@pytest.mark.parametrize("between", [lambda client: client.get("other"), lambda _: time.sleep(100)])
def test_a_command_that_was_given_up_is_not_repeated_later(server, between):
    client = Redis.from_url(server.url, retry=Retry(ConstantBackoff(0), 0))
    with server.chaos(kinds=["lost_reply"], rate=1, only=[1]) as chaos:
        with pytest.raises(redis.ConnectionError):
            client.incr("visits")
        between(client)
        client.incr("visits")
    assert "again" not in chaos.story


def test_the_line_of_a_fault_is_marked(server):
    with Redis.from_url(server.url, **PATIENT) as client, server.chaos(kinds=["lost_reply"], rate=1, only=[2]) as chaos:
        for _ in range(3):
            client.incr("count")
    assert [line[0] for line in chaos.story.splitlines()] == [" ", ">", " ", " "]


def test_the_expiry_of_a_lock_is_told_at_its_moment(server):
    with Redis.from_url(server.url) as client, server.chaos(rate=0) as chaos:
        for key in ("lock", "released", "extended", "unused"):
            client.set(key, 1, ex=5)
        client.delete("released")
        client.pipeline().expire("extended", 60).execute()
        time.sleep(7)
        client.mget("released", "extended")
        assert client.lock("lock").acquire()
    assert chaos.story.count("expired") == 1
    assert re.search(r" 5\.00\d s  the key lock expired\n.*MGET.*\n.*SET lock", chaos.story)


def test_an_expiry_is_not_invented_after_a_flush_nor_dated_after_a_jump(server):
    with Redis.from_url(server.url) as client, server.chaos(rate=0) as chaos:
        client.set("flushed", 1, ex=5)
        client.flushall()
        client.set("lock", 1, ex=5)
        server.advance_time(60)
        client.mget("flushed", "lock")
    assert [line for line in lines(chaos) if "expired" in line] == [lines(chaos)[-2]] == ["the key lock had expired"]


@pytest.mark.release
def test_a_client_that_polls_in_vain_gets_no_further_faults_until_a_write(server):
    with Redis.from_url(server.url, **PATIENT) as client, server.chaos(kinds=["lost_request"], rate=1) as chaos:
        client.set("lock", "other")
        assert not client.lock("lock", blocking_timeout=40).acquire(token="own")
        during_polls = len(chaos.faults)
        client.delete("lock")
        assert client.lock("lock").acquire(token="own")
    assert 100 <= during_polls <= 105
    assert len(chaos.faults) == during_polls + 2
