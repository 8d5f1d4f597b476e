"""Each tool that works with other servers, with Redis 7.0, Redis 8.8 and Valkey 9.1."""

import json
import subprocess
from contextlib import ExitStack

import pytest
from click.testing import CliRunner

from tests.support.monitoring import Scrape, exporter, get
from tests.support.processes import (
    HOST,
    TRIVET,
    ServerProcess,
    free_port,
    require_redis_server,
    start_server,
    wait_until,
)
from tests.support.servers import info, replicate
from tests.support.tools import newer_server
from trivet_client.sync import ClusterClient
from trivet_deploy.cli.group import trivet as group

pytestmark = pytest.mark.long

OPTIONS = ("--appendonly", "yes", "--repl-diskless-sync-delay", "0", "--maxmemory-policy", "allkeys-lfu")
DATA = {f"key:{number}": b"%d" % number for number in range(50)}


def trivet(*arguments, statuses=(0,)):
    result = CliRunner().invoke(group, list(map(str, arguments)), catch_exceptions=False, env={"COLUMNS": "160"})
    assert result.exit_code in statuses, result.output
    return result.output


def at(server):
    return f"{HOST}:{server.port}"


def findings(server):
    report = json.loads(trivet("cluster", "check", at(server), "--json", statuses=(0, 1, 2)))
    return {finding["rule"] for finding in report["findings"]}


def watched(server):
    """Return the first line of `trivet watch`."""
    with subprocess.Popen([*TRIVET, "watch", at(server)], stdout=subprocess.PIPE, text=True) as process:
        try:
            return process.stdout.readline()
        finally:
            process.kill()


@pytest.fixture
def program(request):
    require_redis_server()
    return "redis-server" if request.param == "redis-7" else str(newer_server(request.param))


@pytest.fixture
def start(program, tmp_path):
    with ExitStack() as stack:
        yield lambda *options: stack.enter_context(start_server([program], tmp_path, *OPTIONS, *options))


@pytest.mark.parametrize(
    "program",
    ["redis-7", pytest.param("valkey", marks=pytest.mark.release), pytest.param("redis-8", marks=pytest.mark.release)],
    indirect=True,
)
def test_a_primary_with_a_replica_and_a_sentinel(program, start, tmp_path):
    primary, replica, empty = start(), start(), start()
    replicate(replica, primary.port)
    primary.call("SET", "key", "value")
    primary.call("HSET", "hash", "field", "value")
    port, configuration = free_port(), tmp_path / "sentinel.conf"
    configuration.write_text(f"port {port}\nbind {HOST}\nsentinel monitor shop {HOST} {primary.port} 1\n")
    with ServerProcess([program, str(configuration), "--sentinel"], port, tmp_path / "sentinel") as sentinel:
        sentinel.start()
        wait_until(lambda: sentinel.call("SENTINEL", "REPLICAS", "shop"), 30, "the sentinel knows the replica")
        table = trivet("top", at(sentinel))
        assert "2 keys" in table
        assert all(at(server) in table for server in (primary, replica, sentinel))
        with exporter(at(sentinel), "--hotkeys") as url:
            scrape = Scrape(get(f"{url}metrics"))
            assert ", 2 keys<" in get(url)
        assert scrape.values("node_up") + scrape.values("sentinel_up") == [1, 1, 1]
        assert scrape.value("keys", node=at(primary), database="0") == 2
        assert "one-host" in findings(sentinel)
        assert not findings(sentinel) & {"server-down", "no-primary", "no-replica", "unchecked"}
        assert watched(sentinel) == f"watching 2 nodes through {at(sentinel)}\n"
        assert "Error" in trivet("cluster", "replication", "sync", at(sentinel), statuses=(1,))
    assert "Saved 2 keys" in trivet("backup", at(primary), tmp_path / "backup")
    assert "Restored 2 keys" in trivet("restore", tmp_path / "backup", at(empty))
    assert empty.call("HGETALL", "hash") == [b"field", b"value"]
    wait_until(lambda: primary.call("SAVE") == b"OK", 30, "no other snapshot is under way")
    assert "hash" in trivet("rdb", primary.directory / "dump.rdb")
    assert "hash" in trivet("aof", primary.directory / "appendonlydir")


@pytest.mark.release
@pytest.mark.parametrize("program", ["redis-7", "redis-8"], indirect=True)
def test_a_cluster(start, tmp_path):
    first, second, third, fourth = [start("--cluster-enabled", "yes") for _ in range(4)]
    trivet("form", "--replicas", 0, at(first), at(second))
    with ClusterClient([at(first)]) as client:
        for key, value in DATA.items():
            client.set(key, value)
    assert "50 keys, 16384 of 16384 slots served" in trivet("top", at(first))
    with exporter(at(second)) as url:
        scrape = Scrape(get(f"{url}metrics"))
    assert scrape.values("cluster_ok") == [1, 1]
    assert sum(scrape.values("keys")) == 50
    assert findings(first) == {"no-replica"}
    assert watched(first).startswith("watching 2 nodes")
    hot = json.loads(trivet("hotkeys", at(first), "--seconds", 0.1, "--count", 50, "--json"))
    # Redis 8.8 reports what it has counted on each node. The others have only their counters of the keys.
    assert {each["node"] for each in hot["nodes"] or hot["keys"]} == {at(first), at(second)}
    assert "Saved 50 keys" in trivet("backup", at(first), tmp_path / "backup")

    trivet("cluster", "add-node", at(third), at(first), "--replica-of", at(second), "--yes")
    trivet("cluster", "replace-node", at(second), at(fourth), at(first), "--yes")
    trivet("cluster", "remove-node", at(third), at(first), "--yes")
    trivet("cluster", "rebalance", at(first), "--weight", f"{at(first)}=1.02", "--threshold", 0, "--yes")
    assert [info(node)["role"] for node in (first, fourth)] == ["master", "master"]
    assert [node.call("DBSIZE") for node in (second, third)] == [0, 0]
    with ClusterClient([at(first)]) as client:
        assert client.mget(*DATA) == list(DATA.values())
        client.delete(*DATA)
        assert "Restored 50 keys" in trivet("restore", tmp_path / "backup", at(fourth))
        assert client.mget(*DATA) == list(DATA.values())
