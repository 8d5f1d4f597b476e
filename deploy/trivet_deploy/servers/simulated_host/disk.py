"""The files of a simulated machine, and what a power failure leaves of them.

Of a file it leaves what was synced, and any beginning of what was appended since. A file that was overwritten has its
old or its new contents. Of the changes of a directory since its last sync it leaves any number, in their order.
"""

import copy
import errno
import io
import os
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any, BinaryIO, Final, cast

from trivet_deploy.servers.simulated_host.errors import os_error
from trivet_wire.host.disk import Disk, Space, temporary_path

HOME: Final = Path("/data")


class _Contents:
    def __init__(self, data: bytes = b"") -> None:
        self.data = bytearray(data)
        self._synced_bytes = len(data)
        # What was synced, if it is no longer the beginning of `data`.
        self._overwritten: bytes | None = None
        # The offsets of the bytes that only the cache has, and that no later sync will write.
        self._holes: set[int] = set()

    def change(self, offset: int, end: int) -> None:
        if self._holes:
            self._holes = {each for each in self._holes if not offset <= each < end}
        if offset < self._synced_bytes and self._overwritten is None:
            self._overwritten = bytes(self.data[: self._synced_bytes])

    def sync(self) -> None:
        self._synced_bytes, self._overwritten = len(self.data), None

    def forget_unsynced(self) -> None:
        self._holes.update(range(self._synced_bytes, len(self.data)))

    def lose_unsynced(self, random: Random | None) -> None:
        for offset in self._holes:
            self.data[offset] = 0
        self._holes.clear()
        if self._overwritten is None:
            kept = self._synced_bytes
            del self.data[kept if random is None else random.randint(kept, len(self.data)) :]
        elif random is None or random.getrandbits(1):
            self.data[:] = self._overwritten
        self.sync()


class _Directory:
    def __init__(self) -> None:
        self.entries: dict[str, _Contents | _Directory] = {}
        # The entries before each change since the last sync.
        self._earlier: list[dict[str, _Contents | _Directory]] = []

    def change(self, removed: str = "", added: "dict[str, _Contents | _Directory] | None" = None) -> None:
        self._earlier.append(self.entries)
        self.entries = {name: entry for name, entry in self.entries.items() if name != removed} | (added or {})

    def sync(self) -> None:
        self._earlier.clear()

    def lose_unsynced(self, random: Random | None) -> None:
        states = [*self._earlier, self.entries]
        self.entries = states[0] if random is None else random.choice(states)
        self.sync()
        for entry in self.entries.values():
            entry.lose_unsynced(random)


class Storage:
    """The disk of a machine, as a test or a fault sees it. Paths are relative to the directory of its processes.

    While `write_error` or `sync_error` is an errno, such as ENOSPC or EIO, these calls fail. A sync takes `sync_ms`.
    `directory_error` is only for the syncs of directories. With `capacity_bytes`, a write that does not fit fails.
    With `forgets_after_error`, a failed sync leaves its bytes only in the cache, as on Linux, until they are rewritten.
    """

    def __init__(self) -> None:
        self.write_error = 0
        self.sync_error = 0
        self.directory_error = 0
        self.forgets_after_error = False
        self.sync_ms = 0.0
        self.capacity_bytes: int | None = None
        # The paths that each running process has claimed.
        self.claims: dict[Disk, set[Path]] = {}
        self._home = _Directory()

    def find(self, path: Path) -> _Contents | _Directory | None:
        """Return what is at an absolute path."""
        return self.find_parts(path.parts)

    def find_parts(self, parts: tuple[str, ...]) -> _Contents | _Directory | None:
        # The first part is the root. On Windows, it can name any drive.
        found: _Contents | _Directory | None = self._home if parts[1:2] == (HOME.name,) else None
        for name in parts[2:]:
            found = found.entries.get(name) if isinstance(found, _Directory) else None
        return found

    def files(self) -> dict[str, bytes]:
        """Return a copy of all files, by path."""
        found, directories = {}, [("", self._home)]
        for prefix, directory in directories:
            for name, entry in directory.entries.items():
                if isinstance(entry, _Directory):
                    directories.append((f"{prefix}{name}/", entry))
                else:
                    found[prefix + name] = bytes(entry.data)
        return found

    def space(self) -> Space | None:
        if self.capacity_bytes is None:
            return None
        return Space(max(0, self.capacity_bytes - sum(map(len, self.files().values()))), self.capacity_bytes)

    def put(self, path: str, data: bytes) -> None:
        """Store a file durably, and create its directories."""
        *folders, name = path.split("/")
        directory = self._home
        for folder in folders:
            directory = cast(_Directory, directory.entries.setdefault(folder, _Directory()))
        directory.entries[name] = _Contents(data)

    def remove(self, name: str) -> None:
        """Delete a file or a whole directory at the top durably, if it is there."""
        self._home.entries.pop(name, None)
        self._home.sync()

    def wipe(self) -> None:
        self._home = _Directory()

    def snapshot(self) -> Callable[[], None]:
        """Take a snapshot of the volume, which has only what is synced. The result rolls the whole disk back to it."""
        saved = copy.deepcopy(self._home)
        saved.lose_unsynced(None)

        def roll_back() -> None:
            self._home = copy.deepcopy(saved)

        return roll_back

    def sync_all(self) -> None:
        """Do what the kernel does after some time."""
        entries: list[_Contents | _Directory] = [self._home]
        for entry in entries:
            entry.sync()
            entries += entry.entries.values() if isinstance(entry, _Directory) else ()

    def lose_unsynced(self, random: Random | None) -> None:
        """Lose a random part of what is not synced, or all of it without `random`."""
        self._home.lose_unsynced(random)


