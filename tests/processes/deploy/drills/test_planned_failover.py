"""A planned failover with the sentinels of Redis or Valkey loses no write of a bystander, and leaves no pause."""

import itertools
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.processes import call, wait_until
from tests.support.tools import newer_server
from trivet_deploy import LocalSentinels
from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.handover import hand_over
from trivet_deploy.model.info import pairs
from trivet_wire.connection import ErrorReply

pytestmark = [pytest.mark.long, pytest.mark.needs("redis-server")]

TIMEOUT_S = 150
BYSTANDERS = 4
# It runs before the command, in its process.
CTRL_C_IN_THE_PAUSE = """
import os, signal
from trivet_deploy.faults import handover

def promote(*arguments, real=handover._promote):
    os.kill(os.getpid(), signal.SIGINT)
    return real(*arguments)

signal.signal(signal.SIGINT, signal.default_int_handler)
handover._promote = promote
"""


def drill(group, *options, prelude="", status=0):
    program = f"{prelude}\nimport runpy; runpy.run_module('trivet_deploy.cli', run_name='__main__')"
    command = [sys.executable, "-c", program, "drill", "planned-failover", "--on", str(group.primary), *options]
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout


@contextmanager
def failover_without_loss(group):
    """Each bystander keeps its connection until it gets an error, as most clients of sentinels do."""
    old, acknowledged, numbers, stop = group.primary, [], itertools.count(), threading.Event()

    def write():
        while not stop.wait(0.02):
            with suppress(redis.RedisError), redis.Redis.from_url(group.url, retry=Retry(NoBackoff(), 0)) as client:
                while not stop.wait(0.02):
                    client.sadd("orders", number := next(numbers))
                    acknowledged.append(number)

    with ThreadPoolExecutor(BYSTANDERS) as pool:
        writers = [pool.submit(write) for _ in range(BYSTANDERS)]
        try:
            wait_until(lambda: acknowledged, TIMEOUT_S, "a bystander writes")
            yield
            count = len(acknowledged)
            wait_until(lambda: len(acknowledged) > count, TIMEOUT_S, "a bystander writes again")
        finally:
            stop.set()
    for writer in writers:
        writer.result()
    assert group.primary.port != old.port
    lost = set(acknowledged) - set(map(int, call(group.primary.port, "SMEMBERS", "orders")))
    assert not lost, f"{len(lost)} of {len(acknowledged)} writes are lost"
    # A pause would hold PUBLISH, also on a replica.
    assert group.servers[0].call("PUBLISH", "news", "") == 0
    assert f"replicaof 127.0.0.1 {group.primary.port}" in group.servers[0].config_path.read_text()


@pytest.mark.release
@pytest.mark.parametrize(("program", "replicas", "down_after_ms"), [("redis-server", 1, 5000), ("valkey", 2, 1000)])
def test_the_drill_loses_no_write(program, replicas, down_after_ms):
    server = newer_server(program) if program == "valkey" else program
    with LocalSentinels(replicas, 3, down_after_ms, server=server) as group, failover_without_loss(group):
        output = drill(group, "--yes")
    assert "loses none" in output


@pytest.mark.release
def test_ctrl_c_waits_for_the_handover():
    with LocalSentinels(down_after_ms=5000, server="redis-server") as group, failover_without_loss(group):
        drill(group, "--yes", prelude=CTRL_C_IN_THE_PAUSE, status=130)


def test_the_kit_loses_no_write_of_a_replica_that_lags_for_longer_than_down_after():
    with LocalSentinels(down_after_ms=2000, server="redis-server") as group, failover_without_loss(group):
        group.slow_down(group.nodes[0], 2200, group.nodes[1])
        group.failover()
        settings = pairs(group.servers[-1].call("SENTINEL", "MASTER", group.service_name))
        assert settings["down-after-milliseconds"] == "2000"


@pytest.mark.parametrize(("server", "right"), [("trivet", "failover"), ("redis-server", "replicaof")])
def test_the_kit_raises_if_the_primary_cannot_hand_over(server, right, monkeypatch):
    with LocalSentinels(1, 1, 30_000, server=server) as group:
        old, replica, _ = group.servers
        old.call("ACL", "SETUSER", "default", f"-{right}")
        with monkeypatch.context() as patch:
            patch.setattr(group.backend, "timeout_s", 2)
            with pytest.raises(LocalServerError):
                group.failover()
        assert (old.call("INCR", "n"), replica.call("ROLE")[0]) == (1, b"slave")


def test_a_failed_handover_leaves_the_primary_writable():
    with LocalSentinels(1, 1, 4000, server="redis-server", settings={"replica-priority": 0}) as group:
        old, replica, sentinel = group.servers
        arguments = old.call, {replica.address: replica.call}, [sentinel.call], group.service_name
        with group.replicas_lagging():
            old.call("INCR", "n")
            with pytest.raises(TimeoutError, match="does not have all writes"):
                hand_over(*arguments)
            assert old.call("INCR", "n") == 2
        with pytest.raises(ErrorReply, match="NOGOODSLAVE"):
            hand_over(*arguments)
        assert old.call("INCR", "n") == 3


@pytest.mark.release
@pytest.mark.parametrize("command", ["MULTI", "CLIENT UNPAUSE", "CLIENT PAUSE", "REPLICAOF"])
def test_without_the_rights_the_plan_states_the_risk(command):
    with LocalSentinels(down_after_ms=5000, server="redis-server") as group:
        group.servers[0].call("ACL", "SETUSER", "default", f"-{command.replace(' ', '|')}")
        group.servers[0].call("CONFIG", "RESETSTAT")
        output = drill(group, "--dry-run")
        assert b"pause:calls=1" not in group.servers[0].call("INFO", "commandstats")
        assert f"10 to 20 s of acknowledged writes, because {group.primary} refuses {command}." in output
