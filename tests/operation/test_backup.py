"""`trivet backup` and `trivet restore`. Faults are injected when the command reports a step, so they always hit it."""

import itertools
import json
import os
import re
import shutil
import signal
import socket
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import redis
import trio

from tests.operation.backups import at, ports, trivet
from tests.operation.site import TIMEOUT_S, contents, used_site
from tests.support.certificates import Certificates
from tests.support.clusters import kit_cluster
from tests.support.manual import examples
from tests.support.processes import (
    HOST,
    ServerProcess,
    call,
    free_port,
    require_redis_server,
    start_redis_server,
    start_trivet_node,
    wait_until,
)
from trivet_client.sync import ClusterClient
from trivet_deploy import LocalCluster
from trivet_deploy.admin.backup import loading
from trivet_deploy.admin.backup.layout import Primary, Servers
from trivet_deploy.admin.backup.reporting import TemporaryError
from trivet_deploy.admin.backup.snapshots import Download
from trivet_deploy.cli import progress
from trivet_wire.reply_parsing import entry_fields, info_fields
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

DEBUG = ("--enable-debug-command", "yes")
SETTINGS = {"enable-debug-command": "yes", "cluster-databases": 16}
LIBRARY = "#!lua name=greetings\nredis.register_function('hello', function() return 'hello' end)"
LATER_MS = 2**42
Dataset = dict[object, object]
Saved = tuple[Path, Dataset]
Inject = Callable[[str, str, Callable[[], object]], None]


def fill(port: int, database: int, strings: int) -> None:
    with redis.Redis(HOST, port, database) as client, client.pipeline(transaction=False) as pipeline:
        for number in range(strings):
            pipeline.set(f"key:{number}", os.urandom(150), pxat=LATER_MS + number if number % 3 else None)
        pipeline.mset({"": "", b"\xff\r\n": -12, "long": "ab" * 2000}).setbit("bits", 99, 1).pfadd("visits", "a")
        for size in (3, 600):
            pairs = {f"member:{number}": number for number in range(size)}
            pipeline.rpush(f"list:{size}", *pairs).sadd(f"set:{size}", *pairs).zadd(f"zset:{size}", pairs)
            pipeline.hset(f"hash:{size}", mapping=pairs).pexpireat(f"hash:{size}", LATER_MS)
        pipeline.xadd("stream", {"a": 1}).xadd("stream", {"b": 2}).xgroup_create("stream", "workers", "0")
        pipeline.xreadgroup("workers", "ann", {"stream": ">"}, 1).function_load(LIBRARY, replace=True).execute()


def dataset(primaries: Iterable[int]) -> Dataset:
    """Return all values, expiry times, consumer groups and libraries. No key may exist twice."""
    found: Dataset = {}
    for port in primaries:
        libraries = [entry[-1] for entry in call(port, "FUNCTION", "LIST", "WITHCODE")]
        assert found.setdefault("libraries", libraries) == libraries
        for line in call(port, "INFO", "keyspace").split()[2:]:
            database = int(line.split(b":")[0][2:])
            with redis.Redis(HOST, port, database) as client, client.pipeline(transaction=False) as pipeline:
                keys = client.keys()
                for key in keys:
                    pipeline.pexpiretime(key)
                digests = client.execute_command("DEBUG", "DIGEST-VALUE", *keys)
                for key, *facts in zip(keys, digests, pipeline.execute(), strict=True):
                    assert (database, key) not in found
                    found[database, key] = facts
                if b"stream" in keys:
                    found[database] = (client.xinfo_groups("stream"), client.xpending("stream", "workers"))
    return found


@pytest.fixture(scope="module")
def saved(tmp_path_factory: pytest.TempPathFactory) -> Saved:
    """A backup of one node with all types in two databases, and its data."""
    directory = tmp_path_factory.mktemp("saved")
    with start_trivet_node(directory, *DEBUG) as source:
        fill(source.port, 0, 2000)
        fill(source.port, 5, 10)
        assert "Saved 2,038 keys" in trivet("backup", at(source), directory / "backup")
        return directory / "backup", dataset([source.port])


