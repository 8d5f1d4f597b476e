"""chaos() on simulated servers: what each kind does, what the servers survive, and that a seed repeats."""

import asyncio
import contextlib
import hashlib
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest
import redis.asyncio
from redis import Redis, RedisCluster, Sentinel
from redis.backoff import ConstantBackoff
from redis.retry import Retry

from tests.support.amount import scaled
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer, LocalServerError

pytestmark = pytest.mark.long

ROOT = Path(__file__).parents[2]


def patient_client(group, **options):
    options |= {"retry": Retry(ConstantBackoff(0.1), 300), "socket_timeout": 1}
    if isinstance(group, LocalSentinels):
        options["retry"] = Retry(ConstantBackoff(0.1), 1)
        return Sentinel(group.sentinels, socket_timeout=1).master_for(group.service_name, **options)
    return (RedisCluster if isinstance(group, LocalCluster) else Redis).from_url(group.url, **options)


def add(client, number):
    """The retries of redis-py never ask the sentinels again. Only a new command does."""
    for _ in range(300):
        with contextlib.suppress(redis.ConnectionError, redis.TimeoutError):
            return client.sadd("numbers", number)
        time.sleep(0.1)
    return client.sadd("numbers", number)


def add_numbers(group, count=10, pause_s=0.0, **chaos_options):
    """Return the block, and the numbers that are missing afterwards."""
    with contextlib.closing(patient_client(group)) as client:
        with group.chaos(**chaos_options) as chaos:
            for number in range(count):
                add(client, number)
                time.sleep(pause_s)
        return chaos, set(range(count)) - set(map(int, client.smembers("numbers")))


def test_a_lost_reply_is_told_with_the_command_and_its_repetition():
    with LocalServer(server="simulated") as server, contextlib.closing(patient_client(server)) as client:
        client.set("charges", 5)
        with server.chaos(kinds=["lost_reply"], rate=1) as chaos:
            assert client.incr("charges") == 7
        name = server.nodes[0].name
    assert [line[12:].partition("  (")[0] for line in chaos.story.splitlines()] == [
        f"INCRBY charges 1 ran on {name} and returned 6; its reply was lost",
        f"the client sent it again; it ran on {name} and returned 7",
    ]
    assert chaos.faults == [1]


def test_a_lost_request_has_not_run():
    with LocalServer(server="simulated") as server, contextlib.closing(patient_client(server)) as client:
        with server.chaos(kinds="lost_request", rate=1) as chaos:
            assert client.pipeline().incr("a").incr("a").execute() == [1, 2]
        assert "MULTI; INCRBY a 1; INCRBY a 1; EXEC got no reply" in chaos.story


def test_a_delayed_request_runs_after_the_client_has_given_up():
    with LocalServer(server="simulated") as server, contextlib.closing(patient_client(server)) as client:
        with server.chaos(kinds=["delay"], rate=1) as chaos:
            for _ in range(20):
                client.incr("charges")
        assert int(client.get("charges")) > 20
    assert "this was the request that the client had given up" in chaos.story


def test_faults_keep_their_commands_when_others_are_left_out():
    def faults(**options):
        with LocalServer(server="simulated", seed=4) as server:
            return add_numbers(server, 30, kinds=["lost_reply", "lost_request"], rate=0.3, **options)[0].faults

    all_faults = faults()
    assert len(all_faults) > 4
    assert faults(only=all_faults[1::2]) == all_faults[1::2]


def test_an_exception_gets_the_story_and_leaves_the_servers_whole():
    with LocalServer(server="simulated", seed=1) as server, contextlib.closing(patient_client(server)) as client:
        with pytest.raises(KeyError) as raised, server.chaos(kinds=["pause"], rate=1):
            raise KeyError(client.set("a", 1))
        assert server.is_whole
    assert "with seed 1:" in raised.value.__notes__[0]
    assert "was paused" in raised.value.__notes__[0]


