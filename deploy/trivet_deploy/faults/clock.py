"""A clock of its own for one server. libfaketime reads the offset from a file in the server's folder."""

from pathlib import Path

from trivet_deploy.errors import LocalServerError
from trivet_wire.process import linux
from trivet_wire.process.files import replace_file

_FILE_NAME = "clock"


def is_available() -> bool:
    return bool(_library())


def prepare(folder: Path) -> dict[str, str]:
    """Create the clock of the server in `folder`, and return the variables for its start. Raises LocalServerError."""
    if not is_available():
        raise LocalServerError("a clock for each server needs Linux and libfaketime (Debian's package faketime)")
    set_offset(folder, 0)
    return {
        # Without the malloc() of libc, redis-server uses that of jemalloc. Its start asks for the time, and libfaketime
        # then calls malloc() again: neither gets any further.
        "LD_PRELOAD": f"{_library()}:libc.so.6",
        "FAKETIME_TIMESTAMP_FILE": str(folder / _FILE_NAME),
        # Read the file again after a second.
        "FAKETIME_CACHE_DURATION": "1",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        # With this workaround, timed waits end at once. The threads of a node would then spin, and it would stall.
        "FAKETIME_FORCE_MONOTONIC_FIX": "0",
    }


def set_offset(folder: Path, seconds: int) -> None:
    """Set the clock so much ahead of the machine's. The server follows within a second."""
    replace_file(folder / _FILE_NAME, [b"%+d\n" % seconds], durably=False)


def _library() -> str:
    """Return the path of libfaketime for programs with threads, or an empty text."""
    return "" if linux.IS_PORTABLE else next(map(str, Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")), "")
