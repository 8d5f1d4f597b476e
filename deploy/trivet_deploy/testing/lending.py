"""Lends a group to the command of `trivet run` or the application of a drill.

The command finds the servers by environment variables. One of them leads the `trivet` commands that it runs back to
this process, which describes the servers, and kills, pauses, resumes and restarts them. servers/launcher/temporary.py
is the other side, and explains the messages.
"""

import contextlib
import json
import os
import secrets
import socket
import threading
from typing import Final, Self

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.launcher import temporary
from trivet_deploy.servers.launcher.certificates import trusting_variables
from trivet_deploy.servers.launcher.state import ClusterState
from trivet_deploy.servers.supervisor.processes import ProcessId
from trivet_deploy.signals import start_without_signals
from trivet_deploy.testing.group import ServerGroup, plan_of, processes_of
from trivet_deploy.testing.servers import failing_as
from trivet_deploy.testing.standalone import LocalSentinels

ADDRESS_VARIABLES: Final = ("REDIS_URL", "REDIS_SENTINELS", "REDIS_CLUSTER_NODES")
_VARIABLES: Final = (
    *ADDRESS_VARIABLES,
    "REDIS_SENTINEL_SERVICE",
    "REDIS_CA_FILE",
    "TRIVET_FAULTS_URL",
    temporary.VARIABLE,
)
_LINE_BYTES_MAX: Final = 200
_TIMEOUT_S: Final = 30.0


def inherited_variables() -> dict[str, str]:
    """Return the environment of this process, without the variables that would lead a command to other servers."""
    return {name: value for name, value in os.environ.items() if name not in _VARIABLES}


class Lender:
    """Answers `trivet` commands for the time of a `with` block. `owner` names this process in their messages."""

    def __init__(self, group: ServerGroup, owner: str) -> None:
        self._group = group
        self._owner = owner
        self._token = secrets.token_hex(16)
        self._acting = threading.Lock()
        self._has_ended = False
        self._port = 0

    def __enter__(self) -> Self:
        listener = socket.create_server((LOOPBACK, 0))
        self._port = listener.getsockname()[1]
        start_without_signals(threading.Thread(target=self._accept, args=[listener], name="trivet-lender", daemon=True))
        return self

    def __exit__(self, *_: object) -> None:
        # Otherwise a restart could start a server after the group has ended all.
        with self._acting:
            self._has_ended = True
        # Only a connection ends accept() on every system.
        with contextlib.suppress(OSError):
            socket.create_connection((LOOPBACK, self._port), _TIMEOUT_S).close()

    def variables(self) -> dict[str, str]:
        """Return the variables by which a command finds the servers now. Raises LocalServerError."""
        group, own = self._group, {temporary.VARIABLE: f"{self._token}@{self._port}"}
        if group.uses_tls:
            with failing_as("cannot write the certificates"):
                own |= trusting_variables(group.environment.folder())
        if (plan := plan_of(group)).shape.is_cluster:
            own["REDIS_CLUSTER_NODES"] = ",".join(str(node.address) for node in plan.nodes)
        if not isinstance(group, LocalSentinels):
            return own | {"REDIS_URL": group.url}
        return own | {
            "REDIS_URL": group.proxy_url if plan.proxies else group.url,
            "REDIS_SENTINELS": ",".join(f"{host}:{port}" for host, port in group.sentinels),
            "REDIS_SENTINEL_SERVICE": group.service_name,
        }

    def _accept(self, listener: socket.socket) -> None:
        with listener:
            while not self._has_ended:
                with contextlib.suppress(ConnectionError):
                    threading.Thread(target=self._answer, args=(listener.accept()[0],), daemon=True).start()

    def _answer(self, connection: socket.socket) -> None:
        with contextlib.suppress(OSError, ValueError, TypeError), connection, connection.makefile("rb") as lines:
            connection.settimeout(_TIMEOUT_S)
            if not secrets.compare_digest(lines.readline(_LINE_BYTES_MAX), f"{self._token}\n".encode()):
                return
            verb, port = json.loads(lines.readline(_LINE_BYTES_MAX))
            try:
                reply = [self._carry_out(verb, port), ""]
            except LocalServerError as error:
                reply = [None, str(error)]
            connection.sendall(f"{json.dumps(reply, default=os.fspath)}\n".encode())

    def _carry_out(self, verb: str, port: int) -> object:
        if verb == temporary.DESCRIBE:
            return attrs.asdict(self._description())
        group = self._group
        actions = {"kill": group.kill, "pause": group.pause, "resume": group.resume, "restart": group.restart}
        with self._acting:
            if self._has_ended or verb not in actions:
                raise LocalServerError(f"`{self._owner}` cannot {verb} a server now")
            actions[verb](port)
        return None

    def _description(self) -> temporary.TemporaryServers:
        if not (servers := processes_of(self._group)):
            raise LocalServerError(f"`{self._owner}` has no servers at the moment")
        processes = {each.name: each.process for each in servers if isinstance(each.process, ProcessId)}
        state = ClusterState(plan_of(self._group), formed=True, processes=processes)
        running = tuple(each.name for each in servers if each.state != "dead")
        return temporary.TemporaryServers(self._owner, servers[0].folder.parent, state, running)
