"""The node of a store with a directory.

While the store is open, each write goes to the append-only file before its reply. At the end, the node writes the
snapshot, and then the append-only file is removed. A node reads a snapshot with and without `appendonly`, so afterwards
every node opens the directory, and no old append-only file hides what that node saves.

A store that only reads writes no data: until the first write, the base of the append-only file is a second name of the
snapshot. Then it becomes a copy, because other programs overwrite snapshots in place.
"""

import contextlib
import os
import re
import shutil
import tempfile
from pathlib import Path
from typing import Final

from trivet_deploy.errors import LocalServerError
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.backends.backend import ServerSpec
from trivet_deploy.testing.in_process.embedded.messages import Unsaved, Whereabouts
from trivet_deploy.testing.in_process.embedded.process.directory import DirectoryDisk
from trivet_deploy.testing.in_process.embedded.process.runner import ThreadBackend
from trivet_deploy.testing.in_process.host import GroupHost, GroupProcess
from trivet_deploy.testing.in_process.machines import GroupMachine, GroupNode
from trivet_deploy.testing.in_process.runner import RUNNING
from trivet_node.config.settings import Config
from trivet_node.persistence.aof import ON
from trivet_node.persistence.aof_manifest import Manifest
from trivet_node.persistence.rdb_format import MAGIC, MAGIC_VALKEY
from trivet_node.server.shutdown_state import FINISHED, NO_SAVE, NOT_REQUESTED, SAVE
from trivet_node.shell.node import Node
from trivet_wire.process.files import sync_directory

# For so long the end waits for a script that has written, and so cannot be killed.
_SCRIPT_WAIT_S: Final = 15.0
_PART: Final = r"\.(\d+\.(base\.rdb|base\.aof|incr\.aof)|snapshot)"
_COPY_BYTES: Final = 1024 * 1024


class _Node(GroupNode):
    """Its configuration is on the disk in memory, because that may contain a password."""

    disk: DirectoryDisk
    store_config: Config | None = None
    # The base of the append-only file while it is a second name of the snapshot, and nothing has been written.
    shared_base: Path | None = None
    has_loaded = False
    # Whether the snapshot has all data of the last shutdown that has been asked for, if that has finished.
    is_saved = False
    _has_asked = False
    _first_bytes = 0

    def configure(self, host: GroupHost) -> Config:
        self.store_config = config = super().configure(host)
        config.dir, config.config_file, host.disk = str(self.disk.path), "", self.disk
        if self.disk.claim_shared(Path(config.dbfilename)):
            raise LocalServerError(f"a node saves its data in {self.disk.path}; end that node first")
        with self.disk.entered():
            self.shared_base = self.disk.shared_base = _share_snapshot(self.disk, config)
        return config

    def logged(self, level: str, message: str) -> None:
        """If the snapshot is damaged, the user must read its name, and not the second one."""
        if self.shared_base is not None and self.store_config is not None and not self.has_loaded:
            base = self.shared_base
            for name in (self.disk.path / base, base.name):
                message = message.replace(str(name), self.store_config.dbfilename)
        super().logged(level, message)

    def rested(self) -> None:
        super().rested()
        if not self.has_loaded and self.is_ready and self.server.aof.state == ON:
            self.has_loaded, self._first_bytes = True, self._appended_bytes()
        if self.shared_base is not None and self.has_loaded and self.is_ready and self._has_written():
            base, self.shared_base = self.shared_base, None
            try:
                with self.disk.open(base, "rb") as file:
                    self.disk.replace_file(base, iter(lambda: file.read(_COPY_BYTES), b""))
            except OSError as error:
                # The next start tries again.
                self.logged("warning", f"Can't separate {base.name} from the snapshot: {error.strerror}")

    def _appended_bytes(self) -> int:
        return self.server.aof.size_bytes + self.server.aof.buffer.size_bytes

    def _has_written(self) -> bool:
        """The first writes can come in the turn in which loading ends, and expiry counts as no change."""
        server = self.server
        return server.snapshots.changes(int(server.keyspace.dirty)) > 0 or self._appended_bytes() != self._first_bytes

    def exited(self, status: int) -> None:
        """The disk belongs to one process, so there is no DEBUG RESTART."""
        GroupMachine.exited(self, status)

    def kill(self) -> None:
        if self.is_up:
            self.disk.close_files()
        super().kill()

    def shut_down_saving(self) -> None:
        """Do what SHUTDOWN SAVE does, unless the snapshot has all data. A script that has not written is killed."""

        async def shut_down(node: Node) -> None:
            self.is_saved = True
            node.shut_down(frozenset([NO_SAVE if self._is_unchanged() else SAVE]))
            self._has_asked = True

        node, self._has_asked = self._node, False
        if self.host is not None and node is not None and isinstance(node.process, GroupProcess):
            node.process.is_ending = True
            self.host.start_task(shut_down(node))

    def _is_unchanged(self) -> bool:
        if self.shared_base is None or self._has_written():
            return False
        try:
            return self.disk.is_same(Path(self.server.config.dbfilename), self.shared_base)
        except OSError:
            return False

    def is_shutting_down(self) -> bool:
        """Return whether shut_down_saving() has neither ended the process nor failed yet."""
        return self.is_up and (not self._has_asked or self.server.shutdown.state != NOT_REQUESTED)

    def go_on(self) -> None:
        """The shutdown has failed, so scripts may take their time again."""
        self.is_saved = False
        if self._node is not None and isinstance(self._node.process, GroupProcess):
            self._node.process.is_ending = False


