"""A node keeps the earlier generations of its append-only file, with times."""

import contextlib
import errno
import io
import itertools
import re

import pytest

from tests.support.scripted_node import ScriptedWorld
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.disk import SimulatedDisk
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.persistence.aof_history import decode_alive, decode_generation, generation_names
from trivet_node.persistence.aof_manifest import decode_manifest
from trivet_node.persistence.aof_marks import Begin, End, Flush, Gap, NodeState, Time
from trivet_node.persistence.aof_reader import AofReader
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

NAME = "appendonly.aof"
HOUR = {"aof_history_seconds": 3600}


@pytest.fixture
def world():
    with contextlib.closing(ScriptedWorld()) as world:
        yield world


def files_of(node):
    files = {path.split("/")[1]: data for path, data in node.storage.files().items() if "/" in path}
    return {name: data for name, data in files.items() if name != f"{NAME}.snapshot"}


def manifests(node):
    """Return the manifest of each generation, and check the sizes of the earlier ones."""
    files = files_of(node)
    earlier = [decode_generation(NAME, files[name]) for name in generation_names(NAME, list(files))]
    for each in earlier:
        assert [len(files[file.name]) for file in each.manifest.files()] == each.sizes
    return [*(each.manifest for each in earlier), decode_manifest(NAME, files[f"{NAME}.manifest"])]


def entries(node, *kinds):
    """Return the marks of these kinds with their times. The kind `str` stands for the keys of SET."""
    found, files = [], files_of(node)
    for file in (file for manifest in manifests(node) for file in manifest.increments):
        reader, command, at_ms = AofReader(io.BytesIO(files[file.name]).read), [], None
        while command is not None:
            reader.marks = []
            command = reader.next()
            for _, mark in reader.marks:
                at_ms = mark.at_ms if isinstance(mark, Time) else at_ms
                found.append((at_ms, mark))
            if command and command[0] == b"SET":
                found.append((reader.times.at_ms, command[1].decode()))
    return [each for each in found if isinstance(each[1], kinds)]


def story(node):
    """Return the keys, with `+cause` for each Begin, `-cause` for each End, and `gap`."""
    words = {str: str, Begin: "+{0.cause}".format, End: "-{0.cause}".format, Gap: lambda _: "gap"}
    return " ".join(words[type(each)](each) for _, each in entries(node, *words))


def now_ms(node):
    return node.clock.unix_us() // 1000


def rewrite(node):
    node.run("BGREWRITEAOF")
    node.finish_rewrite()


def let_pass(node, duration_ms):
    node.advance(duration_ms)
    node.world.run(1000)


def field(node, name):
    return int(node.info("persistence")[f"aof_history_{name}"])


def with_generations(world, **settings):
    """Return a node with the keys a, b and c in three earlier generations of 20 KB, which end a minute apart."""
    node = world.start(**HOUR, **settings)
    for key in "abc":
        node.run(f"SET {key} {'x' * 20_000}")
        node.run(f"DEL {key}")
        let_pass(node, 60_000)
        rewrite(node)
    return node


def keys(node):
    return "".join(key for _, key in entries(node, str))


def test_a_plain_node_keeps_nothing(world):
    node = world.start()
    rewrite(node)
    node.run("FLUSHALL")
    let_pass(node, 2000)
    assert sorted(files_of(node)) == [f"{NAME}.2.base.rdb", f"{NAME}.2.incr.aof", f"{NAME}.manifest"]
    assert re.findall(rb"#\w+", node.last_file()[1]) == [b"#after", b"#crc"]
    assert any("FLUSHALL deletes 0 keys" in line for line in node.log())


@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_writes_keep_their_times_across_rewrites_and_restarts(world, preamble):
    settings = HOUR | {"aof_use_rdb_preamble": preamble}
    node = world.start(**settings)
    began_ms, written = now_ms(node), []

    def shut_down(node):
        node.terminate()
        assert world.run_until(lambda: not node.is_up, 5000)
        node.restart(**settings)

    for key, event in zip("abcd", [rewrite, lambda node: node.restart(**settings), shut_down, rewrite], strict=True):
        node.advance(7)
        node.run(f"SET {key} 1")
        written.append((now_ms(node), key))
        event(node)
    assert entries(node, str) == written
    assert story(node) == "+setting a +rewrite b +start c -shutdown +start d +rewrite"
    assert (field(node, "since_ms"), field(node, "generations")) == (began_ms, 2)


