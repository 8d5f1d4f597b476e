"""The back end and the environment of embedded servers. process/groups.py serves its requests.

Paths travel as text, because pyfakefs replaces their classes.
"""

import contextlib
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.exchanges import Exchange, Observer, Verdict
from trivet_deploy.faults.remote_observer import OwnerSide
from trivet_deploy.faults.rules import Delays, LinkFaults, Rule
from trivet_deploy.servers.backends.backend import Backend, ServerSpec
from trivet_deploy.servers.control import Instance
from trivet_deploy.servers.simulated_host.disk import HOME
from trivet_deploy.testing.environment import Aspect, Environment
from trivet_deploy.testing.in_process.answers import Answers
from trivet_deploy.testing.in_process.embedded import originals, system
from trivet_deploy.testing.in_process.embedded.helper import Helper
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, Reply
from trivet_wire.units import US_PER_S

T = TypeVar("T")


@attrs.frozen
class Group:
    """A group of servers in the helper."""

    helper: Helper
    number: int

    def call(self, method: str, *arguments: object) -> Any:
        return self.helper.call(self.number, method, *arguments)

    def is_gone(self) -> bool:
        """Return whether the helper has been killed."""
        return not self.helper.is_inherited and self.helper.has_ended()


@attrs.frozen
class _Process:
    """One start of a server."""

    group: Group
    number: int

    def is_running(self) -> bool:
        return not self.group.is_gone() and bool(self.group.call("control", self.number, "is_running"))

    def kill(self) -> None:
        self.group.call("control", self.number, "kill")

    def stop(self) -> None:
        self.group.call("control", self.number, "stop")

    def pause(self) -> None:
        self.group.call("control", self.number, "pause")

    def resume(self) -> None:
        self.group.call("control", self.number, "resume")


def _umask() -> int:
    mask = system.native.umask(0o077)
    system.native.umask(mask)
    return mask


class _Links(LinkFaults):
    def __init__(self, group: Group) -> None:
        self._group = group
        self._rules: list[Rule] = []
        self._observing: OwnerSide | None = None

    @property
    def rules(self) -> list[Rule]:
        return list(self._rules)

    def set_delays(self, delays: Delays) -> None:
        self._group.call("change_links", "set_delays", dict(delays))

    def add(self, rule: Rule) -> None:
        self._rules.append(rule)
        self._group.call("change_links", "add", rule)

    def remove(self, rules: Iterable[Rule]) -> int:
        if not (ended := list(rules)):
            return 0
        self._rules = [rule for rule in self._rules if rule not in ended]
        return int(self._group.call("change_links", "remove", ended))

    def observe(self, observer: Observer | None) -> None:
        helper = self._group.helper
        if self._observing is not None and not helper.is_inherited:
            self._observing.close()
        self._observing = self.observer = None
        if observer is not None:
            channel = helper.dedicate(self._group.number, "observe")
            sock = socket.socket(channel.family, channel.type, fileno=channel.detach())
            helper.discard(channel)
            self._observing, self.observer = OwnerSide(sock, observer), observer

    def release(self, exchange: Exchange, verdict: Verdict) -> None:
        exchange.release(verdict)

    def close(self) -> None:
        self.observe(None)


class EmbeddedBackend(Backend, Environment):
    """With a `directory`, the group is a store: one node that keeps its files there, and not in memory."""

    name = "embedded"
    poll_interval_s = 0.001

    def __init__(self, directory: str | None = None) -> None:
        Environment.__init__(self)
        self._directory = directory
        self._group: Group | None = None
        self._answers = Answers()

    @property
    def group(self) -> Group:
        if self._group is None:
            raise LocalServerError("there are no servers; start() starts them")
        return self._group

    def _opened(self) -> Group:
        if self._group is None:
            helper = Helper.running()
            self._group = Group(helper, helper.join())
            self._group.call("open", self._directory, 0 if self._directory is None else _umask())
        return self._group

    # The back end.

    def start(self, servers: Sequence[ServerSpec]) -> Sequence[Instance]:
        specs = [
            (each.name, each.port, each.is_sentinel, str(each.config_path), each.options, each.is_proxy)
            for each in servers
        ]
        return [_Process(self.group, number) for number in self.group.call("start", specs)] if specs else []

    def log(self, server: ServerSpec, offset: int = 0) -> bytes:
        if self._group is None or self._group.is_gone():
            return b""
        return bytes(self._group.call("log", server.port, offset))

    def close(self) -> None:
        """In the child of a fork(), this leaves the parent's servers alone."""
        group, self._group, self._answers = self._group, None, Answers()
        if group is None or group.helper.is_inherited:
            return
        try:
            if not group.is_gone():
                group.call("close")
        finally:
            group.helper.leave(group.number)

    # The environment.

    def reserve_ports(self, count: int) -> list[int]:
        return list(self._opened().call("reserve_ports", count))

    def claim_ports(self, ports: list[int], has_bus: bool) -> None:
        self._opened().call("claim_ports", ports, has_bus)

    def folder(self) -> Path:
        return HOME

    def write(self, path: Path, text: str) -> None:
        self.group.call("write", str(path), text)

    def read(self, path: Path) -> str:
        return str(self.group.call("read", str(path)))

    def uninterrupted(self) -> contextlib.AbstractContextManager[object]:
        return contextlib.nullcontext()

    def new_id(self) -> str:
        return str(self.group.call("new_id"))

    def call_all(self, address: Address, requests: Sequence[Sequence[Argument]], timeout_s: float) -> list[Reply]:
        return list(self.group.call("call_all", address, requests, timeout_s))

    def recall(self, folder: Path, aspect: Aspect, question: object, ask: Callable[[], T]) -> T:
        return self._answers.recall(question, partial(self.group.call, "fingerprint", str(folder), aspect), ask)

    def scripts(self, folder: Path) -> frozenset[bytes]:
        return frozenset(self.group.call("scripts", str(folder)))

    def monotonic_s(self) -> float:
        return originals.monotonic_us() / US_PER_S

    def sleep(self, seconds: float) -> None:
        """Other greenlets run meanwhile. Any other patch of time.sleep() is meant for the application."""
        is_green = str(getattr(time.sleep, "__module__", "")).startswith(("gevent.", "eventlet."))
        (time.sleep if is_green else originals.time.sleep)(seconds)

    def open_links(self) -> LinkFaults:
        self.group.call("open_links")
        return _Links(self.group)

    def fill_disk(self, server: Instance) -> None:
        assert isinstance(server, _Process)
        self.group.call("set_disk_full", server.number, True)

    def free_disk(self, server: Instance) -> None:
        assert isinstance(server, _Process)
        self.group.call("set_disk_full", server.number, False)

    def prepare_clock(self, folder: Path) -> dict[str, str]:
        return {}

    def set_clock(self, folder: Path, seconds: int) -> None:
        self.group.call("set_clock", str(folder), seconds)
