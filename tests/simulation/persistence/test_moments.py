"""Single cases of restores to a moment: exact cuts, lost directories, and the reasons of refusals."""

import resource
import shutil
from types import SimpleNamespace

import click
import pytest

from tests.support.moments import (
    Reports,
    copy_disks,
    data_in_memory,
    history_of,
    library,
    now_ms,
    restored_data,
    with_history,
)
from trivet_deploy.admin.undo import files, journal
from trivet_deploy.admin.undo.files import HistoryError
from trivet_deploy.admin.undo.history import Moment, open_history
from trivet_deploy.cli import history as command
from trivet_wire.addresses import Address
from trivet_wire.host.disk import temporary_path
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

SINGLE = with_history(replicas=0)
PAIR = with_history()
# The key `b` is in the first shard, and `a` in the second.
CLUSTER = with_history(shards=2, replicas=0)
SLOT = key_slot(b"b")


def note(system, *primaries):
    """Return a quiet moment and its data."""
    system.world.run(200)
    noted = Moment(now_ms(system)), data_in_memory(*primaries)
    # An idle node confirms the time about once a second.
    system.world.run(2000)
    return noted


def write(system, node):
    assert system.call(node, "INCR", "b") > 0
    return note(system, node)


def rewrite(system, node):
    system.call(node, "BGREWRITEAOF")
    system.expect(lambda: not node.server.aof.is_rewriting, "the rewrite")


def send_at_once(system, node, *lines):
    async def send():
        async with system.operator.connection(node) as connection:
            await connection.send("".join(f"{line}\r\n" for line in lines).encode())
            for _ in lines:
                await connection.receive()

    system.operator.complete(send())


def changes_named(history, name):
    return [change for change in history.changes(Reports()) if change.arguments[0] == name]


def assert_restores(history, directory, *noted):
    """Return the warnings."""
    reports = Reports()
    for moment, data in noted:
        assert restored_data(history, moment, directory, reports) == data
        assert any(first <= moment.at_ms <= last for first, last in history.coverage())
    assert all(size in (None, done) for _, size, done in reports.steps)
    return " ".join(reports.notes)


def assert_refuses(history, noted, reason):
    with pytest.raises(HistoryError, match=reason):
        history.plan(noted[0])
    assert not any(first <= noted[0].at_ms <= last for first, last in history.coverage())


def test_just_before_a_change_keeps_its_millisecond_and_cuts_no_transaction(simulate, tmp_path):
    system = simulate(SINGLE)
    send_at_once(system, system.nodes[0], "SET kept 1", "MULTI", "COPY kept half", "FLUSHALL", "EXEC", "SET late 1")
    with history_of(system.nodes, tmp_path) as history:
        changes = list(history.changes(Reports()))
        assert [change.keys() for change in changes] == [[b"kept"], [b"half"], [], [b"late"]]
        assert [change.flush and change.flush.user for change in changes] == [None, None, "default", None]
        assert len({change.at_ms for change in changes}) == 1
        data = restored_data(history, Moment.before(changes[2:]), tmp_path)
    assert data.keys() == {(0, b"kept"), "functions", "indexes"}


def test_renamed_commands_are_listed_and_replayed(simulate, tmp_path):
    system = simulate(SINGLE, is_formed=False)
    [node] = system.nodes
    node.lines += ["rename-command FLUSHALL Wipe&=%", "rename-command APPEND add", "rename-command DEBUG hidden"]
    system.form()
    system.call(node, "ADD", "b", "x")
    before = note(system, node)
    system.call(node, "wIPE&=%")
    after = write(system, node)
    with history_of(system.nodes, tmp_path) as history:
        assert [change.flush.deleted for change in changes_named(history, b"FLUSHALL")] == [1]
        assert [change.keys() for change in changes_named(history, b"APPEND")] == [[b"b"]]
        assert_restores(history, tmp_path, before, after)
    assert {b"hidden" in path.read_bytes() for path in tmp_path.rglob("*.aof")} == {False}


