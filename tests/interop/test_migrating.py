"""The steps of docs/migrating.md: a data set moves from redis-server to a node and back, while a client writes."""

import threading
import time
from pathlib import Path
from typing import Any, Final

import pytest
import redis
from redis.sentinel import Sentinel

from tests.support import migration
from tests.support.processes import (
    HOST,
    ServerProcess,
    start_redis_sentinel,
    start_redis_server,
    start_trivet_node,
    wait_until,
)
from tests.support.servers import caught_up, info

pytestmark = pytest.mark.long

_GROUP: Final = "mymaster"


class Writer:
    """Appends numbers to a list in a thread, through a client that tries again after errors."""

    def __init__(self, client: Any) -> None:
        self._client = client
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self.acknowledged = 0
        self.longest_pause_s = 0.0

    def _run(self) -> None:
        last_s = time.monotonic()
        while not self._ends.is_set():
            try:
                # Each number is written once or not at all, also if the reply to the first attempt was lost.
                self._client.hset("numbers", str(self.acknowledged + 1), "x")
            except redis.RedisError:
                time.sleep(0.01)
                continue
            self.acknowledged += 1
            now_s = time.monotonic()
            self.longest_pause_s = max(self.longest_pause_s, now_s - last_s)
            last_s = now_s

    def __enter__(self) -> "Writer":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        self._thread.join()


def add_replica(primary: ServerProcess, replica: ServerProcess) -> None:
    """Step 1: the new server copies the data, and follows."""
    assert replica.call("REPLICAOF", HOST, primary.port) == b"OK"
    wait_until(lambda: info(replica)["master_link_status"] == "up", 30, "the new server has the data")


def _can_be_promoted(sentinel: ServerProcess) -> bool:
    replicas = sentinel.call("SENTINEL", "REPLICAS", _GROUP)
    return len(replicas) == 1 and b"ok" in replicas[0] and b"slave" in replicas[0]


@pytest.mark.release
@pytest.mark.parametrize("first", ["redis", "trivet"])
def test_with_sentinels_clients_follow_without_a_lost_write(tmp_path: Path, first: str) -> None:
    starters = [start_redis_server, start_trivet_node]
    start_old, start_new = starters if first == "redis" else starters[::-1]
    with start_old(tmp_path) as old, start_new(tmp_path) as new:
        watch = [f"sentinel monitor {_GROUP} {HOST} {old.port} 1", f"sentinel down-after-milliseconds {_GROUP} 20000"]
        with start_redis_sentinel(tmp_path / "sentinel", *watch) as sentinel:
            entry = Sentinel([(HOST, sentinel.port)], socket_timeout=20)
            with Writer(entry.master_for(_GROUP, socket_timeout=20)) as writer:
                add_replica(old, new)
                wait_until(lambda: _can_be_promoted(sentinel), 30, "the sentinel knows it")
                migration.follow(migration.WITH_SENTINELS, tmp_path, old.port, new.port, sentinel.port)
                before = writer.acknowledged
                wait_until(lambda: writer.acknowledged > before + 100, 30, "the client has followed")
            assert new.call("HLEN", "numbers") >= writer.acknowledged
            wait_until(lambda: caught_up(new, old), 30, "the way back is open")


def test_without_sentinels_the_roles_are_exchanged(tmp_path: Path) -> None:
    with start_redis_server(tmp_path) as old, start_trivet_node(tmp_path) as new:
        for one, other in ((old, new), (new, old)):
            client = redis.Redis(HOST, one.port)
            with Writer(client) as writer:
                if other is new:
                    add_replica(one, other)
                wait_until(lambda: writer.acknowledged > 100, 30, "writes")
                wait_until(lambda: "state=online" in info(one, "replication")["slave0"], 20, "the replica is online")  # noqa: B023
                migration.follow(migration.WITHOUT_SENTINELS, tmp_path, one.port, other.port)
                wait_until(lambda: info(other)["role"] == "master", 20, "the roles are exchanged")  # noqa: B023
                # This stands for the change of a DNS name, or of the settings of a proxy.
                client.connection_pool = redis.ConnectionPool(host=HOST, port=other.port)
                before = writer.acknowledged
                wait_until(lambda: writer.acknowledged > before + 100, 30, "writes")  # noqa: B023
            assert other.call("HLEN", "numbers") >= writer.acknowledged
            other.call("DEL", "numbers")
            wait_until(lambda: info(one).get("master_link_status") == "up", 20, "the way back is open")  # noqa: B023