def test_writes_that_wait_for_an_fsync_keep_their_times(world):
    node = world.start(**HOUR, appendfsync="everysec")
    node.storage.sync_ms, written = 500, []
    node.advance(2000)
    for key in "abc":
        node.advance(3)
        node.run(f"SET {key} 1")
        written.append((now_ms(node), key))
    assert node.server.aof.buffer
    world.run(1000)
    assert entries(node, str) == written


def test_an_idle_node_shows_that_it_runs_without_growing(world):
    node = world.start(**HOUR)
    before = node.last_file()
    for _ in range(5):
        let_pass(node, 1000)
    alive = decode_alive(files_of(node)[f"{NAME}.alive"])
    assert alive[:3] == (now_ms(node), 1, len(before[1]))
    assert node.last_file() == before
    node.restart(**HOUR)
    assert entries(node, Begin)[-1] == (now_ms(node), Begin("start", alive.at_ms))


def test_switching_the_file_reuses_no_name(world):
    node = world.start(**HOUR)
    node.run("SET a 1")
    node.run("CONFIG SET appendonly no")
    node.run("SET unknown 1")
    # This leaves a manifest without files for commands.
    rewrite(node)
    node.run("CONFIG SET appendonly yes")
    node.finish_rewrite()
    node.run("SET b 1")
    assert story(node) == "+setting a -setting +setting b"
    assert node.restart(**HOUR).call("DBSIZE") == 3


def test_writes_without_the_history_have_no_time(world):
    node = world.start(**HOUR)
    node.restart().run("SET a 1")
    node.run("CONFIG SET aof-history-seconds 60")
    node.run("SET b 1")
    node.run("CONFIG SET aof-history-seconds 0")
    node.run("SET c 1")
    assert entries(node, str) == [(None, "a"), (now_ms(node), "b"), (None, "c")]


def test_only_an_explicit_0_deletes_the_history(world):
    node = world.start(**HOUR)
    node.run("SET a 1")
    node.run("BGREWRITEAOF")
    node.finish_rewrite()
    node.restart().run("BGREWRITEAOF")
    node.finish_rewrite()
    assert [key for _, key in entries(node, str)] == ["a"]
    node.run("CONFIG SET aof-history-seconds 0")
    assert len(manifests(node)) == 1


def test_times_go_on_after_a_failed_shutdown(world):
    node = world.start(**HOUR)
    node.storage.directory_error = errno.EIO
    node.run("SHUTDOWN SAVE")
    node.run("SET a 1")
    assert story(node) == "+setting -shutdown +start a"


@pytest.mark.parametrize("load", ["disabled", "swapdb"])
def test_a_full_synchronization_keeps_the_replaced_generation(world, load):
    primary, node = world.start(), world.start(**HOUR, repl_diskless_load=load)
    node.run("SET a 1")
    node.run(f"REPLICAOF {primary.address} {primary.port}")
    node.wait_for(primary)
    node.finish_rewrite()
    primary.run("SET b 1")
    primary.run("FLUSHALL")
    node.wait_for(primary)
    assert story(node) == "+setting a -synchronization +synchronization b"
    roles = [(state.is_primary, state.is_linked) for _, state in entries(node, NodeState)]
    assert [role for role, _ in itertools.groupby(roles)] == [(True, False), (False, False), (False, True)]
    assert entries(node, Flush)[0][1].via == "primary"
    node.restart(**HOUR, replicaof=f"{primary.address} {primary.port}").wait_for(primary)
    assert primary.server.stats.full_syncs == 1