def test_a_block_works_inside_an_event_loop():
    async def main():
        async with LocalServer(server="simulated") as server:
            retry = redis.asyncio.retry.Retry(ConstantBackoff(0.1), 5)
            client = redis.asyncio.Redis.from_url(server.url, retry=retry)
            async with client, server.chaos(kinds=["lost_reply"], rate=1):
                return await client.incr("charges")

    assert asyncio.run(main()) == 2


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"kinds": ["fire"]}, "a kind of fault is one of lost_reply, .*, not 'fire'"),
        ({"kinds": 5}, "not 5"),
        ({"kinds": []}, "the list of kinds is empty"),
        ({"kinds": ["slot_move"]}, "slot_move needs a cluster with at least two primaries"),
        ({"kinds": ["failover"]}, "failover needs replicas"),
        ({"kinds": ["partition"]}, "partition needs several servers"),
        ({"rate": 2}, "from 0 to 1, not 2"),
        ({"rate": float("nan")}, "from 0 to 1, not nan"),
        ({"rate": "often"}, "from 0 to 1"),
        ({"only": 3}, "only is a list of numbers"),
        ({"only": "3"}, "only is a list of numbers"),
    ],
)
def test_wrong_arguments_are_refused(options, message):
    with LocalServer(server="simulated") as server, pytest.raises(LocalServerError, match=message):
        server.chaos(**options).__enter__()


def test_blocks_cannot_be_nested():
    with LocalServer(server="simulated") as server, server.chaos(), pytest.raises(LocalServerError, match="already"):
        server.chaos().__enter__()


@pytest.mark.release
@pytest.mark.parametrize(
    ("appendonly", "kinds", "is_killed", "loses"),
    [("no", None, False, False), ("no", ["kill"], True, True), ("yes", None, True, False)],
)
def test_a_single_node_loses_its_data_only_if_kills_are_named(appendonly, kinds, is_killed, loses):
    with LocalServer(server="simulated", settings={"appendonly": appendonly}) as server:
        chaos, missing = add_numbers(server, pause_s=0.3, kinds=kinds, rate=1)
    assert ("killed" in chaos.story, "without its data" in chaos.story, bool(missing)) == (is_killed, loses, loses)


@pytest.mark.release
@pytest.mark.parametrize(
    ("kind", "sign"),
    [
        ("kill", "had become a primary"),
        ("pause", "continued"),
        ("partition", "reached the other servers again"),
        ("lag", "writes reached"),
        ("failover", "had become a primary"),
        ("slot_move", "ASK"),
    ],
)
def test_each_fault_of_servers_happens_and_ends(kind, sign):
    with LocalCluster(server="simulated", seed=1) as cluster:
        chaos, _ = add_numbers(cluster, 10, 0.04, kinds=[kind], rate=1)
        cluster.wait_healthy(0)
    assert sign in chaos.story


@pytest.mark.parametrize("seed", range(scaled(1)))
@pytest.mark.parametrize(("group_class", "replicas"), [(LocalCluster, 1), (LocalSentinels, 1), (LocalSentinels, 2)])
def test_with_sync_a_patient_client_gets_through_and_loses_nothing(group_class, replicas, seed):
    with group_class(replicas=replicas, server="simulated", seed=seed, sync=True) as group:
        chaos, missing = add_numbers(group, 12, 0.3, rate=0.5)
    assert chaos.faults
    assert not missing, chaos.story


def test_no_server_fails_while_the_test_has_a_fault_of_its_own():
    with LocalCluster(server="simulated") as cluster, cluster.killed(cluster.replicas_of("numbers")[0]):
        chaos, missing = add_numbers(cluster, kinds=["kill", "lost_reply"], rate=1)
    assert "its reply was lost" in chaos.story
    assert "killed" not in chaos.story
    assert not missing


def run_with_a_failover(seed):
    """Return a digest of the story and of all logs."""
    with LocalCluster(server="simulated", seed=seed) as cluster, contextlib.closing(patient_client(cluster)) as client:
        with cluster.chaos(kinds=["kill"], rate=1) as chaos:
            while "had become a primary" not in chaos.story:
                client.incr("charges")
                time.sleep(0.02)
        return hashlib.sha256(repr((chaos.story, cluster.new_logs(), client.get("charges"))).encode()).hexdigest()


@pytest.mark.release
def test_seeds_with_a_failover_repeat_exactly_also_in_a_new_process():
    count = max(2, scaled(2))
    digests = [run_with_a_failover(seed) for seed in range(count)]
    assert len(set(digests)) == count
    assert run_with_a_failover(0) == digests[0]
    # The other order shows that no run depends on those before it.
    program = f"import {__name__} as tests; print(*map(tests.run_with_a_failover, reversed(range({count}))))"
    environment = os.environ | {"PYTHONHASHSEED": "random"}
    output = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, env=environment, text=True)
    assert output.split() == digests[::-1]
