"""The append-only file of a stopped node is edited or damaged."""

import errno
import re

import attrs
import pytest

from tests.simulation.persistence.stored_files import (
    MANIFEST,
    SHAPES,
    change,
    check_copies,
    check_unserved,
    run_tool,
    start,
    stop,
    write,
)
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_FILE
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

FLUSHALL = encode_request(["FLUSHALL"])
KEYS = ["{b}old", "{b}new"]
ZEROS = bytes(4096)
PLAIN = SHAPES["no sentinels"]
LONE = Deployment(mode="async", sentinels=0, replicas=0, appendfsync="always")


def check_failover(system, *values):
    primary, replica = sorted(system.nodes, key=lambda node: not node.is_primary)
    primary.kill()
    system.wait_until_whole(without=frozenset([primary]))
    assert system.call(replica, "MGET", *KEYS) == list(values)


def refusal(node):
    """Return why a node does not start. It must change no file."""
    files = node.storage.files()
    node.start()
    assert node.world.run_until(lambda: not node.is_up, 5000)
    assert node.storage.files() == files
    return node.log()[-1]


def full_syncs(system):
    return sum(node.server.stats.full_syncs for node in system.nodes)


def rewrite(system, node):
    system.call(node, "BGREWRITEAOF")
    system.expect(lambda: not node.server.aof.is_rewriting, "the rewrite")


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "how", "cut"),
    [
        ("no sentinels", "terminate", "end"),
        ("plain", "terminate", "command"),
        ("cluster", "kill", "command"),
        ("sync", "terminate", "command"),
        ("sync cluster", "terminate", "end"),
    ],
)
def test_all_copies_get_the_keys_back_when_a_flushall_is_removed(simulate, shape, how, cut):
    system = simulate(SHAPES[shape])
    write(system, "SET {b}old 1", "FLUSHALL", "SET {b}new 2")
    stop(system, how)
    change(system.nodes[0], lambda data: data.replace(FLUSHALL, b"") if cut == "command" else data.split(FLUSHALL)[0])
    run_tool(system.nodes[0], "--accept-edit")
    start(system)
    values = (b"1", b"2" if cut == "command" else None)
    check_copies(system, *values)
    assert any(path.startswith("replaced-") for path in system.nodes[1].storage.files())
    if system.sentinels:
        check_failover(system, *values)


@pytest.mark.release
@pytest.mark.parametrize("shape", ["cluster", "sync"])
@pytest.mark.parametrize(("edited", "value"), [(0, b"after."), (1, b"before")])
def test_the_primary_decides_after_an_edit_of_the_same_length(simulate, shape, edited, value):
    system = simulate(SHAPES[shape])
    write(system, "SET {b}old before")
    stop(system, "kill")
    change(system.nodes[edited], lambda data: data.replace(b"before", b"after."))
    run_tool(system.nodes[edited], "--accept-edit")
    start(system)
    check_copies(system, value, None)


@pytest.mark.release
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
    assert "a file before it has changed" in refusal(primary)
    run_tool(primary, "--accept-edit")
    start(system)
    check_copies(system, b"1", b"2")


@pytest.mark.parametrize(
    ("shape", "message"),
    [
        ("no sentinels", "Cannot record that the append-only file was edited"),
        ("sync", "Cannot write the state file appendonlydir-appendonly.aof.in-sync"),
    ],
    ids=["manifest", "state file"],
)
def test_a_start_that_cannot_record_an_edit_names_the_file(simulate, shape, message):
    system = simulate(SHAPES[shape])
    primary = system.nodes[0]
    write(system, "SET {b}old 1", "FLUSHALL")
    stop(system)
    change(primary, lambda data: data.split(FLUSHALL)[0])
    run_tool(primary, "--accept-edit")
    primary.storage.write_error = errno.ENOSPC
    assert message in refusal(primary)
    primary.storage.write_error = 0
    start(system)
    check_copies(system, b"1", None)


def test_an_edit_outlasts_a_crash_and_costs_one_full_synchronization(simulate):
    system = simulate(PLAIN)
    primary = system.nodes[0]
    write(system, "SET {b}old 1", "FLUSHALL")
    stop(system)
    change(primary, lambda data: data.split(FLUSHALL)[0])
    run_tool(primary, "--accept-edit")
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


def test_files_without_checksums_are_loaded_whole(simulate):
    system = simulate(SHAPES["plain"])
    write(system, "SET {b}old 1", "SET {b}new #crc:00000000")
    system.world.run(2500)
    stop(system)
    for node in system.nodes:
        for part in (".incr.", ".manifest"):
            change(node, lambda data: re.sub(rb"(?m)^(?!#crc:0{8})#(crc:|after:| ended ).*\n", b"", data), part)
    start(system)
    check_copies(system, b"1", b"#crc:00000000")
    assert full_syncs(system) == 0


