"""The host of a node under test: it records every request of the engine and does nothing outside the process."""

import io
import os
import traceback
from collections.abc import Callable
from typing import BinaryIO

from tests.support.snapshots import snapshot_of
from trivet_node.clients.client import Client
from trivet_node.cluster.effects import Effect
from trivet_node.cluster.slot_export import Export
from trivet_node.persistence.aof import OFF, ON
from trivet_node.server.drivers import (
    NOT_WRITTEN,
    AofControl,
    ClusterBusControl,
    ConfigControl,
    Drivers,
    InSyncControl,
    Log,
    MigrateControl,
    MigrateResult,
    PrimaryLinkControl,
    ProcessControl,
    SlotMigrationControl,
    SnapshotControl,
    SocketControl,
)
from trivet_node.server.persistence import aof
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_node.server.persistence.snapshots import background_save_ended
from trivet_node.server.replication import sync
from trivet_node.server.replication.replica import link_lost
from trivet_node.server.state import Server

# After this number of calls, release_some_memory() has returned all free memory.
MEMORY_STEPS = 3


class FakeSmallFile(InSyncControl):
    """A save ends with finish_store()."""

    is_full = False
    _ended = None

    def __init__(self):
        self.boot_id = "boot"

    def start_store(self, text, ended):
        self._ended = ended

    def finish_store(self):
        ended, self._ended = self._ended, None
        if ended is not None:
            ended(OSError(28, "No space left on device") if self.is_full else None)


class FakeHost(Drivers):
    """Records requests in `actions`, and keeps snapshots in memory. Tests set the attributes to choose the outcome."""

    def __init__(self) -> None:
        super().__init__(FakeLog(self))
        self.process = FakeProcess(self)
        self.config = FakeConfig(self)
        self.snapshots = FakeSnapshots(self)
        self.aof = FakeAof(self)
        self.sockets = FakeSockets(self)
        self.primary_link = FakePrimaryLink(self)
        self.votes = FakeSmallFile()
        self.cluster_bus = FakeClusterBus(self)
        self.migrate = FakeMigrate(self)
        self.slot_migration = FakeSlotMigration(self)

        # The server that this host belongs to; TestNode sets it.
        self.server: Server | None = None
        # What the engine requested, in order, such as "save" or "shutdown".
        self.actions: list[str] = []

        self.acl_file = b""
        self.acl_failure = ""
        self.can_save = True
        # Whether a background save ends when it starts. Else the test calls background_save_ended().
        self.saves_at_once = False
        self.snapshot: bytes | None = None
        self.can_fork = True
        # The snapshot that a child process writes for replicas; empty while no child runs.
        self.replica_snapshot = b""

        # The files of the append-only file, the bytes that are on disk, and the errors of the next calls.
        self.aof_files: list[bytes] = [b""]
        self.aof_synced = b""
        self.has_instant_syncs = False
        self.aof_errors: list[OSError] = []

        self.log_lines: list[str] = []
        # An exception in the engine fails the test, except when the test expects it.
        self.expects_exceptions = False
        self.exceptions: list[str] = []

        self.supervisor_messages: list[str] = []
        self.crashes: list[tuple[int, str]] = []
        # The attributes of each call of config.apply(), and the errors that the next calls return.
        self.changed_settings: list[list[str]] = []
        self.settings_errors: list[tuple[str, str]] = []
        # Returned by process.memory_info() and process.cpu_info().
        self.process_info = {
            "used_memory": 3 << 20,
            "used_memory_rss": 6 << 20,
            "used_cpu_sys_us": 1_500_000,
        }

        # Requests of the cluster machine.
        self.effects: list[Effect] = []
        # MIGRATE: the requests to other instances, the addresses with timeouts, and the outcome.
        self.sent_requests: list[bytes] = []
        self.sent_to: list[tuple[str, int, int]] = []
        self.migrate_result = MigrateResult(NOT_WRITTEN, [])
        # The exports of slot migrations whose connections are open.
        self.exports: list[Export] = []
        # Called while a command runs for a long time and the node serves other clients.
        self.while_busy: Callable[[], None] = lambda: None

    @property
    def shutdown_requested(self) -> bool:
        return "shutdown" in self.actions


class FakeLog(Log):
    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def write(self, level: str, message: str) -> None:
        self.host.log_lines.append(f"{level}: {message}")

    def exception(self, message: str) -> None:
        self.host.exceptions.append(message)
        if not self.host.expects_exceptions:
            raise AssertionError(f"{message}:\n{traceback.format_exc()}")


class FakeProcess(ProcessControl):
    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def end(self) -> None:
        self.host.actions.append("shutdown")

    def random_bytes(self, count: int) -> bytes:
        return os.urandom(count)

    def has_end_signal(self) -> bool:
        return False

    def crash(self, signal_number: int, reason: str) -> None:
        self.host.crashes.append((signal_number, reason))

    def notify_supervisor(self, text: str) -> None:
        self.host.supervisor_messages.append(text)

    def apply_role(self, is_replica: bool) -> None:
        pass

    def sleep(self, seconds: float) -> None:
        self.host.actions.append(f"sleep {seconds}")

    def process_id(self) -> int:
        return 77

    def memory_info(self) -> dict[str, int]:
        return self.host.process_info

    def cpu_info(self) -> dict[str, int]:
        return self.host.process_info

    def allocator_report(self) -> str:
        return "blocks: 5\n"

    def release_memory(self) -> None:
        self.host.actions.append("release_memory")

    def empty_free_lists(self) -> None:
        pass

    def release_some_memory(self) -> bool:
        self.host.actions.append("release_some_memory")
        return self.host.actions.count("release_some_memory") % MEMORY_STEPS != 0


