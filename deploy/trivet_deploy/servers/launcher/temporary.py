"""Reaches the temporary servers of the `trivet run` or drill inside which this process runs.

Those servers have no state file, and only their owner can restart them so that they still end with it. So commands ask
the owner (testing/lending.py), whose token and loopback port they inherit in VARIABLE. A request is a line with the
token and a line of JSON, `[verb, port]`. The reply is `[result, error]`.
"""

import json
import os
import re
import socket
from pathlib import Path
from typing import Any, Final

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher.plan import plan_from_document
from trivet_deploy.servers.launcher.state import ClusterState
from trivet_deploy.servers.supervisor.processes import ProcessId

VARIABLE: Final = "TRIVET_TEMPORARY_SERVERS"
# The value in a drill that has not started its servers itself. Commands must then name the servers that they mean.
NO_OWNER: Final = "none"
DESCRIBE: Final = "describe"
NAMING_ADVICE: Final = "To reach a cluster of `trivet up` from here, name it with --port or --dir"
_TIMEOUT_S: Final = 30.0


@attrs.frozen
class TemporaryServers:
    """`owner` is the command that has started them. `running` also names containers, which `state` cannot."""

    owner: str
    folder: Path
    state: ClusterState
    running: tuple[str, ...]


def is_inside() -> bool:
    """Return whether `trivet run` or a drill has started this process, or one of its ancestors."""
    return bool(os.environ.get(VARIABLE))


def describe() -> TemporaryServers:
    """Return the servers as they are now. Raises LocalServerError."""
    document = _ask(DESCRIBE, 0, _TIMEOUT_S)
    processes = {name: ProcessId(**process) for name, process in document["state"]["processes"].items()}
    state = ClusterState(plan_from_document(document["state"]["plan"]), formed=True, processes=processes)
    return TemporaryServers(document["owner"], Path(document["folder"]), state, tuple(document["running"]))


def act(verb: str, port: int) -> None:
    """Let the owner "kill", "pause", "resume" or "restart" a server. Raises LocalServerError."""
    # A restart takes as long as the node needs to save and load its data.
    _ask(verb, port, None)


def _ask(verb: str, port: int, timeout_s: float | None) -> Any:
    value = os.environ.get(VARIABLE, "")
    if value == NO_OWNER:
        raise LocalServerError("inside `trivet drill --on`, name the servers: by HOST:PORT, --port or --dir")
    if not (found := re.fullmatch(r"(\w+)@(\d{1,5})", value)):
        raise LocalServerError(f"${VARIABLE} is not valid: only `trivet run` and drills set it. {NAMING_ADVICE}")
    try:
        with socket.create_connection((LOOPBACK, int(found[2])), timeout_s) as owner, owner.makefile("rb") as reply:
            owner.sendall(f"{found[1]}\n{json.dumps([verb, port])}\n".encode())
            result, error = json.loads(reply.readline())
    except (OSError, ValueError, TypeError) as failure:
        raise LocalServerError(
            f"the `trivet run` or drill that has started this command has ended, or does not answer. {NAMING_ADVICE}, "
            f"or unset ${VARIABLE}"
        ) from failure
    if error:
        raise LocalServerError(error)
    return result
