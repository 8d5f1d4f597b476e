"""A full disk for one server: a limit of 0 for the size of its files.

Servers ignore SIGXFSZ, because Python does and their processes inherit that. So write() returns an error.
"""

import contextlib

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.control import Instance
from trivet_deploy.servers.supervisor.processes import ProcessId
from trivet_wire.process import linux


def is_available() -> bool:
    return not linux.IS_PORTABLE


def fill(server: Instance) -> None:
    """Let all writes of a server to files fail. Raises LocalServerError."""
    if not isinstance(server, ProcessId):
        raise LocalServerError("a full disk is not possible in Docker: containers share their disk")
    if not linux.limit_file_size(server.pid, 0):
        raise LocalServerError("a full disk is not possible on this system: it needs prlimit() of Linux")


def free(server: Instance) -> None:
    """End fill()."""
    if isinstance(server, ProcessId) and server.is_running():
        with contextlib.suppress(ProcessLookupError):
            linux.limit_file_size(server.pid, None)
