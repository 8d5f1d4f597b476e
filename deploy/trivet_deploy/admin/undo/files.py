"""Opens the append-only files of nodes that may be running.

A running node appends to its last file, and deletes old ones. So all files are opened at once, and each is read only up
to the size that it had then. An open file stays readable after its deletion.
"""

import glob
import os
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, Protocol

import attrs

from trivet_node.persistence.aof_history import (
    ALIVE_EVERY_MS,
    Alive,
    alive_name,
    decode_alive,
    decode_generation,
    generation_names,
)
from trivet_node.persistence.aof_manifest import INCREMENT, Manifest, ManifestError, decode_manifest
from trivet_wire.host.disk import TEMPORARY_PREFIX
from trivet_wire.process.portable import raise_open_files_limit
from trivet_wire.units import MS_PER_S

_MANIFESTS: Final = "*.manifest"
# How far below a given directory the files can be.
_DEPTH_MAX: Final = 3
# Each generation of each node has at least two files, and a shell often allows only 256 or 1,024.
_OPEN_FILES: Final = 65_536
_ATTEMPTS: Final = 10
_WAIT_MS: Final = 3 * ALIVE_EVERY_MS
_POLL_S: Final = 0.05


class HistoryError(Exception):
    """The files do not tell the data of a moment. The message is for users."""


class Progress(Protocol):
    def begin(self, step: str, total_bytes: int | None) -> None:
        """Start a step. None: its size is not known."""

    def advance(self, size_bytes: int) -> None:
        """Add to the progress of the current step."""

    def notify(self, text: str) -> None:
        """Show a sentence that stays visible."""


def format_time(at_ms: int) -> str:
    try:
        moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=at_ms)
    except OverflowError:
        return f"the Unix time {at_ms // MS_PER_S}"
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


@attrs.frozen(eq=False)
class OpenFile:
    """`increment` is the number of a file for commands, and None for a base. It continues the `earlier` files."""

    path: Path
    descriptor: int
    size_bytes: int
    increment: int | None
    earlier: tuple["OpenFile", ...]

    def reader(self, start: int, end: int, progress: Progress | None = None) -> Callable[[int], bytes]:
        """Return a read() for the bytes between two offsets. It raises HistoryError and OSError."""

        def read(count: int) -> bytes:
            nonlocal start
            wanted = min(count, end - start)
            data = os.pread(self.descriptor, wanted, start)
            if wanted and not data:
                raise HistoryError(f"{self.path} was cut off while it was read; try again")
            start += len(data)
            if progress is not None:
                progress.advance(len(data))
            return data

        return read


@attrs.frozen
class NodeFiles:
    """`increments` has the files for commands of all generations, oldest first."""

    directory: Path
    increments: list[OpenFile]
    alive: Alive | None


def is_unfinished_manifest(path: Path) -> bool:
    """Nodes and Redis write a new manifest as `temp-*`, and then rename it. A crash can leave that file behind.

    `appendfilename` may also begin with `temp-`, but then files of commands have the manifest's name.
    """
    return path.name.startswith(TEMPORARY_PREFIX) and not any(path.parent.glob(f"{glob.escape(path.stem)}.*.incr.aof"))


def find_manifests(paths: Sequence[Path]) -> list[Path]:
    """Return the manifest of each node in or below these directories. Raises HistoryError."""
    manifests: list[Path] = []
    for path in paths:
        if not path.is_dir() or not os.access(path, os.R_OK | os.X_OK):
            raise HistoryError(f"{path} is not a directory that this user may read")
        found = [each for depth in range(_DEPTH_MAX + 1) for each in sorted(path.glob("*/" * depth + _MANIFESTS))]
        found = [each for each in found if not is_unfinished_manifest(each)]
        # A repair leaves a copy of the damaged files, which is no further node.
        found = [each for each in found if each.parent == path or ".damaged-" not in each.parent.name]
        if not found:
            raise HistoryError(
                f"{path} has no append-only file in it or up to {_DEPTH_MAX} levels below; "
                "give the nodes' directories. A history needs appendonly and aof-history-seconds"
            )
        manifests += [each.resolve() for each in found]
    return list(dict.fromkeys(manifests))


def wait_until_marked(manifests: list[Path], at_ms: int) -> None:
    """Wait until running nodes have confirmed a time of the last seconds. An idle node does so once a second."""
    for manifest in manifests:
        while abs(time.time() * MS_PER_S - at_ms) < _WAIT_MS:
            alive = _read_alive(manifest)
            if alive is not None and not at_ms - _WAIT_MS < alive.at_ms <= at_ms:
                break
            time.sleep(_POLL_S)


def open_node(manifest: Path, stack: ExitStack) -> NodeFiles:
    """Open all generations of a node until `stack` closes. Raises HistoryError and OSError."""
    raise_open_files_limit(_OPEN_FILES)
    missing = ""
    for _ in range(_ATTEMPTS):
        # This comes first, so that the files have all that it promises.
        alive = _read_alive(manifest)
        try:
            listed = decode_manifest(manifest.stem, manifest.read_bytes())
            current = _open_generation(manifest.parent, listed, stack)
        except FileNotFoundError as error:
            # A rewrite may just have ended.
            missing = error.filename
            continue
        except ManifestError as error:
            raise HistoryError(f"{manifest} is damaged: {error}") from None
        files = _open_earlier(manifest.parent, listed, stack) + current
        return NodeFiles(manifest.parent, [file for file in files if file.increment is not None], alive)
    raise HistoryError(f"{missing} is missing")


def _read_alive(manifest: Path) -> Alive | None:
    with suppress(FileNotFoundError):
        # The node overwrites the line in place, so one read can be torn.
        path = manifest.with_name(alive_name(manifest.stem))
        return decode_alive(path.read_bytes()) or decode_alive(path.read_bytes())
    return None


def _open_earlier(directory: Path, current: Manifest, stack: ExitStack) -> list[OpenFile]:
    """Leave out incomplete generations, such as one that the node is deleting. Their times are then not covered."""
    files: list[OpenFile] = []
    for name in generation_names(current.name, [path.name for path in directory.iterdir()]):
        with suppress(FileNotFoundError, ManifestError):
            generation = decode_generation(current.name, (directory / name).read_bytes())
            if generation.manifest.base_number() < current.base_number():
                opened = _open_generation(directory, generation.manifest, stack)
                if [file.size_bytes for file in opened] == generation.sizes:
                    files += opened
    return files


def _open_generation(directory: Path, manifest: Manifest, stack: ExitStack) -> list[OpenFile]:
    files: list[OpenFile] = []
    for listed in manifest.files():
        path = directory / listed.name
        descriptor = stack.enter_context(path.open("rb", buffering=0)).fileno()
        increment = listed.number if listed.kind == INCREMENT else None
        files.append(OpenFile(path, descriptor, os.fstat(descriptor).st_size, increment, tuple(files)))
    return files
