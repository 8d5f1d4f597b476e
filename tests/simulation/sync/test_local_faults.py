"""What can cost one node its acknowledged writes, or its membership: errors of the disk, and an operator's commands."""

import errno
from pathlib import Path

import pytest

from tests.simulation.sync.stage import REACTION_MS, Stage, leads
from trivet_deploy.internal.selftest.system import Deployment
from trivet_node.server import shutdown
from trivet_node.shell import snapshot_loading
from trivet_node.shell.in_sync import state_file_name
from trivet_wire.host.disk import temporary_path

pytestmark = pytest.mark.long


@pytest.fixture
def stage(simulate) -> Stage:
    return Stage(simulate(Deployment()))


@pytest.mark.parametrize("sessions", [0, 1])
def test_the_only_member_stays_one_after_a_start_that_cannot_write_its_state_file(stage: Stage, sessions: int) -> None:
    primary = stage.primary
    stage.remove_replica()
    for _ in range(sessions):
        assert len(stage.call(primary, "RECEIPTS", "OPEN")) == 32
    stage.call(primary, "SHUTDOWN", "NOW")
    # A directory takes the temporary name of the second process. The append-only file can still be written.
    temporary = temporary_path(Path(state_file_name(primary.server.config)), 2)
    primary.storage.put(f"{temporary}/obstacle", b"")
    stage.restart(primary)
    assert stage.has_logged("Is a directory")
    stage.restart(primary)
    assert stage.info(primary)["sync_is_member"] == "1"
    stage.write(primary)
    stage.check()


def test_a_crash_after_a_failed_sync_counts_as_a_power_failure(stage: Stage) -> None:
    replica = stage.replica
    before = stage.info(replica)["sync_data_id"]
    stage.call(replica, "CONFIG", "SET", "rdb-key-save-delay", 10**6)
    replica.storage.sync_error = errno.EIO
    stage.write(stage.primary)
    assert stage.system.world.run_until(replica.server.aof.has_gap, REACTION_MS, every_ms=0.1)
    # The node can save its state file again, but its rewrite does not end.
    replica.storage.sync_error = 0
    stage.reach(replica, "sync: a node has saved its state file")
    stage.restart(replica)
    assert stage.info(replica)["sync_data_id"] != before
    stage.check()


@pytest.mark.release
@pytest.mark.parametrize(
    ("fault", "command"),
    [
        pytest.param("write_error", "CONFIG SET appendfsync always", id="state"),
        pytest.param("write_error", "SET key value", id="append-only, write"),
        pytest.param("sync_error", "SET key value", id="append-only, sync"),
    ],
)
def test_a_member_replaces_a_primary_that_cannot_write_a_file(stage: Stage, fault: str, command: str) -> None:
    setattr(stage.primary.storage, fault, errno.EIO)
    stage.ask(stage.primary, *command.split())
    stage.expect(lambda: leads(stage.replica), "a failover")
    stage.write(stage.replica)
    # After rewrites that have failed, the node would wait a minute for the next one.
    stage.primary.kill()
    stage.check()


def test_a_member_neither_evicts_keys_by_itself_nor_loads_an_old_snapshot(stage: Stage) -> None:
    refusal = stage.call(stage.replica, "CONFIG", "SET", "replica-ignore-maxmemory", "no")
    assert "only the primary may evict" in str(refusal)
    assert "may lack acknowledged writes" in str(stage.call(stage.replica, "DEBUG", "RELOAD", "NOSAVE"))


def test_a_primary_that_is_stopped_in_the_last_step_of_its_load_does_not_get_ready(simulate, monkeypatch):
    async def stop(_host, server):
        shutdown.start(server, frozenset())
        return True

    stage = Stage(simulate(Deployment()))
    with monkeypatch.context() as patch:
        patch.setattr(snapshot_loading, "keep_foreign_keys", stop)
        stage.restart(stage.primary)
    assert stage.primary.exit_status == 0
    assert "Ready to accept connections" not in stage.primary.log()[-5:]
    stage.check()