class StoreBackend(ThreadBackend):
    # A store holds real data, so it has the defaults of a node.
    default_settings = ""

    def __init__(self, path: Path, umask: int) -> None:
        super().__init__()
        self._disk = DirectoryDisk(path, umask)
        self._node: _Node | None = None

    def new_machine(self, spec: ServerSpec) -> GroupMachine:
        self._node = node = _Node(self.runner.world, spec.name, LOOPBACK, {})
        node.set_up(spec)
        node.disk = self._disk
        return node

    def close(self) -> None:
        """End the node as a crash would. After a start that has failed, the directory is as it was."""
        node, self._node = self._node, None
        try:
            super().close()
        finally:
            with RUNNING, contextlib.closing(self._disk), contextlib.suppress(OSError), self._disk.entered():
                if node is not None and node.store_config and node.shared_base is not None and not node.has_loaded:
                    _remove_append_only_file(node.store_config)

    def whereabouts(self, path: Path) -> Whereabouts:
        config = self._node.store_config if self._node else None
        with RUNNING, self._disk.entered():
            has_files = config is not None and (_append_only_files(config) or os.path.isfile(config.dbfilename))
            is_here = path.is_dir() and path.samefile(".")
        if has_files:
            return Whereabouts.HERE if is_here else Whereabouts.ELSEWHERE
        return Whereabouts.DELETED_HERE if is_here or path.resolve() == self._disk.path else Whereabouts.ELSEWHERE

    def save(self) -> tuple[Unsaved, str] | None:
        """End the node, and leave only the snapshot. If that fails, return why, also as a text.

        The node then goes on if it can: on a full disk, its memory may be the only place of the last writes.
        """
        node, path = self._node, self._disk.path
        if node is None or not self.runner.peek(lambda: node.is_ready):
            return None
        if self.runner.peek(self._disk.is_deleted):
            return Unsaved.DIRECTORY_DELETED, f"cannot write the snapshot, because {path} has been deleted"
        server = node.server
        self.runner.call(node.shut_down_saving)
        deadline_s = self.monotonic_s() + _SCRIPT_WAIT_S
        while self.runner.peek(node.is_shutting_down):
            if server.scripts.is_running() and self.monotonic_s() > deadline_s:
                text = f"cannot write the snapshot in {path}, because a script that has written does not end"
                return Unsaved.FAILED, f"{text}. The next embedded() reads the append-only file"
            self.sleep(self.poll_interval_s)
        if server.shutdown.state == FINISHED and node.is_saved:
            with RUNNING, self._disk.entered():
                _remove_append_only_file(server.config)
            return None
        self.runner.call(node.go_on)
        lines = node.log_from(0).decode(errors="replace").splitlines()[-5:]
        risk = "may lack the last writes" if server.aof.data_at_risk() else "has all writes"
        text = f"cannot write the snapshot in {path}. The append-only file {risk}. The end of the log:\n"
        return Unsaved.REFUSED if node.is_up else Unsaved.FAILED, text + "\n".join(lines)


# The following functions work in the current directory.


def _append_only_files(config: Config) -> list[Path]:
    """Return the manifest, the parts and the note. Other files, such as a cut-off end that was kept, are left out."""
    folder, name = Path(config.appenddirname), config.appendfilename
    manifest = folder / f"{name}.manifest"
    if not manifest.is_file():
        return []
    return [manifest, *(each for each in folder.iterdir() if re.fullmatch(re.escape(name) + _PART, each.name))]


def _share_snapshot(disk: DirectoryDisk, config: Config) -> Path | None:
    """Begin an append-only file whose base is the snapshot, and return the base. None: the node finds its own way."""
    snapshot, folder, name = Path(config.dbfilename), Path(config.appenddirname), config.appendfilename
    manifest = Manifest(name)
    base = folder / manifest.next_base_name("rdb")
    manifest.replace_base(base.name, kept_increments=0)
    try:
        has_others = Path(name).exists() or (
            folder.exists() and any(each.startswith(name) for each in os.listdir(folder))
        )
        if has_others or folder.is_symlink() or snapshot.is_symlink() or not snapshot.is_file():
            return None
        with snapshot.open("rb") as file:
            # The node would read any other beginning as commands.
            if not file.read(len(MAGIC_VALKEY)).startswith((MAGIC, MAGIC_VALKEY)):
                return None
            # It may have been copied here a moment ago.
            os.fsync(file.fileno())
        folder.mkdir(exist_ok=True)
        base.hardlink_to(snapshot)
    except OSError:
        return None
    sync_directory(folder)
    sync_directory(Path())
    disk.replace_file(folder / f"{name}.manifest", [manifest.encode()])
    return base


def _remove_append_only_file(config: Config) -> None:
    """Move the whole folder away in one step, so that a crash leaves no part of it. Then put other files back."""
    folder, own = Path(config.appenddirname), {file.name for file in _append_only_files(config)}
    if not own or folder.is_symlink():
        return
    trash = Path(tempfile.mkdtemp(prefix="temp-", dir="."))
    folder.replace(trash)
    sync_directory(Path())
    for other in [each for each in trash.iterdir() if each.name not in own]:
        folder.mkdir(exist_ok=True)
        other.replace(folder / other.name)
    shutil.rmtree(trash)