def test_an_edit_that_an_earlier_release_has_accepted_is_no_damage(simulate):
    system = simulate(LONE)
    (node,) = system.nodes
    write(system, "SET {b}old 1", "FLUSHALL")
    node.kill()
    change(node, lambda data: data.replace(FLUSHALL, b"") + b"#repl-id=\r\n" + encode_request(["SET", "{b}new", 2]))
    start(system)
    check_copies(system, b"1", b"2")


SILENT_DAMAGE = {
    "a bit of a value": lambda data: data.replace(b"\n1000\r", b"\n9000\r"),
    "a bit of a command": lambda data: data.replace(b"SET\r\n$6\r\n{b}old", b"SAT\r\n$6\r\n{b}old"),
    "a bit of the last length": lambda data: data.replace(b"$1\r\n2", b"$900\r\n2"),
    "the end": lambda data: data.split(encode_request(["SET", "{b}old", 1000]))[0],
    "the end of a value": lambda data: data[: data.index(b"\n1000\r") + 3],
}


def damage_primary(system, damage, how="terminate"):
    write(system, "SET {b}first 1", "SET {b}old 1000", "SET {b}new 2")
    stop(system, how)
    change(system.nodes[0], SILENT_DAMAGE[damage])


@pytest.mark.release
@pytest.mark.parametrize(
    ("shape", "damage", "how"),
    [
        ("no sentinels", "a bit of a value", "terminate"),
        ("plain", "a bit of a command", "terminate"),
        ("plain", "the end", "terminate"),
        ("cluster", "a bit of the last length", "terminate"),
        ("cluster", "a bit of a value", "kill"),
        ("sync", "the end", "terminate"),
        ("sync", "a bit of a value", "kill"),
        ("sync cluster", "the end of a value", "terminate"),
    ],
)
def test_the_replica_wins_against_a_damaged_primary(simulate, shape, damage, how):
    system = simulate(SHAPES[shape])
    damage_primary(system, damage, how)
    start(system)
    check_copies(system, b"1000", b"2")
    assert b"#" not in system.nodes[0].storage.files()[MANIFEST]


@pytest.mark.release
@pytest.mark.parametrize("shape", SHAPES)
def test_a_damaged_primary_waits_for_a_late_replica_also_after_a_restart(simulate, shape):
    system = simulate(SHAPES[shape])
    primary, replica = system.nodes
    damage_primary(system, "a bit of a value")
    for _ in range(2):
        check_unserved(system, without=replica)
        primary.kill()
    start(system)
    check_copies(system, b"1000", b"2")


@pytest.mark.release
@pytest.mark.parametrize("damage", ["the end", "the end of a value"])
def test_a_synchronous_primary_whose_file_was_cut_after_a_crash_waits_for_its_replica(simulate, damage):
    system = simulate(Deployment(appendfsync="always"))
    damage_primary(system, damage, "kill")
    if damage == "the end":
        change(system.nodes[0], lambda data: data[: data.rindex(b"#crc:")])
    check_unserved(system, without=system.nodes[1])
    start(system)
    check_copies(system, b"1000", b"2")


@pytest.mark.parametrize("shape", ["no sentinels", "cluster"])
def test_a_damaged_primary_serves_if_its_replica_has_the_same_data(simulate, shape):
    system = simulate(SHAPES[shape])
    write(system, "SET {b}old 1")
    stop(system)
    change(system.nodes[0], lambda data: data[:-3])
    start(system)
    check_copies(system, b"1", None)


@pytest.mark.release
@pytest.mark.parametrize("shape", ["no sentinels", "cluster"])
def test_an_operator_ends_the_wait_of_a_damaged_primary(simulate, shape):
    system = simulate(SHAPES[shape])
    primary, replica = system.nodes
    damage_primary(system, "a bit of a value")
    check_unserved(system, without=replica)
    assert any("trivet aof --repair" in line for line in primary.log())
    primary.kill()
    run_tool(primary, "--repair")
    primary.start()
    system.world.run(5000)
    assert system.call(primary, "MGET", "{b}first", *KEYS) == [b"1", None, None]


