"""The manifest of a backup. It is written last, so a directory without one is not a complete backup."""

import hashlib
import json
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from trivet_deploy.admin.backup.contents import EVERYTHING, Choice, Contents, verify
from trivet_deploy.admin.backup.layout import has_each_slot_once
from trivet_deploy.admin.backup.reporting import BackupError, Reporter
from trivet_deploy.admin.backup.users import Users, users_in
from trivet_node.cluster.slots import format_slots, parse_slots
from trivet_wire.process.files import replace_file

MANIFEST: Final = "manifest.json"
# Earlier releases ignore the field `users`, so it needs no new format.
_FORMAT: Final = 1
_USERS_FILE: Final = "users.acl"


def write_manifest(
    directory: Path, shards: list[Contents], users: Users | None, taken_at: datetime, is_consistent: bool
) -> None:
    """Write the file of the users, unless they are None, and then the manifest."""
    document: dict[str, Any] = {
        "format": _FORMAT,
        "taken_at": taken_at.isoformat(timespec="seconds"),
        "consistent": is_consistent,
        "shards": [_entry(contents) for contents in shards],
    }
    if users is not None:
        text = b"".join(users[name] + b"\n" for name in sorted(users))
        replace_file(directory / _USERS_FILE, [text])
        document["users"] = {"file": _USERS_FILE, "sha256": hashlib.sha256(text).hexdigest()}
    replace_file(directory / MANIFEST, [json.dumps(document, indent=2).encode(), b"\n"])


def read_users(directory: Path) -> Users | None:
    """Return the verified users of a backup, or None if it has none. Raises BackupError and OSError."""
    path = directory / MANIFEST
    try:
        if (entry := json.loads(path.read_bytes()).get("users")) is None:
            return None
        file = directory / Path(entry["file"]).name
        text = file.read_bytes()
        if hashlib.sha256(text).hexdigest() != entry["sha256"]:
            raise BackupError(f"{file} differs from {MANIFEST} in: sha256")
        return users_in(text.split(b"\n")[:-1])
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise BackupError(f"{path} is damaged: {type(error).__name__}: {error}") from error


async def verify_backup(directory: Path, reporter: Reporter, choice: Choice = EVERYTHING) -> list[Contents]:
    """Compare all files of a backup with its manifest. Raises BackupError and OSError."""
    path = directory / MANIFEST
    if not path.exists():
        raise BackupError(f"{directory} has no {MANIFEST}, so it is not a complete backup; name plain RDB files singly")
    try:
        document = json.loads(path.read_bytes())
        if document["format"] != _FORMAT:
            raise BackupError(f"{path} has format {document['format']}; this version of Trivet reads format {_FORMAT}")
        entries = document["shards"]
        files = [(directory / Path(entry["file"]).name, parse_slots(entry["slots"])) for entry in entries]
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise BackupError(f"{path} is damaged: {type(error).__name__}: {error}") from error
    if not has_each_slot_once(slots for _, slots in files):
        raise BackupError(f"{path} is damaged: it does not list each slot exactly once")
    shards = await verify(files, reporter, choice)
    for entry, contents in zip(entries, shards, strict=True):
        if differing := [name for name, value in _entry(contents).items() if entry.get(name) != value]:
            raise BackupError(f"{contents.path} differs from {MANIFEST} in: {', '.join(differing)}")
    return shards


def _entry(contents: Contents) -> dict[str, Any]:
    keys = contents.keys + contents.unmatched_keys
    return {
        "file": contents.path.name,
        "slots": format_slots(contents.slots),
        "keys": keys.total(),
        "databases": {str(database): count for database, count in sorted(keys.items())},
        "libraries": len(contents.libraries),
        "bytes": contents.size_bytes,
        "sha256": contents.sha256,
    }
