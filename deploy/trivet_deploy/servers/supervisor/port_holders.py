"""Finds the process that listens on a port."""

import contextlib
from typing import Any

import attrs
import psutil

_COMMAND_MAX = 60


@attrs.frozen
class Holder:
    """A process that listens on a port, and its command line."""

    pid: int
    command: str

    def __str__(self) -> str:
        return f"process {self.pid} ({self.command})"


def holder_of(port: int) -> Holder | None:
    """Return the process that listens on `port`.

    None if there is none, or if it is not visible: processes of other users and containers are not.
    """
    for pid in _listeners(port):
        with contextlib.suppress(psutil.Error):
            return Holder(pid, _command_of(psutil.Process(pid)))
    return None


def _listeners(port: int) -> list[int]:
    try:
        return [each.pid for each in psutil.net_connections("tcp") if each.pid and _listens(each, port)]
    except psutil.AccessDenied:
        # On macOS, only root gets the list for the whole system.
        return [
            process.pid
            for process in psutil.process_iter(["net_connections"], ad_value=())
            if any(_listens(each, port) for each in process.info["net_connections"])
        ]


def _listens(connection: Any, port: int) -> bool:
    return bool(connection.status == psutil.CONN_LISTEN and connection.laddr.port == port)


def _command_of(process: psutil.Process) -> str:
    """Return the command line of a process, or its name if it is a server of a cluster of `trivet up`."""
    name = process.name()
    if name.startswith(("node-", "sentinel-")):
        return f"{name}; `trivet list` shows its cluster"
    return " ".join(process.cmdline()).strip()[:_COMMAND_MAX] or name
