"""The state file of synchronous replication, beside the directory of the append-only file.

Files that are copied back in place leave the directory the same, and an old state file agrees with its old data. So
each process leaves an empty file in the directory, the stamp, and the state file has its number and its ctime. No
program can copy a ctime. The number grows, because programs such as rsync skip a file that is already there.
"""

import re
from pathlib import Path

from trivet_node.config.settings import Config
from trivet_node.server.drivers import InSyncControl
from trivet_wire.host.host import Host


class InSyncFile(InSyncControl):
    def __init__(self, host: Host, config: Config) -> None:
        self._disk = host.disk
        self._directory = host.disk.absolute(config.appenddirname)
        self._path = host.disk.absolute(state_file_name(config))
        self._boot_id = host.boot_id()
        self._files_id = ""
        self._stamp_name = config.appendfilename + ".stamp-"
        # The stamp that this process has made.
        self._stamp = ""
        self._previous_stamp: Path | None = None

    def load(self) -> str:
        try:
            return self._disk.read(self._path).decode(errors="replace")
        except FileNotFoundError:
            return ""

    def store(self, text: str) -> None:
        self._disk.replace_file(self._path, [text.encode()])
        if self._previous_stamp is not None:
            self._disk.delete_if_possible(self._previous_stamp)
            self._previous_stamp = None

    def boot_id(self) -> str:
        return self._boot_id

    def files_id(self) -> str:
        if not self._files_id and self._disk.is_directory(self._directory):
            self._files_id = self._disk.directory_id(self._directory)
        return self._files_id

    def stamp(self, previous: str, *, is_final: bool) -> str:
        if not self._disk.is_directory(self._directory):
            return ""
        if is_final or not self._stamp:
            # The previous stamp stays until store(), because the node can crash before that.
            kept = _number_of(previous)
            for number in self._stamp_times().keys() - {kept}:
                self._disk.delete(self._directory / f"{self._stamp_name}{number}")
            path = self._directory / f"{self._stamp_name}{kept + 1}"
            self._disk.open(path, "wb").close()
            self._disk.sync_directory(self._directory)
            self._stamp = f"{kept + 1}:{self._disk.changed_ns(path)}"
            self._previous_stamp = self._directory / f"{self._stamp_name}{kept}"
        return self._stamp

    def has_stamp(self, stamp: str) -> bool:
        own, times = _number_of(stamp), self._stamp_times()
        # A copy that deletes nothing leaves this stamp alone, but brings earlier ones back.
        latest_ns = max((changed_ns for number, changed_ns in times.items() if number <= own), default=0)
        return stamp == f"{own}:{latest_ns}"

    def _stamp_times(self) -> dict[int, int]:
        """Return the ctime of each stamp by its number."""
        names = self._disk.names(self._directory) if self._disk.is_directory(self._directory) else []
        matches = (re.fullmatch(re.escape(self._stamp_name) + "([1-9][0-9]*)", name) for name in names)
        return {int(found[1]): self._disk.changed_ns(self._directory / found[0]) for found in matches if found}


def _number_of(stamp: str) -> int:
    text = stamp.partition(":")[0]
    return int(text) if text.isdecimal() else 0


def state_file_name(config: Config) -> str:
    """Nodes that share a directory differ in one of the two names."""
    return f"{config.appenddirname}-{config.appendfilename}.in-sync"
