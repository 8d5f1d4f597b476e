"""A start with a snapshot and an append-only file loads the newer one, or refuses and names both."""

import errno

import pytest

from tests.simulation.persistence import stored_files
from tests.support.scripted_node import ScriptedWorld, StartFailed
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.disk import HOME, SimulatedDisk

SAVING = {"save": "3600 1"}
BOTH_NAMES = r"(?s)(?=.*dump\.rdb)(?=.*appendonlydir).*No file was changed"


@pytest.fixture
def node():
    world = ScriptedWorld()
    yield world.start(**SAVING)
    world.close()


def stop(node):
    node.terminate()
    assert node.world.run_until(lambda: not node.is_up, 10_000)


def take_backup(node):
    node.run("SET k backup")
    node.run("SAVE")
    backup = node.storage.files()["dump.rdb"]
    node.run("SET k later")
    node.run("SAVE")
    node.run("SET k latest")
    return backup


def refuse(node, **settings):
    node.kill()
    before = node.storage.files()
    with pytest.raises(StartFailed, match=BOTH_NAMES):
        node.restart(**settings)
    assert node.storage.files() == before


@pytest.mark.parametrize("switch", ["at a start", "by CONFIG SET"])
def test_an_old_append_only_file_does_not_hide_a_newer_snapshot(node, switch):
    node.run("SET k old")
    if switch == "at a start":
        stop(node)
        node.restart(appendonly="no", **SAVING)
    else:
        node.run("CONFIG SET appendonly no")
    node.run("SET k new")
    stop(node)
    assert node.restart(**SAVING).run("GET k") == b"new"
    assert b"old" in node.storage.files()["appendonlydir.replaced-1/appendonly.aof.1.incr.aof"]
    node.run("SET k newest")
    assert node.restart(**SAVING).run("GET k") == b"newest"


def test_a_file_that_was_switched_off_and_on_again_is_the_newer_one(node):
    node.run("CONFIG SET appendonly no")
    node.run("SAVE")
    node.run("CONFIG SET appendonly yes")
    node.finish_rewrite()
    node.run("SET k new")
    assert node.restart(**SAVING).run("GET k") == b"new"


@pytest.mark.parametrize("has_snapshot", [True, False])
def test_the_append_only_file_cannot_be_dropped_after_a_crash(node, has_snapshot):
    if has_snapshot:
        node.run("SAVE")
    node.run("SET k new")
    refuse(node, appendonly="no", **SAVING)
    # The remedy of the error.
    node.restart(**SAVING)
    assert [node.run("CONFIG SET appendonly no"), node.run("SAVE")] == [b"OK", b"OK"]
    assert node.restart(appendonly="no", **SAVING).run("GET k") == b"new"


def test_a_stop_without_a_snapshot_does_not_end_the_append_only_file(node):
    node.run("SAVE")
    node.run("SET k new")
    node.first.send_request("SHUTDOWN", "NOSAVE")
    assert node.world.run_until(lambda: not node.is_up, 10_000)
    refuse(node, appendonly="no", **SAVING)


def test_a_backup_is_loaded_after_a_stop(node):
    backup = take_backup(node)
    stop(node)
    node.storage.put("dump.rdb", backup)
    assert node.restart(**SAVING).run("GET k") == b"backup"
    assert node.restart(**SAVING).run("GET k") == b"backup"


@pytest.mark.parametrize(("moved", "value"), [("appendonlydir", b"backup"), ("dump.rdb", b"latest")])
def test_a_backup_beside_later_writes_needs_a_decision(node, moved, value):
    node.storage.put("dump.rdb", take_backup(node))
    refuse(node, **SAVING)
    node.storage.remove(moved)
    assert node.restart(**SAVING).run("GET k") == value


def test_a_backup_is_loaded_without_the_append_only_file(node):
    node.storage.put("dump.rdb", take_backup(node))
    assert node.restart(appendonly="no", **SAVING).run("GET k") == b"backup"
    assert node.restart(**SAVING).run("GET k") == b"backup"