@pytest.mark.parametrize(
    ("damage", "how", "option", "values"),
    [
        ("a bit of a value", "kill", "--repair", [None, None]),
        ("a bit of a value", "terminate", "--accept-edit", [b"9000", b"2"]),
        ("a bit of the last length", "kill", "--repair", [b"1000", None]),
        ("the end", "terminate", "--repair", [None, None]),
    ],
)
def test_a_lone_node_serves_damaged_files_only_when_its_operator_has_decided(simulate, damage, how, option, values):
    system = simulate(LONE)
    (node,) = system.nodes
    damage_primary(system, damage, how)
    assert f"trivet aof {option} /data/appendonlydir" in refusal(node)
    run_tool(node, option)
    for _ in range(2):
        start(system)
        assert system.call(node, "MGET", "{b}first", *KEYS) == [b"1", *values]
        stop(system)


def test_the_only_member_does_not_repair_its_files(simulate):
    system = simulate(Deployment(replicas=0))
    damage_primary(system, "a bit of a value", "kill")
    assert "has a wrong checksum" in refusal(system.nodes[0])


def test_the_only_member_does_not_repair_its_files_if_it_starts_as_a_replica(simulate):
    """A node that was promoted keeps `--replicaof` on its command line."""
    system = simulate(Deployment(appendfsync="always"))
    former, successor = system.nodes
    configuration = successor.storage.files()[NODE_FILE]
    assert b"replicaof" in configuration
    former.kill()
    system.wait_until_whole(without=frozenset([former]))
    assert system.call(successor, "SET", "{b}old", 1000) == b"OK"
    successor.kill()
    successor.storage.put(NODE_FILE, configuration)
    change(successor, SILENT_DAMAGE["a bit of a value"])
    assert "has a wrong checksum" in refusal(successor)


def test_a_checksum_is_found_across_the_pieces_of_a_large_file(simulate, monkeypatch):
    monkeypatch.setattr("trivet_node.shell.aof_checksums._PIECE_BYTES", 23)
    system = simulate(LONE)
    write(system, *[f"SET key{'y' * number} 1" for number in range(23)])
    damage_primary(system, "a bit of a value", "kill")
    run_tool(system.nodes[0], "--repair")
    start(system)
    assert system.call(system.nodes[0], "DBSIZE") == 24


@pytest.mark.release
@pytest.mark.parametrize("shape", [LONE, Deployment(replicas=0), *SHAPES.values()], ids=str)
@pytest.mark.parametrize("torn", [b"", b"*3\r\n$3\r\nSET\r\n$6\r\n{b}new\r\n$1\r\n"])
def test_all_nodes_recover_from_zeros_that_a_power_failure_has_left(simulate, shape, torn):
    system = simulate(attrs.evolve(shape, appendfsync="always"))
    write(system, "SET {b}old 1")
    stop(system, "lose_power")
    for node in system.nodes:
        change(node, lambda data: data + torn + ZEROS)
    for _ in range(2):
        start(system)
        check_copies(system, b"1", None)
        stop(system, "kill")


DAMAGE = {
    "zeros in a value": (lambda data: data.replace(b"fore", bytes(4)), ".incr."),
    "in the middle": (lambda data: data.replace(b"$6\r\nbefore", b"?6\r\nbefore"), ".incr."),
    "in the base": (lambda data: data[:-20], ".base."),
}


@pytest.mark.release
@pytest.mark.parametrize("shape", ["cluster", "sync"])
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_replica_keeps_its_damaged_files_and_gets_the_rest_from_its_primary(simulate, shape, damage):
    system = simulate(SHAPES[shape])
    replica = system.nodes[1]
    write(system, "SET {b}old before", "SET {b}new 2")
    stop(system, "kill")
    change(replica, *DAMAGE[damage])
    is_data = re.compile("appendonlydir/(?!.*snapshot)").match
    originals = {path: data for path, data in replica.storage.files().items() if is_data(path)}
    start(system)
    check_copies(system, b"before", b"2")
    files = replica.storage.files()
    assert {path: files[path.replace("/", ".damaged-1/")] for path in originals} == originals
    assert b"#" not in files[MANIFEST]
    check_failover(system, b"before", b"2")


@pytest.mark.release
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
    change(system.nodes[1], lambda data: data + b"?")
    start(system)
    check_copies(system, b"1", None)


@pytest.mark.parametrize("index", [0, 1])
@pytest.mark.parametrize("obstacle", ["full disk", "aof-load-truncated no"])
def test_a_node_that_must_not_repair_changes_nothing(simulate, obstacle, index):
    system = simulate(PLAIN)
    node = system.nodes[index]
    stop(system)
    change(node, lambda data: data + (ZEROS if obstacle.endswith("no") else b"?"))
    node.storage.write_error = errno.ENOSPC if obstacle == "full disk" else 0
    node.settings["aof-load-truncated"] = "no" if obstacle.endswith("no") else "yes"
    assert "The file was not changed" in refusal(node)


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
