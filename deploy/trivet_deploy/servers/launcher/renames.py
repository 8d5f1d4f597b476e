"""Renames several files and folders as one step: after a crash, finish() does the remaining ones."""

import json
import os
from collections.abc import Sequence
from pathlib import Path

from trivet_wire.process.files import replace_file, sync_directory

# The remaining renames, relative to its folder. The first one may be done already.
_JOURNAL = "renames.json"


def rename_all(folder: Path, renames: Sequence[tuple[Path, Path]]) -> None:
    """Rename each (source, target) pair in order. Missing sources are left out. Raises OSError."""
    _save(folder, [[os.path.relpath(path, folder) for path in pair] for pair in renames])
    finish(folder)


def is_unfinished(folder: Path) -> bool:
    return (folder / _JOURNAL).exists()


def finish(folder: Path) -> None:
    """Do the renames that an interrupted rename_all() has left. Raises OSError."""
    if not is_unfinished(folder):
        return
    remaining = json.loads((folder / _JOURNAL).read_bytes())
    while remaining:
        source, target = (folder / name for name in remaining.pop(0))
        if source.exists():
            source.replace(target)
            sync_directory(target.parent)
        _save(folder, remaining)
    (folder / _JOURNAL).unlink()


def _save(folder: Path, renames: list[list[str]]) -> None:
    replace_file(folder / _JOURNAL, [json.dumps(renames).encode()])