def test_the_last_snapshot_does_not_overwrite_a_backup(node):
    backup = take_backup(node)
    node.storage.put("dump.rdb", backup)
    stop(node)
    assert [name[:9] for name, data in node.storage.files().items() if data == backup] == ["replaced-"]


def test_a_damaged_backup_leaves_the_append_only_file_in_its_place(node):
    backup = take_backup(node)
    stop(node)
    node.storage.put("dump.rdb", backup[:-12])
    with pytest.raises(StartFailed, match="Fatal error loading"):
        node.restart(**SAVING)
    node.storage.remove("dump.rdb")
    assert node.restart(**SAVING).run("GET k") == b"latest"


def test_a_snapshot_of_which_the_node_has_not_learned_stays_its_own_during_the_next_one(node):
    """A job that is stopped after its rename counts as failed."""
    node.server.drivers.snapshots.newer_file.saved = lambda: None
    node.run("SAVE")
    node.advance(5000)
    node.run("SET k new")
    node.run("CONFIG SET rdb-key-save-delay 1000000")
    node.run("BGSAVE")
    assert node.restart(**SAVING).run("GET k") == b"new"


@pytest.mark.long
def test_a_member_without_a_note_keeps_its_file_beside_a_later_snapshot(simulate, monkeypatch):
    """Release 0.10 leaves such a directory if an idle node has saved a snapshot, and is killed."""
    system = simulate(Deployment(replicas=0, appendfsync="always"))
    (member,) = system.nodes
    stored_files.write(system, "SET {b}old 1", "SAVE")
    stored_files.stop(system, "kill")
    del member.storage.find(HOME / "appendonlydir").entries["appendonly.aof.snapshot"]
    monkeypatch.setattr(SimulatedDisk, "modified_s", lambda _, path: float(path.name == "dump.rdb"))
    stored_files.start(system)
    stored_files.check_copies(system, b"1", None)


@pytest.mark.parametrize(
    ("setting", "path"), [("dir /data/other", "other/dump.rdb"), ("dbfilename other.rdb", "other.rdb")]
)
def test_a_snapshot_in_another_place_needs_a_decision_only_if_it_is_put_back(node, setting, path):
    node.storage.put("other/empty", b"")
    node.restart(enable_protected_configs="yes", **SAVING)
    for line in ("SAVE", "SET k backup", f"CONFIG SET {setting}", "SAVE", "SET k new"):
        assert node.run(line) == b"OK"
    files = node.storage.files()
    node.storage.put("dump.rdb", files[path])
    refuse(node, **SAVING)
    node.storage.put("dump.rdb", files["dump.rdb"])
    assert node.restart(**SAVING).run("GET k") == b"new"


def test_a_declared_rollback_to_a_copy_of_a_running_node_wins_against_its_later_snapshot(node):
    node.run("SET k old")
    copy = {path: data for path, data in node.storage.files().items() if path.startswith("appendonlydir/")}
    node.run("SET k new")
    stop(node)
    for path, data in copy.items():
        node.storage.put(path, data)
    refuse(node, **SAVING)
    stored_files.run_tool(node, "--accept-edit")
    assert node.restart(**SAVING).run("GET k") == b"old"


def test_a_crash_before_the_node_learns_of_its_snapshot_needs_no_decision(node):
    node.run("BGSAVE")
    note = "appendonlydir/appendonly.aof.snapshot"
    while_saving = node.storage.files()[note]
    assert node.world.run_until(lambda: node.storage.files()[note] != while_saving, 10_000)
    node.run("SET k new")
    node.storage.put(note, while_saving)
    assert node.restart(**SAVING).run("GET k") == b"new"


def test_a_start_that_cannot_write_its_note_does_not_end_the_file(node):
    node.run("SET k old")
    stop(node)
    node.storage.write_error = errno.ENOSPC
    node.restart(**SAVING)
    node.storage.write_error = 0
    node.world.run(1500)
    node.run("SAVE")
    node.run("SET k new")
    assert node.restart(**SAVING).run("GET k") == b"new"
    refuse(node, appendonly="no", **SAVING)
