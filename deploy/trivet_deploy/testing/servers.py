"""One server of a group: what users see of it, and the process that runs it."""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Literal, TypeVar

import attrs

from trivet_deploy.errors import LocalServerError as LocalServerError  # noqa: PLC0414 (callers import it from here, too)
from trivet_deploy.faults.rules import LinkFaults
from trivet_deploy.model.sample import NodeSample
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.backends.backend import Backend, ServerSpec
from trivet_deploy.servers.control import Instance
from trivet_deploy.servers.supervisor.processes import last_lines
from trivet_deploy.testing.environment import Aspect, Environment
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, ErrorReply, Reply
from trivet_wire.reply_parsing import info_fields

T = TypeVar("T")
Role = Literal["primary", "replica", "sentinel"]
State = Literal["running", "paused", "dead"]


@attrs.frozen
class Node:
    """A server as it was when you asked for it. str() gives `host:port`."""

    name: str
    host: str
    port: int
    role: Role
    state: State

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


@attrs.define
class Server:
    """A server of a group. Each start gives it a new process."""

    spec: ServerSpec
    backend: Backend
    environment: Environment
    process: Instance
    _links: LinkFaults | None
    # Starts a server that has ended, and returns when it answers.
    _bring_back: Callable[["Server"], None]
    password: str = attrs.field(default="", repr=False)
    # Where it listens: behind the relay, if there is one.
    direct_host: str = LOOPBACK
    is_paused: bool = False
    # Repairs that must wait until the paused process continues.
    on_resume: list[Callable[[], None]] = attrs.field(factory=list)
    # The part of the log that new_log() has returned, in bytes.
    _log_read: int = 0

    @property
    def name(self) -> str:
        return self.spec.name

    @property
    def address(self) -> Address:
        return Address(LOOPBACK, self.spec.port)

    @property
    def direct_address(self) -> Address:
        """Return the address that no fault of a link affects."""
        return Address(self.direct_host, self.spec.port)

    @property
    def is_sentinel(self) -> bool:
        return self.spec.is_sentinel

    @property
    def config_path(self) -> Path:
        return self.spec.config_path

    @property
    def folder(self) -> Path:
        return self.config_path.parent

    @property
    def state(self) -> State:
        if not self.process.is_running():
            return "dead"
        return "paused" if self.is_paused else "running"

    def describe(self, role: Role) -> Node:
        return Node(self.name, self.address.host, self.address.port, role, self.state)

    def kill(self) -> None:
        self.process.kill()
        if self._links is not None:
            self._links.follow({})

    def pause(self) -> None:
        self.require_running()
        self.process.pause()
        self.is_paused = True

    def resume(self) -> None:
        self.process.resume()
        self.is_paused = False
        with failing_as(f"cannot end a fault of {self.name}"):
            while self.on_resume and self.state == "running":
                self.on_resume.pop(0)()

    def restart(self) -> None:
        # A node that cannot save refuses to end.
        self.environment.free_disk(self.process)
        self.process.stop()
        self._bring_back(self)

    def call(self, *arguments: Argument) -> Reply:
        """Return the reply to one command. Raises ErrorReply, or OSError if there is no reply in time."""
        return self.call_all(arguments)[0]

    def call_all(self, *requests: Sequence[Argument], timeout_s: float = 2.0) -> list[Reply]:
        """Return the replies to several commands. Raises what call() raises."""
        login = [("AUTH", self.password)] if self.password else []
        return self.environment.call_all(self.direct_address, [*login, *requests], timeout_s)[len(login) :]

    def ask(self, aspect: Aspect, question: Callable[["Server"], T]) -> T:
        """Return question(self). The result may depend only on that aspect, and the caller must not change it."""
        return self.environment.recall(self.folder, aspect, question, lambda: question(self))

    def sample(self, *request: Argument) -> NodeSample:
        """Return the sample that a command such as INFO gives. Raises what call() raises."""
        return NodeSample(self.address, info_fields(self.call(*request)))

    def replication(self) -> NodeSample:
        """Return the node's role, its offset, and its primary or replicas. Raises what call() raises."""
        return self.sample("INFO", "replication")

    def ping(self) -> None:
        """Raise what call() raises."""
        self.ask("health", _ping)

    def is_ready(self) -> bool:
        """Return whether the server answers and has loaded its data."""
        try:
            self.ping()
        except OSError:
            return False
        except ErrorReply as error:
            return error.code != "LOADING"
        return True

    def log(self) -> str:
        return self.backend.log(self.spec).decode(errors="replace").lstrip("\n")

    def log_tail(self) -> str:
        return f"{self.name}:\n{last_lines(self.log())}"

    def new_log(self) -> str:
        """Return what the server has logged since the last call."""
        text = self.backend.log(self.spec, self._log_read)
        self._log_read += len(text)
        return text.decode(errors="replace").lstrip("\n")

    def require_running(self) -> None:
        """Raise LocalServerError if the server is paused or dead."""
        if self.state == "paused":
            raise LocalServerError(f"{self.name} is paused; resume() or restore() lets it continue")
        if self.state == "dead":
            raise LocalServerError(f"{self.name} is dead; restart() or restore() starts it again. {self.log_tail()}")


def first_problem(servers: Iterable[Server], judge: Callable[[Server], str]) -> str:
    """Return the first server that does not answer, or of which `judge` names a problem, as a text. Else empty."""
    for server in servers:
        try:
            if problem := judge(server):
                return f"{server.name}: {problem}"
        except (OSError, ErrorReply) as error:
            return f"{server.name} does not answer: {error}"
    return ""


def _ping(server: Server) -> None:
    server.call("PING")


@contextlib.contextmanager
def failing_as(problem: str) -> Iterator[None]:
    """Turn the errors of requests into LocalServerError."""
    try:
        yield
    except (OSError, ErrorReply) as error:
        raise LocalServerError(f"{problem}: {error}") from error