class _File(io.RawIOBase):
    def __init__(self, disk: "SimulatedDisk", contents: _Contents, appends: bool) -> None:
        self.contents = contents
        self.appends = appends
        self._disk = disk
        self._offset = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self.contents.data[self._offset : self._offset + len(buffer)]
        buffer[: len(data)] = data
        self._offset += len(data)
        return len(data)

    def write(self, data: Any) -> int:
        self._disk.spend(0)
        stored = self.contents.data
        offset = len(stored) if self.appends else self._offset
        number = self._disk.storage.write_error
        if (space := self._disk.storage.space()) is not None and offset + len(data) - len(stored) > space.free_bytes:
            number = errno.ENOSPC
        if number == errno.ENOSPC:
            # The last block may have room for a part.
            data = data[: -offset % 64 if offset + len(data) > len(stored) else len(data)]
        if number and (number != errno.ENOSPC or not data):
            raise os_error(number)
        self.contents.change(offset, offset + len(data))
        stored[offset : offset + len(data)] = data
        self._offset = offset + len(data)
        return len(data)

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._offset = offset + (0, self._offset, len(self.contents.data))[whence]
        return self._offset

    def truncate(self, size: int | None = None) -> int:
        self._disk.spend(0)
        size = self._offset if size is None else size
        self.contents.change(size, len(self.contents.data))
        del self.contents.data[size:]
        return size


class SimulatedDisk(Disk):
    """The disk as one process sees it. `spend` blocks it for some milliseconds, and raises if it has ended."""

    def __init__(self, storage: Storage, pid: int, spend: Callable[[float], None]) -> None:
        self.storage = storage
        self.spend = spend
        self._pid = pid
        self._directory = HOME

    def _find(self, path: Path) -> _Contents | _Directory | None:
        return self.storage.find_parts(path.parts if path.root else self._directory.parts + path.parts)

    def _contents(self, file: Path | BinaryIO) -> _Contents:
        found = self._find(file) if isinstance(file, Path) else cast(_File, file).contents
        if not isinstance(found, _Contents):
            raise os_error(errno.ENOENT if found is None else errno.EISDIR, file)
        return found

    def _folder(self, path: Path) -> _Directory:
        self.spend(0)
        found = self._find(path)
        if not isinstance(found, _Directory):
            raise os_error(errno.ENOENT, path)
        return found

    def _add(self, path: Path, entry: _Contents | _Directory) -> None:
        if self.storage.write_error:
            raise os_error(self.storage.write_error, path)
        self._folder(path.parent).change(added={path.name: entry})

    def _sync(self, entry: _Contents | _Directory) -> None:
        self.spend(self.storage.sync_ms)
        if self.storage.sync_error:
            if self.storage.forgets_after_error and isinstance(entry, _Contents):
                entry.forget_unsynced()
            raise os_error(self.storage.sync_error)
        entry.sync()

    def enter(self, name: str) -> None:
        self._folder(Path(name))
        self._directory = self.absolute(name)

    def absolute(self, name: str | Path) -> Path:
        return self._directory / name

    def claim_shared(self, path: Path) -> bool:
        self.spend(0)
        self.storage.claims.setdefault(self, set()).add(path)
        return any(path in paths for disk, paths in self.storage.claims.items() if disk is not self)

    def open(self, path: Path, mode: str) -> BinaryIO:
        if "r" not in mode and self._find(path) is None:
            self._add(path, _Contents())
        file = _File(self, self._contents(path), "a" in mode)
        if "w" in mode:
            file.truncate(0)
        return cast(BinaryIO, file)

    def open_nameless(self, *, in_memory: bool = False) -> BinaryIO:
        return cast(BinaryIO, _File(self, _Contents(), False))

    def duplicate(self, file: BinaryIO) -> BinaryIO:
        return cast(BinaryIO, _File(self, self._contents(file), cast(_File, file).appends))

    def sync(self, file: BinaryIO, *, only_data: bool = False) -> None:
        self._sync(self._contents(file))

    def sync_directory(self, path: Path) -> None:
        if self.storage.directory_error:
            raise os_error(self.storage.directory_error)
        self._sync(self._folder(path))

    def rename(self, old: Path, new: Path) -> None:
        contents, source, target = self._contents(old), self._folder(old.parent), self._folder(new.parent)
        target.change(old.name if source is target else "", {new.name: contents})
        if source is not target:
            source.change(old.name)

    def delete(self, path: Path) -> None:
        self._contents(path)
        self._folder(path.parent).change(path.name)

    def make_directory(self, path: Path) -> None:
        if not self.is_directory(path):
            self._add(path, _Directory())

    def names(self, directory: Path) -> list[str]:
        return sorted(self._folder(directory).entries)

    def is_file(self, path: Path) -> bool:
        return isinstance(self._find(path), _Contents)

    def is_directory(self, path: Path) -> bool:
        return isinstance(self._find(path), _Directory)

    def size(self, file: Path | BinaryIO) -> int:
        return len(self._contents(file).data)

    def space(self, directory: Path) -> Space | None:
        return self.storage.space()

    def is_same(self, file: Path | BinaryIO, path: Path) -> bool:
        return self._contents(file) is self._find(path)

    def temporary_path(self, path: Path) -> Path:
        return temporary_path(path, self._pid)