def test_a_history_can_have_more_files_than_the_shell_allows(simulate, tmp_path):
    system = simulate(SINGLE)
    noted = write(system, system.nodes[0])
    for _ in range(5):
        rewrite(system, system.nodes[0])
    root = copy_disks(system.nodes, tmp_path)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with (tmp_path / "first").open("w") as first, (tmp_path / "second").open("w") as second:
        few = max(first.fileno(), second.fileno()) + 6
    resource.setrlimit(resource.RLIMIT_NOFILE, (few, hard))
    try:
        with open_history([root], Reports()) as history:
            assert_restores(history, tmp_path, noted)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_each_shard_is_restored_up_to_its_own_flush_with_the_indexes(simulate, tmp_path):
    system = simulate(CLUSTER)
    one, two = system.nodes
    system.call(one, "FT.CREATE", "index", "SCHEMA", "n", "NUMERIC")
    system.call(one, "FUNCTION", "LOAD", library("mine"))
    _, first = write(system, one)
    assert first["indexes"]
    system.call(one, "FLUSHALL")
    system.expect(lambda: not two.server.search.has_index(b"index"), "the other shard to drop the index")
    system.call(two, "SET", "a", "between the flushes")
    second = data_in_memory(two)
    system.call(two, "FLUSHALL")
    with history_of(system.nodes, tmp_path) as history:
        assert restored_data(history, Moment.before(changes_named(history, b"FLUSHALL")), tmp_path) == second | first