@pytest.fixture(scope="module")
def shared_cluster() -> Iterator[LocalCluster]:
    with LocalCluster(down_after_ms=3000, settings=SETTINGS) as running:
        yield running


@pytest.fixture
def cluster(shared_cluster: LocalCluster, saved: Saved) -> LocalCluster:
    """Three shards with the saved data."""
    shared_cluster.restore()
    trivet("restore", saved[0], at(shared_cluster), "--flush")
    return shared_cluster


@pytest.fixture
def node(tmp_path: Path) -> Iterator[ServerProcess]:
    with start_trivet_node(tmp_path, *DEBUG) as running:
        yield running


@pytest.fixture
def inject(monkeypatch: pytest.MonkeyPatch) -> Inject:
    """Run a fault once, at the `begin` of a step or in its `middle`."""

    def arrange(wanted_step: str, moment: str, fault: Callable[[], object]) -> None:
        faults = [fault]

        class Display(progress._Display):
            def begin(self, step: str, total_bytes: int | None) -> None:
                super().begin(step, total_bytes)
                self.step, self.reports = step, 0
                self.reach("begin")

            def advance(self, size_bytes: int) -> None:
                self.reports += 1
                if self.reports == 2:
                    self.reach("middle")

            def reach(self, reached: str) -> None:
                if faults and (self.step, reached) == (wanted_step, moment):
                    faults.pop()()

        monkeypatch.setattr(progress, "_Display", Display)

    return arrange


def move_slots(cluster: LocalCluster) -> None:
    """Move the slot of `stream` to another primary."""
    source, slot = cluster.primary_of("stream").port, key_slot(b"stream")
    target = next(port for port in ports(cluster) if port != source)
    target_id = call(target, "CLUSTER", "MYID")
    assert call(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target_id) == b"OK"
    wait_until(lambda: cluster.primary_of("stream").port == target, TIMEOUT_S, "the slot has moved")


def kill_primary(cluster: LocalCluster) -> None:
    """Kill the node whose address the command has."""
    cluster.kill(ports(cluster)[0])


def test_under_writes_after_a_failover_and_a_rebalance(tmp_path: Path) -> None:
    back_up, restore = examples("docs/backup.md", "sh", "Back up", "Restore")
    with used_site(tmp_path, "--sentinels", 0, password="secret") as site:
        with site.writes():
            before = dict(site.expected)
            site.follow(back_up, {7000: site.address.port})
        site.compare()
        site.fail_over(site.replicas()[-1].address)
        site.follow(restore, {7000: site.address.port})
        with site.client() as client:
            restored = contents(client)
        assert before.items() <= restored.items() < site.expected.items()
        shards = json.loads((tmp_path / "backup/manifest.json").read_text())["shards"]
        assert sum(shard["keys"] for shard in shards) == len(restored)
        site.expected = restored
        site.compare()


@pytest.mark.release
def test_three_shards_to_five_and_to_one(
    cluster: LocalCluster, saved: Saved, node: ServerProcess, tmp_path: Path
) -> None:
    trivet("backup", at(cluster), tmp_path / "backup")
    with LocalCluster(5, 0, down_after_ms=10_000, settings=SETTINGS) as five:
        for target in (five, node):
            assert "Restored 2,038 keys" in trivet("restore", tmp_path / "backup", at(target))
            assert dataset(ports(target)) == saved[1]
    trivet("restore", *(tmp_path / "backup").glob("*.rdb"), at(node), "--flush")
    assert dataset([node.port]) == saved[1]


@pytest.mark.release
@pytest.mark.parametrize(("moment", "fault"), [("begin", move_slots), ("middle", kill_primary)])
def test_a_change_during_a_backup(
    *, cluster: LocalCluster, saved: Saved, node: ServerProcess, inject: Inject, moment: str, fault: Any
) -> None:
    if fault is kill_primary:
        # Its snapshot must not be complete before it dies.
        assert call(ports(cluster)[0], "CONFIG", "SET", "rdb-key-save-delay", 100_000) == b"OK"
    inject("Copying", moment, lambda: fault(cluster))
    assert "Retrying" in trivet("backup", at(cluster), node.directory / "backup")
    trivet("restore", node.directory / "backup", at(node))
    assert dataset([node.port]) == saved[1]