class FakeConfig(ConfigControl):
    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def apply(self, attributes: list[str]) -> tuple[str, str] | None:
        self.host.changed_settings.append(sorted(attributes))
        return self.host.settings_errors.pop(0) if self.host.settings_errors else None

    def rewrite_file(self, every: bool = False) -> str:
        self.host.actions.append("rewrite")
        return ""

    def rewrite_users(self) -> str:
        return self.rewrite_file()

    def read_acl_file(self) -> bytes:
        return self.host.acl_file

    def write_acl_file(self, text: bytes) -> str:
        if not self.host.acl_failure:
            self.host.acl_file = text
        return self.host.acl_failure


class FakeSnapshots(SnapshotControl):
    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def save(self) -> bool:
        self.host.actions.append("save")
        if self.host.can_save and self.host.server is not None:
            self.host.snapshot = snapshot_of(self.host.server)
        return self.host.can_save

    def start_background_save(self) -> bool:
        self.host.actions.append("bgsave")
        if self.host.saves_at_once and self.host.server is not None:
            background_save_ended(self.host.server, self.host.can_save)
        return self.host.can_save

    def stop_background_save(self) -> None:
        self.host.actions.append("stop bgsave")

    def start_replica_snapshot(self) -> bool:
        assert self.host.server is not None
        if not self.host.can_fork or self.host.replica_snapshot:
            return False
        self.host.replica_snapshot = snapshot_of(self.host.server)
        sync.snapshot_started(self.host.server)
        return True

    def open(self) -> BinaryIO:
        if self.host.snapshot is None:
            raise FileNotFoundError(2, "No such file or directory")
        return io.BytesIO(self.host.snapshot)


class FakeAof(AofControl):
    """Each rewrite starts a new file. Tests end it with aof.rewrite_ended()."""

    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def write(self, chunks: list[bytes]) -> None:
        self._fail_if_asked()
        self.host.aof_files[-1] += b"".join(chunks)

    def start_sync(self) -> None:
        self.host.actions.append("start sync")
        if self.host.has_instant_syncs:
            self.finish_sync()

    def finish_sync(self) -> None:
        assert self.host.server is not None
        if self.host.server.aof.is_syncing and self.host.aof_errors:
            aof.sync_ended(self.host.server, self.host.aof_errors.pop(0).strerror)
        elif self.host.server.aof.is_syncing:
            self.host.aof_synced = b"".join(self.host.aof_files)
            aof.sync_ended(self.host.server, "")

    def give_up(self) -> None:
        raise SystemExit(1)

    def start_rewrite(self) -> bool:
        self.host.actions.append("rewrite aof")
        assert self.host.server is not None
        if self.host.can_fork and self.host.server.aof.state != ON:
            self.host.aof_files.append(b"")
        return self.host.can_fork

    def switch_file(self) -> None:
        assert self.host.server is not None
        self.host.aof_files.append(b"")
        aof.file_switched(self.host.server, "")

    def stop_rewrite(self) -> None:
        self.host.actions.append("stop rewrite")

    def close(self) -> None:
        self.host.actions.append("close aof")

    def reload(self) -> bool:
        """Load the files without their base."""
        assert self.host.server is not None
        if self.host.server.aof.state == OFF:
            return False
        file = io.BytesIO(b"".join(self.host.aof_files))
        loader = AofLoader(self.host.server, "fake.aof", file.read)
        while loader.step(1000):
            pass
        return not loader.is_cut_off()

    def replace_files(self, snapshot: str) -> None:
        self.host.actions.append(f"replace aof by {snapshot}")
        self._fail_if_asked()
        assert self.host.server is not None
        self.host.aof_files = [b""]
        aof.started(self.host.server, 0, 0)

    def delete_history(self) -> None:
        self.host.actions.append("delete history")

    def _fail_if_asked(self) -> None:
        if self.host.aof_errors:
            raise self.host.aof_errors.pop(0)


class FakeSockets(SocketControl):
    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def enable_nagle(self, client: Client) -> None:
        pass

    def serve_other_clients(self, busy: Client) -> None:
        self.host.while_busy()

    def answer_sentinels(self) -> None:
        pass


class FakePrimaryLink(PrimaryLinkControl):
    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def primary_changed(self) -> None:
        pass

    def link_lost(self) -> None:
        assert self.host.server is not None
        link_lost(self.host.server)

    def store_divergence(self, reason: str) -> None:
        pass


class FakeClusterBus(ClusterBusControl):
    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def perform(self, effect: Effect) -> None:
        self.host.effects.append(effect)

    def serve_while_busy(self) -> None:
        self.host.while_busy()


class FakeMigrate(MigrateControl):
    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def send(self, host: str, port: int, requests: bytes, reply_count: int, timeout_ms: int) -> MigrateResult:
        self.host.sent_requests.append(requests)
        self.host.sent_to.append((host, port, timeout_ms))
        return self.host.migrate_result

    def connection_count(self) -> int:
        return 0


class FakeSlotMigration(SlotMigrationControl):
    def __init__(self, host: FakeHost) -> None:
        self.host = host

    def start(self, export: Export) -> None:
        self.host.exports.append(export)

    def stop(self, export: Export) -> None:
        self.host.exports[:] = [other for other in self.host.exports if other is not export]