def test_the_files_tell_who_owns_the_slots(simulate):
    system = simulate(Deployment(shards=1, mode="async", settings={"aof-history-seconds": 3600}))
    old, new = system.nodes
    old.kill()
    system.wait_until_whole(without=frozenset([old]))
    before, after = (entries(node, NodeState)[-1][1] for node in (old, new))
    assert before.is_serving and after.is_serving and before.slots == after.slots == ALL_SLOTS
    assert after.epoch > before.epoch
    assert (after.shard_id, after.previous_id) == (before.shard_id, before.replication_id)
    known = len(entries(old, NodeState))
    old.start()
    system.world.run(10)
    system.wait_until_whole()
    returned = [state for _, state in entries(old, NodeState)[known:]]
    assert not any(state.is_serving for state in returned)
    assert returned[-1].is_linked and returned[-1].epoch == after.epoch


@pytest.mark.parametrize("fault", ["power failure", "cut", "torn", "other server", "fsync"])
def test_doubtful_times_are_a_gap(world, fault):
    node = world.start(**HOUR, appendfsync="everysec")
    path, empty = node.last_file()
    written_ms = now_ms(node)
    node.run("SET a 1")
    node.storage.sync_error = errno.EIO if fault == "fsync" else 0
    # At once, two seconds would be a step of the clock, which gets a mark.
    let_pass(node, 1000)
    let_pass(node, 1000)
    node.storage.sync_error = 0
    let_pass(node, 1000)
    let_pass(node, 1000)
    data = files_of(node)[path.split("/")[1]]
    changes = {"cut": empty, "torn": data + b"*3\r\n", "other server": data + encode_request(["SET", "b", "1"])}
    node.lose_power() if fault == "power failure" else node.kill()
    node.storage.put(path, changes.get(fault, data))
    assert entries(node.restart(**HOUR, appendfsync="everysec"), Gap)[0][1].since_ms == written_ms


def test_generations_expire(world):
    node = with_generations(world)
    let_pass(node, 3600_000 - 120_001)
    assert keys(node) == "abc"
    let_pass(node, 1000)
    assert keys(node) == "bc"
    node.restart(60_000, **HOUR)
    assert (keys(node), field(node, "early_deletions")) == ("c", 0)
    assert len(files_of(node)) == 7


def test_the_size_is_limited(world):
    node = with_generations(world, aof_history_max_size=50_000)
    assert (keys(node), field(node, "early_deletions")) == ("bc", 1)
    assert 40_000 < field(node, "size") <= 50_000


def test_a_rewrite_ends_the_history_only_if_the_disk_demands_it(world):
    node = with_generations(world, aof_history_max_size=10_000)
    assert (keys(node), field(node, "reach_seconds"), field(node, "wanted_seconds")) == ("c", 60, 3600)
    node.storage.capacity_bytes = 22_000
    let_pass(node, 1000)
    assert (keys(node), field(node, "reach_seconds")) == ("", 1)


def test_a_large_generation_stays_until_later_ones_fill_half_of_the_limit(world):
    node = with_generations(world, aof_history_max_size=10_000)
    for key, size, kept in (("d", 1, "cd"), ("e", 1, "cde"), ("f", 5000, "def")):
        node.run(f"SET {key} {'x' * size}")
        rewrite(node)
        assert keys(node) == kept
    node.run("CONFIG SET aof-history-max-size 0")
    assert field(node, "generations") == 0


def test_the_history_gives_way_before_the_disk_is_full(world):
    node = with_generations(world)
    for capacity, kept in ((80_000, "abc"), (66_000, "bc")):
        node.storage.capacity_bytes = capacity
        let_pass(node, 1000)
        assert keys(node) == kept


@pytest.mark.parametrize("policy", ["everysec", "always"])
def test_the_history_gives_way_to_a_write(world, policy):
    node = with_generations(world, appendfsync=policy)
    node.storage.capacity_bytes = 80_000
    node.run(f"SET d {'x' * 45_000}")
    assert node.info("persistence")["aof_last_write_status"] == "ok"
    assert keys(node) == "cd"
    node.connect().send(encode_request(["SET", "e", "x" * 45_000]))
    assert node.server.aof.data_at_risk()
    assert node.restart(**HOUR).call("STRLEN", "d") == 45_000


