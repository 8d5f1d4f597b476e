"""Keeps and deletes the earlier generations of the append-only file: see persistence/aof_history.py.

The history must never cost the node its service. So no method raises an error of the disk, and generations are deleted
before their time if the disk runs short.
"""

import contextlib
import zlib
from collections.abc import Callable, Generator
from functools import partial
from pathlib import Path
from typing import BinaryIO

from trivet_node.persistence import aof_marks
from trivet_node.persistence.aof import ALWAYS
from trivet_node.persistence.aof_history import (
    Alive,
    Generation,
    LoadedTimes,
    alive_name,
    decode_alive,
    decode_generation,
    encode_alive,
    encode_generation,
    generation_name,
    generation_names,
    lacking_bytes,
)
from trivet_node.persistence.aof_manifest import Manifest, ManifestError
from trivet_node.server.persistence import aof, aof_history
from trivet_node.server.state import Server
from trivet_wire.host.host import Host
from trivet_wire.units import MS_PER_S


class HistoryFiles:
    """The files of the history in `directory`. `name` is the setting appendfilename."""

    def __init__(self, host: Host, server: Server, directory: Path, name: str) -> None:
        self._disk = host.disk
        self._server = server
        self._history = server.aof.history
        self._directory = directory
        self._name = name
        self._alive_path = directory / alive_name(name)
        self._boot = zlib.crc32(host.boot_id().encode())

    def resume(self, loaded: LoadedTimes) -> None:
        """Record that the node has started, and what the files may lack since their last time."""
        server = self._server
        self._history.is_starting = False
        if server.config.aof_history_seconds == 0:
            if self._history.generations and not server.config.has_history_setting:
                server.log.warning(
                    f"{self._directory} has a history, but aof-history-seconds is not set, so new writes are not added "
                    "to it. Set it to continue the history, or set it to 0 to delete the earlier files."
                )
            if loaded.is_timed:
                # After a crash, the next commands would seem to have the last time in the file.
                server.aof.append(aof_marks.encode_end(aof_marks.End(aof_marks.SETTING)))
            return
        alive = None
        with contextlib.suppress(OSError):
            alive = decode_alive(self._disk.read(self._alive_path))
        gap = loaded.find_gap(alive, self._boot, server.config.appendfsync == ALWAYS)
        alive_ms = max(loaded.last_ms, alive.at_ms if alive is not None and loaded.is_timed and gap is None else 0)
        self._history.from_ms = loaded.first_ms
        aof_history.begin(server, aof_marks.START if loaded.last_ms else aof_marks.SETTING, alive_ms)
        if gap is not None:
            server.aof.append(aof_marks.encode_gap(gap))
        aof.flush(server)

    def write_alive(self, increment: int, size_bytes: int) -> None:
        """Overwrite the file in place: after a truncation or a rename, ext4 would write it to disk each time."""
        alive = Alive(int(self._server.keyspace.now_ms), increment, size_bytes, self._boot)
        with contextlib.suppress(OSError), self._open_alive() as file:
            self._disk.write_all(file, [encode_alive(alive)])

    def _open_alive(self) -> BinaryIO:
        try:
            return self._disk.open(self._alive_path, "r+b")
        except FileNotFoundError:
            return self._disk.open(self._alive_path, "wb")

    def keeping(self, replaced: Manifest) -> Generator[Callable[[], object], None, bool]:
        """Write the list of a generation that a new base is about to replace. Return whether its files must stay.

        This is a part of the work of a DiskWorker.
        """
        server, path = self._server, self._list_of(replaced)
        if self._history.from_ms == 0 or not replaced.files():
            return False
        try:
            sizes = [self._disk.size(each) for each in self._paths_of(replaced)]
            generation = Generation(replaced, sizes, self._history.from_ms, int(server.keyspace.now_ms))
            yield partial(self._disk.replace_file, path, [encode_generation(generation)])
        except OSError as error:
            server.log.warning(f"Can't write {path.name}: {error.strerror}. The history lacks this generation.")
            self._history.early_deletions += 1
            return False
        return True

    def find(self, current: Manifest) -> None:
        """Read the lists that are new, and keep `current` from using the names in any list for new files."""
        known = {self._list_of(each.manifest).name: each for each in self._history.generations}
        with contextlib.suppress(OSError):
            names = generation_names(self._name, self._disk.names(self._directory))
            found = [known.get(name) or self._read(name, current) for name in names]
            self._history.generations = [each for each in found if each is not None]
        for generation in self._history.generations:
            current.avoid_names_of(generation.manifest)

    def limit(self) -> None:
        """Delete the oldest generations as far as their age, their size and the free space of the disk demand."""
        server, history = self._server, self._history
        config = server.config
        age_ms = config.aof_history_seconds * MS_PER_S
        has_limits = age_ms != 0 or config.has_history_setting
        while has_limits and history.is_oldest_expired(age_ms, int(server.keyspace.now_ms)):
            self._delete_oldest("")
        while has_limits and history.size_bytes() > config.aof_history_max_size:
            # One generation can be nearly the whole history. After a FLUSHALL the next ones are small and come fast,
            # so keeping only the newest would make the mistake final.
            if 2 * (history.size_bytes() - sum(history.generations[0].sizes)) < config.aof_history_max_size:
                break
            self._delete_oldest("the history exceeds aof-history-max-size")
        lacking = 0
        with contextlib.suppress(OSError):
            if history.generations and (space := self._disk.space(self._directory)) is not None:
                lacking = lacking_bytes(space.free_bytes, space.total_bytes, server.aof.size_bytes)
        while lacking > 0 and history.generations:
            lacking -= sum(history.generations[0].sizes)
            self._delete_oldest("the disk is nearly full")

    def make_room(self) -> bool:
        """Free the space of the oldest generation now, because the disk is full. Return False if there is none."""
        if not self._history.generations:
            return False
        self._delete_oldest("the disk is full", waits=True)
        return True

    def _read(self, name: str, current: Manifest) -> Generation | None:
        """Return the generation of a list. If it is not whole, delete what is left of it and return None."""
        path = self._directory / name
        try:
            generation = decode_generation(self._name, self._disk.read(path))
        except (ManifestError, OSError) as error:
            self._server.log.warning(f"Can't read {path}: {error}. Delete it and the files that it names.")
            return None
        paths, in_use = self._paths_of(generation.manifest), self._paths_of(current)
        if set(paths[:1]) <= set(in_use):
            # A crash came before the new manifest, or an operator has gone back to this generation.
            self._disk.delete_if_possible(path)
            return None
        if any(each in in_use or not self._disk.is_file(each) for each in paths):
            # A crash has interrupted its deletion, or a server that knows no history has used one of its names again.
            self._disk.delete_in_background(*[each for each in paths if each not in in_use], path)
            return None
        return generation

    def _delete_oldest(self, early_reason: str, *, waits: bool = False) -> None:
        generation = self._history.generations.pop(0)
        paths = [*self._paths_of(generation.manifest), self._list_of(generation.manifest)]
        event = f"Removing generation {generation.manifest.base_number()} of the append-only file"
        if early_reason:
            self._history.early_deletions += 1
            self._server.log.warning(f"{event} ({sum(generation.sizes)} bytes) early, because {early_reason}")
        else:
            self._server.log.notice(event)
        with self._disk.freed_in_background(*([] if waits else paths)):
            try:
                for path in paths:
                    with contextlib.suppress(FileNotFoundError):
                        self._disk.delete(path)
            except OSError as error:
                self._server.log.warning(f"Can't delete {path}: {error.strerror}. The next rewrite tries again.")

    def _paths_of(self, manifest: Manifest) -> list[Path]:
        return [self._directory / file.name for file in manifest.files()]

    def _list_of(self, manifest: Manifest) -> Path:
        return self._directory / generation_name(self._name, manifest.base_number())
