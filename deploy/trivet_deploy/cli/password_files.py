"""Passwords in files, as the secrets of Docker and Kubernetes are. deploy/image/redis-cli.sh reads them likewise."""

import os
from collections.abc import Iterable
from pathlib import Path

from trivet_wire.config_text import file_text, lines_of


class PasswordFileError(OSError):
    """The message names the file, but not its content."""


def password_in(path: str | Path, source: str) -> str:
    """Return the one line of a file, without a byte order mark and its line end. `source` has named the file."""
    try:
        password, *rest = lines_of(file_text(Path(path).read_bytes(), path))
    except OSError as error:
        raise PasswordFileError(f"{source}: cannot read {path}: {error.strerror}") from error
    if any(rest):
        raise PasswordFileError(f"{source}: {path} must have only one line, with the password")
    if not password:
        raise PasswordFileError(f"{source}: {path} is empty")
    return password


def password_of(variables: Iterable[str]) -> str:
    """Return the password in the file that the `_FILE` form of one of the variables names. Empty if none is set."""
    name = next((f"{each}_FILE" for each in variables if os.environ.get(f"{each}_FILE")), None)
    return "" if name is None else password_in(os.environ[name], name)