@pytest.mark.release
@pytest.mark.parametrize("fault", [move_slots, kill_primary])
def test_a_change_during_a_restore(cluster: LocalCluster, saved: Saved, inject: Inject, fault: Any) -> None:
    cluster.flush()
    inject("Restoring", "middle", lambda: fault(cluster))
    assert "Retrying" in trivet("restore", saved[0], at(cluster))
    assert dataset(ports(cluster)) == saved[1]


def test_a_half_moved_slot_fails_the_backup(cluster: LocalCluster, tmp_path: Path) -> None:
    source, slot = cluster.primary_of("stream").port, key_slot(b"stream")
    target = next(port for port in ports(cluster) if port != source)
    assert call(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", call(source, "CLUSTER", "MYID")) == b"OK"
    try:
        assert "half moved" in trivet("backup", at(cluster), tmp_path, "--timeout", 0, status=1)
    finally:
        call(target, "CLUSTER", "SETSLOT", slot, "STABLE")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("unpauses", [0, 1], ids=["alone", "another backup ends the pause"])
def test_a_backup_has_one_moment(
    cluster: LocalCluster, node: ServerProcess, monkeypatch: pytest.MonkeyPatch, unpauses: int
) -> None:
    run = Download.run
    delays_s = itertools.cycle([0, 0.1, 0.2])
    to_unpause = ports(cluster) * unpauses

    async def run_late(*arguments: Any, **keywords: Any) -> None:
        while to_unpause:
            call(to_unpause.pop(), "CLIENT", "UNPAUSE")
        await trio.sleep(next(delays_s))
        await run(*arguments, **keywords)

    def count_on_each_shard() -> None:
        for key in itertools.takewhile(lambda _: not ends.is_set(), itertools.cycle("abc")):
            client.incr(key)

    monkeypatch.setattr(Download, "run", run_late)
    # On a busy machine, the tool may not run at all during its last wait.
    monkeypatch.setattr("trivet_deploy.admin.backup.saving._LAST_PROBE_S", 0)
    ends = threading.Event()
    with ClusterClient([at(cluster)], retry_timeout_s=TIMEOUT_S) as client, ThreadPoolExecutor(1) as pool:
        client.mset_nonatomic(dict.fromkeys("abc", 0))
        writer = pool.submit(count_on_each_shard)
        try:
            trivet("backup", at(cluster), node.directory / "backup")
        finally:
            ends.set()
        writer.result()
    trivet("restore", node.directory / "backup", at(node))
    first, second, third = map(int, node.call("MGET", *"abc"))
    assert first >= second >= third >= first - 1


@pytest.mark.release
def test_a_backup_ends_only_its_own_pause(cluster: LocalCluster, tmp_path: Path) -> None:
    paused, other, _ = ports(cluster)
    call(paused, "CLIENT", "PAUSE", 600_000, "WRITE")
    try:
        trivet("backup", at(cluster), tmp_path)
        assert call(other, "PUBLISH", "news", "") == 0
        with socket.create_connection((HOST, paused), 0.5) as waiting:
            waiting.sendall(b"PUBLISH news x\r\n")
            with pytest.raises(TimeoutError):
                waiting.recv(1)
    finally:
        call(paused, "CLIENT", "UNPAUSE")


@pytest.mark.release
def test_a_user_who_may_not_pause_learns_the_remedy(cluster: LocalCluster, tmp_path: Path) -> None:
    for port in ports(cluster):
        call(port, "ACL", "SETUSER", "saver", "on", ">word", "+@all", "-client|pause")
    command = ["backup", at(cluster), tmp_path, "--user", "saver", "--password", "word"]
    try:
        assert "--no-consistent needs no pause" in trivet(*command, status=1)
        trivet(*command, "--no-consistent")
    finally:
        for port in ports(cluster):
            call(port, "ACL", "DELUSER", "saver")
    assert not json.loads((tmp_path / "manifest.json").read_text())["consistent"]


@pytest.mark.release
def test_redis_as_source_and_target(cluster: LocalCluster, saved: Saved, tmp_path: Path) -> None:
    require_redis_server()
    with (
        start_redis_server(tmp_path, *DEBUG) as single,
        kit_cluster("redis", 10_000, {"enable-debug-command": "yes"}) as shards,
    ):
        address = f"{HOST}:{shards.ports[-1]}"
        trivet("restore", saved[0], at(single))
        assert dataset([single.port]) == saved[1]
        single.call("FLUSHALL")
        fill(single.port, 0, 300)
        expected = dataset([single.port])
        single.call("SAVE")
        trivet("restore", single.directory / "dump.rdb", address)
        assert "needs database 5" in trivet("restore", saved[0], address, "--flush", status=1)
        assert dataset(shards.primary_ports()) == expected
        for name, *options in (["plain", "--no-consistent"], ["paused"]):
            trivet("backup", address, tmp_path / name, *options)
            trivet("restore", tmp_path / name, at(cluster), "--flush")
            assert dataset(ports(cluster)) == expected


def test_expiring_fields(node: ServerProcess, tmp_path: Path) -> None:
    require_redis_server()
    node.call("HSET", "hash", "a", 1, "b", 2)
    node.call("HPEXPIREAT", "hash", LATER_MS, "FIELDS", 1, "a")
    trivet("backup", at(node), tmp_path / "backup")
    trivet("restore", tmp_path / "backup", at(node), "--flush")
    assert node.call("HPEXPIRETIME", "hash", "FIELDS", 2, "a", "b") == [LATER_MS, -1]
    assert node.call("DBSIZE") == 1
    with start_redis_server(tmp_path) as old:
        old.call("SET", "kept", 1)
        assert "expiring fields" in trivet("restore", tmp_path / "backup", at(old), "--flush", status=1)
        assert old.call("KEYS", "*") == [b"kept"]


def test_documents_are_restored_only_where_they_fit(node: ServerProcess, tmp_path: Path) -> None:
    require_redis_server()
    text = b'{"a":[1.0,null,"%s"]}' % (b"x" * 20_000)
    node.call("JSON.SET", "doc", "$", text)
    node.call("PEXPIREAT", "doc", LATER_MS)
    trivet("backup", at(node), tmp_path / "backup")
    trivet("restore", tmp_path / "backup", at(node), "--flush")
    assert (node.call("JSON.GET", "doc"), node.call("PEXPIRETIME", "doc"), node.call("DBSIZE")) == (text, LATER_MS, 1)
    with start_redis_server(tmp_path) as old:
        old.call("SET", "kept", 1)
        assert "JSON documents" in trivet("restore", tmp_path / "backup", at(old), "--flush", status=1)
        assert old.call("KEYS", "*") == [b"kept"]


def test_a_restore_waits_until_replicas_have_the_indexes(
    node: ServerProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(loading, "REPLICAS_TIMEOUT_MS", 2000)
    node.call("FT.CREATE", "docs", "SCHEMA", "tag", "TAG")
    trivet("backup", at(node), tmp_path / "backup")
    node.call("FT.DROPINDEX", "docs")
    with start_trivet_node(tmp_path / "replica") as replica:
        replica.call("REPLICAOF", HOST, node.port)
        wait_until(lambda: b"state=online" in node.call("INFO", "replication"), TIMEOUT_S, "the replica follows")
        pid = int(info_fields(replica.call("INFO", "server"))["process_id"])
        os.kill(pid, signal.SIGSTOP)
        try:
            assert "lags" in trivet("restore", tmp_path / "backup", at(node))
        finally:
            os.kill(pid, signal.SIGCONT)
        monkeypatch.undo()
        node.call("FT.DROPINDEX", "docs")
        assert "lags" not in trivet("restore", tmp_path / "backup", at(node))
        assert replica.call("FT._LIST") == [b"docs"]


def test_an_interrupted_restore_runs_again(saved: Saved, node: ServerProcess, inject: Inject) -> None:
    inject("Restoring", "middle", lambda: signal.raise_signal(signal.SIGTERM))
    assert "Run the command again" in trivet("restore", saved[0], at(node), status=130)
    assert len(node.call("KEYS", "trivet:restoring:*")) == 1
    trivet("restore", saved[0], at(node))
    assert dataset([node.port]) == saved[1]
    assert "not empty" in trivet("restore", saved[0], at(node), status=1)


@pytest.mark.release
def test_a_restore_continues_after_idle_connections_were_closed(
    cluster: LocalCluster, saved: Saved, inject: Inject
) -> None:
    def wait_for_timeouts() -> None:
        for port in ports(cluster):
            wait_until(lambda port=port: not restoring_clients(port), TIMEOUT_S, "the connections have timed out")

    def restoring_clients(port: int) -> list[bytes]:
        return re.findall(rb"cmd=(?:set|restore|select) ", call(port, "CLIENT", "LIST"))

    for port in ports(cluster):
        call(port, "CONFIG", "SET", "timeout", 1)
    inject("Restoring", "middle", wait_for_timeouts)
    try:
        assert "Restored 2,038 keys" in trivet("restore", saved[0], at(cluster), "--flush", "--timeout", 0)
    finally:
        for port in ports(cluster):
            call(port, "CONFIG", "SET", "timeout", 0)
    assert dataset(ports(cluster)) == saved[1]


def test_a_further_attempt_does_not_send_the_same_keys_again(
    saved: Saved, node: ServerProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    confirm, failures = Servers.confirm, [TemporaryError("no reply in time")]

    async def fail_once(servers: Servers, layout: list[Primary]) -> list[Primary]:
        if failures:
            raise failures.pop()
        return await confirm(servers, layout)

    monkeypatch.setattr(Servers, "confirm", fail_once)
    assert "Retrying" in trivet("restore", saved[0], at(node), "--flush")
    calls = entry_fields(info_fields(node.call("INFO", "commandstats"))["cmdstat_set"])["calls"]
    assert int(calls) < 2500
    assert dataset([node.port]) == saved[1]


def test_a_file_that_changes_after_its_verification(node: ServerProcess, inject: Inject) -> None:
    def save(value: str) -> None:
        node.call("SET", "key", value)
        node.call("SAVE")

    save("old")
    inject("Restoring", "begin", lambda: save("new"))
    output = trivet("restore", node.directory / "dump.rdb", at(node), "--replace", status=1)
    assert "has changed since it was verified" in output


def test_existing_data_is_kept_unless_told(saved: Saved, node: ServerProcess) -> None:
    assert "not empty" in trivet("backup", at(node), saved[0], status=1)
    node.call("MSET", "kept", 1, "stream", 2)
    assert "not empty" in trivet("restore", saved[0], at(node), status=1)
    trivet("restore", saved[0], at(node), "--flush", "--dry-run")
    assert node.call("DBSIZE") == 2
    trivet("restore", saved[0], at(node), "--replace")
    assert node.call("DEL", "kept") == 1
    assert dataset([node.port]) == saved[1]


@pytest.mark.release
@pytest.mark.parametrize(("policy", "problem"), [("noeviction", "OOM"), ("allkeys-lru", "evicted")])
def test_a_target_that_is_too_small(saved: Saved, node: ServerProcess, policy: str, problem: str) -> None:
    limit = int(info_fields(node.call("INFO", "memory"))["used_memory"]) + 400_000
    node.call("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", policy)
    node.call("SET", "today", 1)
    for options in (["--flush", "--dry-run"], ["--flush"], ["--replace"]):
        assert "does not fit" in trivet("restore", saved[0], at(node), *options, status=1)
    assert node.call("KEYS", "*") == [b"today"]
    assert problem in trivet("restore", saved[0], at(node), "--flush", "--ignore-limits", status=1)


def test_damaged_files_change_nothing(saved: Saved, node: ServerProcess, tmp_path: Path) -> None:
    node.call("SET", "kept", 1)
    node.call("SAVE")
    snapshot, manifest = ((saved[0] / name).read_bytes() for name in ("shard-1.rdb", "manifest.json"))
    for name, data, problem in (
        ("shard-1.rdb", snapshot[:-20], "is damaged"),
        ("shard-1.rdb", snapshot.replace(b"key:1999", b"kez:1999"), "wrong checksum"),
        ("shard-1.rdb", snapshot + b"*1\r\n", "further data"),
        ("shard-1.rdb", (node.directory / "dump.rdb").read_bytes(), "sha256"),
        ("shard-1.rdb", None, "No such file"),
        ("manifest.json", None, "not a complete backup"),
        ("manifest.json", manifest[:-20], "is damaged"),
        ("manifest.json", b"[]", "is damaged"),
        ("manifest.json", manifest.replace(b"0-16383", b"1-16383"), "exactly once"),
    ):
        directory = shutil.copytree(saved[0], tmp_path / "copy", dirs_exist_ok=True)
        (directory / name).unlink()
        if data is not None:
            (directory / name).write_bytes(data)
        assert problem in trivet("restore", directory, at(node), "--flush", status=1)
        assert node.call("KEYS", "*") == [b"kept"]


@pytest.mark.release
def test_tls_and_a_user_with_few_rights(tmp_path: Path) -> None:
    files, port = Certificates(tmp_path / "tls"), free_port()
    tls = ("--tls", "--cacert", files.authority, "--cert", files.certificate, "--key", files.key)
    with start_trivet_node(tmp_path, *files.options(port)) as server:
        server.call("SET", "key", "value")
        server.call("ACL", "SETUSER", "saver", "on", ">secret", "+info", "+replconf")
        backup = ("backup", f"{HOST}:{port}", tmp_path / "backup", *tls, "--user", "saver", "--password")
        assert "WRONGPASS" in trivet(*backup, "wrong", status=1)
        assert "NOPERM" in trivet(*backup, "secret", status=1)
        server.call("ACL", "SETUSER", "saver", "+psync")
        trivet(*backup, "secret")
        server.call("FLUSHALL")
        trivet("restore", tmp_path / "backup", f"{HOST}:{port}", *tls)
        assert server.call("GET", "key") == b"value"


def restart_with(cluster: LocalCluster, port: int, snapshot: Path) -> Path:
    """Put a snapshot in place of a node's data, and return the node's directory."""
    directory = Path(call(port, "CONFIG", "GET", "dir")[1].decode())
    cluster.kill(port)
    shutil.rmtree(directory / "appendonlydir", ignore_errors=True)
    shutil.copy(snapshot, directory / "dump.rdb")
    cluster.restore()
    return directory


@pytest.mark.release
def test_a_primary_keeps_a_copy_of_loaded_keys_of_foreign_slots(saved: Saved, node: ServerProcess) -> None:
    with LocalCluster(2, 0, down_after_ms=10_000, settings=SETTINGS) as two:
        port = two.primary_of("stream").port
        move_slots(two)
        two.wait_healthy()
        restart_with(two, port, saved[0] / "shard-1.rdb")
        (copy,) = restart_with(two, port, saved[0] / "shard-1.rdb").glob("foreign-*")
        assert f"a copy is kept in {copy}" in two.log(port)
        assert "overwrites newer values" in two.log(port)
        trivet("restore", "--replace", copy, at(two))
        assert "does not own" in trivet("backup", at(two), node.directory / "backup")
    assert "Restored 2,038 keys" in trivet("restore", node.directory / "backup", at(node))
    assert dataset([node.port]) == saved[1]


@pytest.mark.release
def test_a_replica_keeps_a_copy_of_a_loaded_snapshot(cluster: LocalCluster, saved: Saved, node: ServerProcess) -> None:
    port = cluster.replicas_of("stream")[0].port
    copy = max(restart_with(cluster, port, saved[0] / "shard-1.rdb").glob("replaced-*"))
    assert copy.name in cluster.log(port)
    trivet("restore", copy, at(node))
    assert dataset([node.port]) == saved[1]