def test_a_purge_leaves_no_deleted_value(world):
    node = world.start(**HOUR)
    node.run("SET a secret")
    rewrite(node)
    node.run("DEL a")
    node.run("CONFIG SET aof-history-seconds 0")
    assert len(manifests(node)) == 1
    node.first.send("BGREWRITEAOF\r\nCONFIG SET aof-history-seconds 3600\r\n")
    node.finish_rewrite()
    assert not any(b"secret" in data for data in node.storage.files().values())
    assert story(node) == "+setting"


def test_a_refused_change_of_settings_deletes_nothing(world):
    node = with_generations(world)
    assert node.first.send("CONFIG SET aof-history-seconds 0 replication-mode sync appendonly no\r\n")[:1] == b"-"
    let_pass(node, 1000)
    assert keys(node) == "abc"


def test_a_crash_at_any_step_of_a_rewrite_keeps_the_history(world, monkeypatch):
    node = with_generations(world, aof_history_max_size=70_000)
    # The large value stays out of the next base file, whose size would depend on the build's compression.
    node.run(f"APPEND large {'x' * 20_000}")
    node.run("DEL large")
    node.run("SET d kept")
    states = []

    def recording(method):
        def record(*arguments):
            result = method(*arguments)
            if (files := node.storage.files()) not in states:
                states.append(files)
            return result

        return record

    with monkeypatch.context() as patch:
        for name in ("open", "rename", "delete"):
            patch.setattr(SimulatedDisk, name, recording(getattr(SimulatedDisk, name)))
        rewrite(node)
    assert len(states) > 10
    for files in states:
        node.kill()
        node.storage.wipe()
        for path, data in files.items():
            node.storage.put(path, data)
        assert node.restart(**HOUR, aof_history_max_size=70_000).call("GET", "d") == b"kept"
        rewrite(node)
        assert keys(node) == "bcd"
        assert "gap" not in story(node)
        named = [file.name for manifest in manifests(node) for file in manifest.files()]
        assert sorted(named) == sorted(name for name in files_of(node) if name.endswith((".rdb", ".aof")))


@pytest.mark.parametrize(
    ("requests", "command", "deleted", "via"),
    [
        ("FLUSHDB", "FLUSHDB", 1, ""),
        ("MULTI\r\nFLUSHALL\r\nEXEC", "FLUSHALL", 1, "transaction"),
        ("EVAL \"redis.call('flushall')\" 0", "FLUSHALL", 1, "script"),
        ("FUNCTION FLUSH", "FUNCTION FLUSH", 0, ""),
    ],
)
def test_a_flush_names_its_client(world, requests, command, deleted, via):
    node = world.start(**HOUR)
    for line in ("ACL SETUSER app on nopass ~* +@all", "AUTH app any", "CLIENT SETNAME job", "SELECT 2", "SET a 1"):
        node.run(line)
    node.first.send(f"FLUSHALL WRONG\r\n{requests}\r\n")
    client = node.server.clients[node.call("CLIENT", "ID")]
    origin = f'id={client.id} addr={client.address} name="job" user="app" db=2'
    (line,) = [line for line in node.log() if " deletes " in line]
    assert f"{command} deletes {deleted} " in line and origin in line and via in line
    node.restart(**HOUR)
    assert {each for each in node.log() if " deletes " in each} <= {line}
    flush = Flush(command, 2, deleted, client.id, client.address, "job", "app", via)
    assert [mark for _, mark in entries(node, Flush)] == [flush]


def test_a_delete_that_finds_nothing_waits_for_no_disk(world):
    node = world.start(**HOUR)
    node.storage.write_error = errno.ENOSPC
    assert node.call("DEL", "k" * 200) == 0
    world.run(1000)
    assert node.run("GET other") is None


def test_a_delete_that_finds_nothing_keeps_its_place_in_the_history(world):
    node = world.start(**HOUR)
    for line in ("DEL a", "SET a 1", "UNLINK b", "BGREWRITEAOF", "DEL c"):
        node.run(line)
    world.run(1000)
    files = files_of(node)
    texts = [files[file.name] for manifest in manifests(node) for file in manifest.increments]
    found = [re.findall(rb"#begin|#absent:\d+,0,(\w+)|(SET)", text) for text in texts]
    assert [[b"".join(each) for each in marks] for marks in found] == [[b"", b"61", b"SET", b"62"], [b"", b"63"]]
