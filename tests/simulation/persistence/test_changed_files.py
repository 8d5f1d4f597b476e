"""An operator edits the append-only file of a stopped node, or a power failure damages it."""

import errno
import re

import pytest
from click.testing import CliRunner

from trivet_deploy.cli.group import trivet
from trivet_deploy.internal.selftest.system import Deployment
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

FLUSHALL = encode_request(["FLUSHALL"])
MANIFEST = "appendonlydir/appendonly.aof.manifest"
KEYS = ["{b}old", "{b}new"]
ZEROS = bytes(4096)
PLAIN = Deployment(mode="async", sentinels=0)
SHAPES = {
    "plain": Deployment(mode="async"),
    "cluster": Deployment(shards=1, mode="async"),
    "sync": Deployment(),
    "sync cluster": Deployment(shards=1),
}


def change(node, edit, part=".incr."):
    ((path, data),) = [each for each in node.storage.files().items() if part in each[0]]
    assert edit(data) != data
    node.storage.put(path, edit(data))


def write(system, *lines):
    for line in lines:
        assert isinstance(system.call(system.nodes[0], *line.split()), bytes)
    system.world.run(100)


def stop(system, how="terminate"):
    # A replica that ends before its primary misses the end of the stream.
    for servers in (system.sentinels, system.nodes[:1], system.nodes[1:]):
        for server in servers:
            getattr(server, how)()
        system.expect(lambda servers=servers: not any(each.is_up for each in servers), "the end")


def start(system):
    for server in system.servers:
        server.start()
    system.world.run(10)
    system.wait_until_whole()


def check_copies(system, *values):
    system.world.run(2000)
    system.wait_until_whole()
    assert len({system.call(node, "DEBUG", "DIGEST") for node in system.nodes}) == 1
    assert system.call(next(node for node in system.nodes if node.is_primary), "MGET", *KEYS) == list(values)


def check_failover(system, *values):
    primary, replica = sorted(system.nodes, key=lambda node: not node.is_primary)
    primary.kill()
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(replica, "MGET", *KEYS) == list(values)


def full_syncs(system):
    return sum(node.server.stats.full_syncs for node in system.nodes)


def rewrite(system, node):
    system.call(node, "BGREWRITEAOF")
    system.expect(lambda: not node.server.aof.is_rewriting, "the rewrite")


@pytest.mark.nightly(but_every=4)
@pytest.mark.release(but_every=5)
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize(("how", "cut"), [("terminate", "command"), ("kill", "command"), ("terminate", "end")])
def test_all_copies_get_the_keys_back_when_a_flushall_is_removed(simulate, shape, how, cut):
    system = simulate(SHAPES[shape])
    write(system, "SET {b}old 1", "FLUSHALL", "SET {b}new 2")
    stop(system, how)
    change(system.nodes[0], lambda data: data.replace(FLUSHALL, b"") if cut == "command" else data.split(FLUSHALL)[0])
    start(system)
    values = (b"1", b"2" if cut == "command" else None)
    check_copies(system, *values)
    assert any(path.startswith("replaced-") for path in system.nodes[1].storage.files())
    check_failover(system, *values)


@pytest.mark.parametrize("shape", ["cluster", "sync"])
@pytest.mark.parametrize(("edited", "value"), [(0, b"after."), (1, b"before")])
def test_the_primary_decides_after_an_edit_of_the_same_length(simulate, shape, edited, value):
    system = simulate(SHAPES[shape])
    write(system, "SET {b}old before")
    stop(system, "kill")
    change(system.nodes[edited], lambda data: data.replace(b"before", b"after."))
    start(system)
    check_copies(system, value, None)


@pytest.mark.parametrize("how", ["terminate", "kill"])
@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_another_base_file_is_noticed_and_a_rewrite_is_no_edit(simulate, how, preamble):
    system = simulate(Deployment(mode="async", sentinels=0, settings={"aof-use-rdb-preamble": preamble}))
    primary = system.nodes[0]
    write(system, "SET {b}old 1")
    rewrite(system, primary)
    (base,) = [data for path, data in primary.storage.files().items() if ".base." in path]
    write(system, "SET {b}old 3")
    rewrite(system, primary)
    write(system, "SET {b}new 2")
    stop(system, how)
    start(system)
    assert full_syncs(system) == 0
    stop(system, how)
    change(primary, lambda _: base, ".base.")
    start(system)
    check_copies(system, b"1", b"2")


def test_an_edit_outlasts_a_crash_and_costs_one_full_synchronization(simulate):
    system = simulate(PLAIN)
    primary = system.nodes[0]
    write(system, "SET {b}old 1", "FLUSHALL")
    stop(system)
    change(primary, lambda data: data.split(FLUSHALL)[0])
    primary.start()
    system.expect(lambda: primary.is_ready, "the start")
    primary.kill()
    start(system)
    check_copies(system, b"1", None)
    stop(system)
    start(system)
    assert full_syncs(system) == 0


@pytest.mark.parametrize(("how", "rest"), [("kill", b""), ("terminate", b"*1\r\n$8\r\nFLU")])
def test_an_end_that_an_accident_has_cut_off_comes_back_from_the_replica(simulate, how, rest):
    system = simulate(PLAIN)
    write(system, "SET {b}old 1", "FLUSHALL", "SET {b}new 2")
    stop(system, how)
    change(system.nodes[0], lambda data: data.split(FLUSHALL)[0] + rest)
    start(system)
    check_copies(system, None, b"2")


def test_a_changed_value_after_a_power_failure_replaces_no_acknowledged_write(simulate):
    system = simulate(SHAPES["sync"])
    primary = system.nodes[0]
    write(system, "SET {b}old before")
    primary.storage.sync_all()
    primary.lose_power()
    change(primary, lambda data: data.replace(b"before", bytes(6)))
    start(system)
    check_copies(system, b"before", None)