def test_a_move_between_two_flushes_does_not_hide_the_keys(simulate, tmp_path):
    system = simulate(CLUSTER)
    one, two = system.nodes
    _, data = write(system, one)
    system.call(one, "FLUSHALL")
    system.call(one, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", two.state.myself.id)
    system.expect(lambda: two.claims(SLOT), "the move")
    system.call(two, "FLUSHALL")
    with history_of(system.nodes, tmp_path) as history:
        assert restored_data(history, Moment.before(changes_named(history, b"FLUSHALL")), tmp_path) == data


@pytest.mark.release
@pytest.mark.parametrize("ahead_ms", [-500, 500])
@pytest.mark.parametrize("is_atomic", [False, True])
def test_no_key_is_lost_in_a_move_between_different_clocks(simulate, tmp_path, ahead_ms, is_atomic):
    system = simulate(CLUSTER)
    source, target = system.nodes
    target.clock.offset_ms = ahead_ms
    _, data = write(system, source)
    move = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.state.myself.id)
    if not is_atomic:
        system.call(target, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.state.myself.id)
        system.call(source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", target.state.myself.id)
        system.world.run(1000)
        move = ("MIGRATE", target.address, target.port, "b", 0, 1000)
    assert system.call(source, *move) == b"OK"
    noted = Moment(now_ms(system) + ahead_ms // 2), data
    system.world.run(2000)
    with history_of(system.nodes, tmp_path) as history:
        assert_restores(history, tmp_path, noted)
    with history_of([source], tmp_path) as history:
        assert_refuses(history, noted, "give the directories of all nodes")


def test_a_shard_that_has_left_is_needed_only_for_its_time(simulate, tmp_path):
    system = simulate(CLUSTER)
    leaving, staying = system.nodes
    before = write(system, leaving)
    system.call(leaving, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, 8191, "NODE", staying.state.myself.id)
    system.expect(lambda: not leaving.claims(0), "the move")
    leaving.kill()
    after = write(system, staying)
    with history_of(system.nodes, tmp_path) as history:
        assert_restores(history, tmp_path, before, after)
    with history_of([staying], tmp_path) as history:
        assert_restores(history, tmp_path, after)
        assert_refuses(history, before, "the slots 0-8191 only from")


def test_a_failover_with_both_directories_and_with_each_alone(simulate, tmp_path):
    system = simulate(PAIR)
    old, new = system.nodes
    before = write(system, old)
    write(system, old)
    system.call(new, "REPLICAOF", "NO", "ONE")
    system.world.run(10)
    system.call(old, "SET", "deposed", 1)
    between = write(system, new)
    system.call(old, "REPLICAOF", new.address, new.port)
    system.wait_until_whole()
    after = write(system, new)
    with history_of([old, new], tmp_path) as history:
        assert assert_restores(history, tmp_path, before, after) == ""
        assert "These writes are left out" in assert_restores(history, tmp_path, between)
        assert [change.arguments[0] for change in history.changes(Reports())] == [b"INCR"] * 4
    with history_of([new], tmp_path) as history:
        assert "stands in" in assert_restores(history, tmp_path, before, between, after)
        assert len(changes_named(history, b"INCR")) == 4
    with history_of([old], tmp_path) as history:
        assert_restores(history, tmp_path, before, after)
        assert_refuses(history, between, "may have been replaced")


def test_a_replica_does_not_stand_in_while_it_is_cut_off(simulate, tmp_path):
    system = simulate(PAIR)
    primary, replica = system.nodes
    system.world.cut([primary], [replica])
    unnoticed = write(system, primary)
    system.world.run(6000)
    noticed = write(system, primary)
    system.heal()
    system.wait_until_whole()
    after = write(system, primary)
    with history_of([replica], tmp_path) as history:
        assert_refuses(history, unnoticed, "other nodes had further writes")
        assert_refuses(history, noticed, "was not connected")
        assert_restores(history, tmp_path, after)


def test_an_emptied_node_that_starts_as_a_primary_does_not_count(simulate, tmp_path):
    system = simulate(PAIR)
    old, new = system.nodes
    before = write(system, old)
    old.kill()
    old.storage.wipe()
    system.call(new, "REPLICAOF", "NO", "ONE")
    old.start()
    between = write(system, new)
    system.call(old, "REPLICAOF", new.address, new.port)
    system.wait_until_whole()
    with history_of(system.nodes, tmp_path) as history:
        assert_restores(history, tmp_path, before, between)
    with history_of([old], tmp_path) as history:
        assert_refuses(history, between, "only from")


def test_a_replica_has_what_a_power_failure_has_taken(simulate, tmp_path):
    system = simulate(with_history(appendfsync="no"))
    primary, _ = system.nodes
    lost = write(system, primary)
    primary.lose_power(loses_all_unsynced=True)
    system.heal()
    system.world.run(3000)
    after = write(system, primary)
    with history_of(system.nodes, tmp_path) as history:
        assert "stands in" in assert_restores(history, tmp_path, lost, after)
    with history_of([primary], tmp_path) as history:
        assert_refuses(history, lost, "lacks the time")


def test_an_old_copy_of_a_directory_does_not_pass_for_a_crashed_primary(simulate, tmp_path):
    system = simulate(PAIR)
    old, new = system.nodes
    copy = copy_disks([old], tmp_path)
    later = write(system, old)
    system.call(new, "REPLICAOF", "NO", "ONE")
    with open_history([copy, copy_disks([new], tmp_path)], Reports()) as history:
        assert "stands in" in assert_restores(history, tmp_path, later)


@pytest.mark.parametrize("lag_ms", [0, 1500])
def test_a_replica_that_continues_the_files_of_its_primary_repeats_no_command(simulate, tmp_path, lag_ms):
    system = simulate(PAIR)
    primary, replica = system.nodes
    write(system, primary)
    replica.pause()
    system.call(primary, "FLUSHALL")
    system.world.run(lag_ms)
    copy = copy_disks([primary], tmp_path)
    system.world.run(50)
    replica.resume()
    system.world.run(50)
    write(system, primary)
    with open_history([copy, copy_disks([replica], tmp_path)], Reports()) as history:
        assert [change.arguments[0] for change in history.changes(Reports())] == [b"INCR", b"FLUSHALL", b"INCR"]
        assert changes_named(history, b"FLUSHALL")[0].flush.user == "default"


def test_a_replica_that_catches_up_does_not_repeat_the_end_of_a_copy(simulate, tmp_path):
    system = simulate(PAIR)
    primary, replica = system.nodes
    write(system, primary)
    system.world.cut([primary], [replica])
    system.call(primary, "FLUSHALL")
    system.world.run(8000)
    copy = copy_disks([primary], tmp_path)
    system.heal()
    system.wait_until_whole()
    system.world.run(2000)
    later = write(system, primary)
    with open_history([copy, copy_disks([replica], tmp_path)], Reports()) as history:
        assert [change.flush.via for change in changes_named(history, b"FLUSHALL")] == [""]
        assert "stands in" in assert_restores(history, tmp_path, later)


def test_a_snapshot_that_cannot_be_written_is_named_with_a_remedy(simulate, tmp_path):
    system = simulate(SINGLE)
    moment, _ = write(system, system.nodes[0])
    with history_of(system.nodes, tmp_path) as history, pytest.raises(HistoryError, match=r"part-1\.rdb.*TMPDIR"):
        restored_data(history, moment, tmp_path / "absent")


def test_only_a_local_target_implies_the_directory(monkeypatch, tmp_path):
    monkeypatch.setattr(command, "find", lambda *_: SimpleNamespace(folder=tmp_path, running_names=["node-7000"]))
    assert command.local_directory(Address("localhost", 7000)) == tmp_path
    with pytest.raises(click.UsageError):
        command.local_directory(Address("host-a", 7000))


def test_times_outside_the_files_and_without_them_are_refused(simulate, tmp_path):
    system = simulate(SINGLE)
    (node,) = system.nodes
    before = write(system, node)
    system.call(node, "CONFIG", "SET", "appendonly", "no")
    unrecorded = write(system, node)
    system.call(node, "CONFIG", "SET", "appendonly", "yes")
    after = write(system, node)
    with history_of([node], tmp_path) as history:
        assert_restores(history, tmp_path, before, after)
        assert_refuses(history, unrecorded, "the history was off")
        assert_refuses(history, [Moment(0)], "only from 2030-01-01T00:00:00")
        assert_refuses(history, [Moment(now_ms(system) + 1)], "end at")
        assert_refuses(history, [Moment(10**30)], "end at")
    system.call(node, "CONFIG", "SET", "aof-history-seconds", 0)
    rewrite(system, node)
    with history_of([node], tmp_path) as history:
        assert_refuses(history, after, "only with aof-history-seconds")


@pytest.mark.parametrize(("ahead_ms", "is_corrected"), [(30_000, True), (30_000, False), (-30_000, False)])
def test_a_promotion_by_a_wrong_clock_gives_no_wrong_data(simulate, tmp_path, ahead_ms, is_corrected):
    system = simulate(PAIR)
    old, new = system.nodes
    early = write(system, old)
    new.clock.offset_ms = ahead_ms
    before = write(system, old)
    if is_corrected:
        new.clock.offset_ms = 0
    old.kill()
    system.call(new, "REPLICAOF", "NO", "ONE")
    after = write(system, new)
    system.call(new, "FLUSHALL")
    with history_of(system.nodes, tmp_path) as history:
        assert_refuses(history, after if ahead_ms > 0 else before, "the clocks disagree")
        assert restored_data(history, Moment.before(changes_named(history, b"FLUSHALL")), tmp_path) == after[1]
        if ahead_ms > 0:
            assert_restores(history, tmp_path, early, before)


@pytest.mark.parametrize("lasted_ms", [0, 10_000])
def test_a_successor_whose_clock_is_behind_hides_no_entry(simulate, tmp_path, lasted_ms):
    system = simulate(PAIR)
    old, new = system.nodes
    write(system, old)
    new.clock.offset_ms = -5000
    system.world.run(lasted_ms)
    _, first = write(system, old)
    system.call(old, "FLUSHALL")
    system.world.run(500)
    system.call(new, "REPLICAOF", "NO", "ONE")
    system.call(old, "SET", "deposed", 1)
    _, second = write(system, new)
    system.call(new, "FLUSHALL")
    with history_of(system.nodes, tmp_path) as history:
        changes = list(history.changes(Reports()))
        assert [each.arguments[0] for each in changes] == b"INCR INCR FLUSHALL INCR FLUSHALL".split()
        assert [each.flush.user for each in changes[2::2]] == ["default"] * 2
        assert changes == sorted(changes, key=lambda each: each.at_ms)
        assert [restored_data(history, Moment.before([each]), tmp_path) for each in changes[2::2]] == [first, second]


@pytest.mark.parametrize("ahead_ms", [-5000, 5000])
def test_a_step_between_rare_writes_is_noticed(simulate, tmp_path, ahead_ms):
    system = simulate(SINGLE)
    (node,) = system.nodes
    earlier = write(system, node)
    system.world.run(6000)
    inexact = [Moment(now_ms(system) + ahead_ms // 2)]
    node.clock.offset_ms = ahead_ms
    system.world.run(6000)
    moment, data = write(system, node)
    with history_of([node], tmp_path) as history:
        assert_refuses(history, inexact, "the clock was set")
        assert f"was set by {ahead_ms // 1000:+} s" in assert_restores(history, tmp_path, earlier)
        assert not assert_restores(history, tmp_path, (Moment(moment.at_ms + ahead_ms), data))


def test_a_time_that_came_twice_is_refused_but_its_flush_can_be_undone(simulate, tmp_path):
    system = simulate(SINGLE)
    (node,) = system.nodes
    node.clock.offset_ms = 60_000
    write(system, node)
    node.clock.offset_ms = 0
    twice = write(system, node)
    system.call(node, "FLUSHALL")
    with history_of([node], tmp_path) as history:
        assert_refuses(history, twice, "the clock was set back")
        assert restored_data(history, Moment.before(changes_named(history, b"FLUSHALL")), tmp_path) == twice[1]


@pytest.mark.release
@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda data: data[:-1], "are gone"),
        (lambda data: data.replace(b"INCR", b"DECR"), "does not match its checksum"),
        (lambda data: data.replace(b"*2\r\n$4", bytes(6)), "is damaged"),
    ],
)
def test_damage_costs_only_its_generation(simulate, tmp_path, change, reason):
    system = simulate(PAIR)
    node, noted = system.nodes[0], []
    for _ in range(3):
        noted.append(write(system, node))
        rewrite(system, node)
    root = copy_disks(system.nodes, tmp_path)
    (path,) = root.glob("a1/*/*.2.incr.aof")
    path.write_bytes(change(path.read_bytes()))
    with open_history([root / "a1"], Reports()) as history:
        assert_restores(history, tmp_path, noted[0], noted[2])
        assert_refuses(history, noted[1], reason)
    with open_history([root], Reports()) as history:
        assert_restores(history, tmp_path, *noted)


def test_files_may_rotate_and_vanish_while_they_are_read(simulate, tmp_path, monkeypatch):
    system = simulate(SINGLE)
    (node,) = system.nodes
    write(system, node)
    root = copy_disks([node], tmp_path)
    rewrite(system, node)
    noted = [write(system, node) for _ in range(3)]
    decode = files.decode_manifest

    def rotate(*arguments):
        monkeypatch.setattr(files, "decode_manifest", decode)
        shutil.rmtree(root)
        copy_disks([node], tmp_path).rename(root)
        next(root.glob("*/*/*.1.incr.aof")).unlink()
        with next(root.glob("*/*/*.2.incr.aof")).open("ab") as file:
            file.write(b"*1\r\n$5\r\nMULTI\r\n*2\r\n$3\r\nDEL\r\n$1\r\nb\r\n*1\r\n$4\r\nEX")
        return decode(*arguments)

    monkeypatch.setattr(files, "decode_manifest", rotate)
    monkeypatch.setattr(journal, "_PIECE_BYTES", 7)
    with open_history([root], Reports()) as history:
        shutil.rmtree(root)
        assert_restores(history, tmp_path, *noted)
        assert [change.arguments[0] for change in history.changes(Reports())] == [b"INCR"] * 3


@pytest.mark.parametrize("is_written", [False, True])
def test_an_unfinished_manifest_is_no_further_node(simulate, tmp_path, is_written):
    system = simulate(SINGLE)
    (node,) = system.nodes
    noted = write(system, node)
    root = copy_disks([node], tmp_path)
    (manifest,) = root.glob("*/*/*.manifest")
    temporary_path(manifest, 123).write_bytes(manifest.read_bytes() if is_written else b"")
    with open_history([root], Reports()) as history:
        assert len(history.directories) == 1
        assert_restores(history, tmp_path, noted)


@pytest.mark.parametrize("shapes", [(SINGLE, SINGLE), (CLUSTER, CLUSTER), (SINGLE, CLUSTER)])
def test_directories_of_different_systems_are_refused(simulate, tmp_path, shapes):
    systems = [simulate(shape, seed) for seed, shape in enumerate(shapes)]
    for system in systems:
        write(system, system.nodes[0])
    roots = [copy_disks(system.nodes, tmp_path) for system in systems]
    with pytest.raises(HistoryError, match="give the directories of one"), open_history(roots, Reports()):
        pass
