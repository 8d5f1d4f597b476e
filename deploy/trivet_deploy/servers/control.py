"""The interface by which all tools kill, pause and restart a server. Methods block, and raise LocalServerError.

    kind of server              implementation
    a process                   `ProcessId` in supervisor/processes.py
    a server of `trivet up`     `UpServer` in launcher/control.py, which finds its current process
    a container                 `Container`, below
    simulated or embedded       in the back ends of testing/in_process/

`Container` uses the program `docker`, because `trivet drill --on` works without the extra that has the Docker SDK.
"""

import json
import shlex
import signal
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any, Final, Protocol

import attrs

from trivet_deploy.errors import LocalServerError

_QUESTION_TIMEOUT_S: Final = 60.0
# Time to save a large snapshot. By default, Docker kills a server after ten seconds.
_GRACE_S: Final = 600
# What `docker inspect` says about one container.
Inspection = Mapping[str, Any]


class Instance(Protocol):
    """The process or container of a server. If it has ended, the methods do nothing."""

    def is_running(self) -> bool:
        """Return whether it runs or is paused."""

    def kill(self) -> None:
        """End it at once, as in a crash, and wait for that."""

    def stop(self) -> None:
        """Let it shut down, and wait for that. Raises LocalServerError if it had to be killed."""

    def pause(self) -> None:
        """Stop it without closing its connections."""

    def resume(self) -> None:
        """End pause()."""


class Member(Instance, Protocol):
    """An instance that outlives the tool, and so can start again without a back end."""

    name: str
    # Why the server would not come back as it was, if it ended.
    restart_obstacle: str | None

    @property
    def description(self) -> str: ...

    def restart(self) -> None:
        """End the server cleanly if it runs, and start it."""


@attrs.define
class Container:
    """A container whose main program is the server. Its methods keep `inspection` current."""

    name: str
    id: str
    restart_obstacle: str | None = None
    inspection: Inspection = attrs.Factory(dict)

    @property
    def description(self) -> str:
        return f"container {self.id[:12]}"

    def is_running(self) -> bool:
        return bool(self._state()["Running"])

    def kill(self) -> None:
        # Docker applies no restart policy after this command, and applies it again after the next start.
        if self.is_running():
            run_tool(["docker", "kill", self.id])

    def stop(self) -> None:
        if self.is_running():
            run_tool(["docker", "stop", "-t", str(_GRACE_S), self.id])
            if self._state()["ExitCode"] == 128 + signal.SIGKILL:
                raise LocalServerError(f"{self.name} was killed. Writes that it had not saved are lost")

    def pause(self) -> None:
        if self._state()["Status"] == "running":
            run_tool(["docker", "pause", self.id])

    def resume(self) -> None:
        if self._state()["Paused"]:
            run_tool(["docker", "unpause", self.id])

    def restart(self) -> None:
        run_tool(["docker", "restart", "-t", str(_GRACE_S), self.id])
        # The container can have another IP address now.
        self._state()

    def _state(self) -> Any:
        (self.inspection,) = json.loads(ask_docker("container", "inspect", self.id))
        return self.inspection["State"]


def list_containers(*options: str) -> list[Container]:
    """Return the containers that `docker ps` shows with these options."""
    ids = ask_docker("ps", "--quiet", *options).split()
    # The command fails if a container has been removed meanwhile, but still describes the others.
    text = ask_docker("container", "inspect", *ids, check=False) if ids else ""
    return [Container(each["Name"].lstrip("/"), each["Id"], inspection=each) for each in json.loads(text or "[]")]


def ask_docker(*arguments: str, check: bool = True) -> str:
    return run_tool(["docker", *arguments], _QUESTION_TIMEOUT_S, check=check)


def run_tool(command: Sequence[str], timeout_s: float = 2 * _GRACE_S, *, check: bool = True) -> str:
    """Return the output of a command. It has its own session, so that Ctrl-C cannot stop a repair halfway."""
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            errors="replace",
            timeout=timeout_s,
            check=False,
            start_new_session=True,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise LocalServerError(f"`{shlex.join(command)}` has failed: {error}") from error
    if -done.returncode in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
        # A signal to our process group also hits a child that has not yet got its session.
        return run_tool(command, timeout_s, check=check)
    if check and done.returncode:
        raise LocalServerError(f"`{shlex.join(command)}` has failed: {done.stderr.strip()}")
    return done.stdout