@pytest.mark.parametrize("is_edited", [False, True])
def test_files_without_checksums_are_judged_by_their_offsets(simulate, is_edited):
    system = simulate(SHAPES["plain"])
    write(system, "SET {b}old 1", "FLUSHALL", "SET {b}new 2")
    system.world.run(2500)
    stop(system)
    for node in system.nodes:
        for part in (".incr.", ".manifest"):
            change(node, lambda data: re.sub(rb"#(crc:|after:| ended ).*\n", b"", data), part)
    if is_edited:
        change(system.nodes[0], lambda data: data.replace(FLUSHALL, b""))
    start(system)
    check_copies(system, b"1" if is_edited else None, b"2")
    assert full_syncs(system) == is_edited


@pytest.mark.parametrize("remedy", ["repair", "accept"])
def test_a_hole_in_a_value_of_the_primary_does_not_pass_for_an_edit(simulate, tmp_path, remedy):
    system = simulate(PLAIN)
    primary, value = system.nodes[0], b"v" * 9000
    write(system, "SET {b}first 1", f"SET {{b}}old {value.decode()}", "SET {b}new 2")
    stop(system, "kill")
    change(primary, lambda data: data.replace(value[:4096], ZEROS, 1))
    primary.start()
    system.expect(lambda: not primary.is_up, "the exit")
    assert "a sector of zeros" in primary.log()[-1]
    if remedy == "accept":
        change(primary, lambda data: data + b"#crc:edited\n")
    else:
        (tmp_path / "appendonlydir").mkdir()
        paths = [path for path in primary.storage.files() if path.startswith("appendonlydir/")]
        for path in paths:
            (tmp_path / path).write_bytes(primary.storage.files()[path])
        result = CliRunner().invoke(trivet, ["aof", "--repair", str(tmp_path / "appendonlydir")])
        assert result.exit_code == 0 and "{b}first" in result.output and "{b}old" not in result.output
        for path in paths:
            primary.storage.put(path, (tmp_path / path).read_bytes())
    start(system)
    check_copies(system, value if remedy == "repair" else ZEROS + value[4096:], b"2")


DAMAGE = {
    "zeros at the end": (lambda data: data + ZEROS, ".incr."),
    "zeros from inside a value": (lambda data: data[: data.index(b"fore")] + ZEROS, ".incr."),
    "in the middle": (lambda data: data.replace(b"$6\r\nbefore", b"?6\r\nbefore"), ".incr."),
    "in the base": (lambda data: data[:-20], ".base."),
}


@pytest.mark.release(but_every=3)
@pytest.mark.parametrize("shape", ["cluster", "sync"])
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_replica_keeps_its_damaged_files_and_gets_the_rest_from_its_primary(simulate, shape, damage):
    system = simulate(SHAPES[shape])
    replica = system.nodes[1]
    write(system, "SET {b}old before", "SET {b}new 2")
    stop(system, "kill")
    change(replica, *DAMAGE[damage])
    originals = {path: data for path, data in replica.storage.files().items() if path.startswith("appendonlydir/")}
    start(system)
    check_copies(system, b"before", b"2")
    files = replica.storage.files()
    assert {path: files[path.replace("/", ".damaged-1/")] for path in originals} == originals
    assert b"#" not in files[MANIFEST]
    check_failover(system, b"before", b"2")


@pytest.mark.parametrize("shape", ["plain", "cluster", "sync"])
def test_a_repaired_replica_that_lacks_writes_is_not_promoted(simulate, shape):
    system = simulate(SHAPES[shape])
    primary, replica = system.nodes
    write(system, "SET {b}old before")
    primary.kill()
    replica.kill()
    change(replica, *DAMAGE["in the middle"])
    for _ in range(2):
        replica.start()
        system.world.run(6000)
        assert replica.is_ready
        assert not replica.is_primary
        replica.kill()
    start(system)
    check_copies(system, b"before", None)


def test_a_synchronous_shard_serves_after_a_power_failure_of_all_with_a_damaged_replica(simulate):
    system = simulate(SHAPES["sync"])
    write(system, "SET {b}old 1")
    system.world.run(2000)
    stop(system, "lose_power")
    change(system.nodes[1], *DAMAGE["zeros at the end"])
    start(system)
    check_copies(system, b"1", None)


@pytest.mark.parametrize("obstacle", ["primary", "full disk", "aof-load-truncated no"])
def test_a_node_that_must_not_repair_changes_nothing(simulate, obstacle):
    system = simulate(PLAIN)
    node = system.nodes[obstacle != "primary"]
    stop(system)
    change(node, *DAMAGE["zeros at the end"])
    files = node.storage.files()
    node.storage.write_error = errno.ENOSPC if obstacle == "full disk" else 0
    node.settings["aof-load-truncated"] = "no" if obstacle.endswith("no") else "yes"
    node.start()
    system.expect(lambda: not node.is_up, "the exit")
    assert node.storage.files() == files
    assert "The file was not changed" in node.log()[-1]


@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_a_shutdown_ends_the_loading_and_changes_no_file(simulate, appendonly):
    system = simulate(Deployment(mode="async", sentinels=0, settings={"appendonly": appendonly, "save": "3600 1"}))
    node = system.nodes[0]
    write(system, "SET {b}old 1", *[f"SET key{number} 1" for number in range(50)])
    stop(system)
    files = node.storage.files()
    node.settings["key-load-delay"] = 200_000
    node.start()
    system.world.run(1000)
    assert not node.is_ready
    node.terminate()
    system.expect(lambda: not node.is_up, "the exit", 3000)
    assert node.storage.files() == files
    del node.settings["key-load-delay"]
    start(system)
    check_copies(system, b"1", None)
