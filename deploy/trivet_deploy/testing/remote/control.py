"""Begins and heals the faults of one group by their names, and describes its servers. Threads can share it."""

import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final
from urllib.parse import urlsplit

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.table import CHOICES, DURATION, FAULTS, Fault, RequestError, checked_arguments, spelled_as
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.remote.effects import Effects, Result, proxy_url
from trivet_deploy.testing.reset import end_waits
from trivet_deploy.testing.servers import Node
from trivet_deploy.testing.standalone import LocalSentinels
from trivet_wire.addresses import Address

Json = dict[str, Any]
_HEALTH_POLL_S: Final = 0.05
_HEALTH_TURN_S: Final = 0.5


@attrs.define
class _Begun:
    """A fault that has begun. `undo` is None when it has ended, and `error` is what went wrong at its end."""

    id: str
    name: str
    arguments: Mapping[str, object]
    nodes: Sequence[str]
    result: Result | None
    undo: contextlib.ExitStack | None
    error: str | None = None

    def describe(self) -> Json:
        fields = {"id": self.id, "name": self.name, "arguments": self.arguments, "nodes": self.nodes}
        return fields | {"active": self.undo is not None, "result": dict(self.result or {}), "error": self.error}


class Control:
    """Methods raise RequestError for a bad request, and LocalServerError if the servers cannot do what it asks."""

    def __init__(self, group: BreakableGroup) -> None:
        self._group = group
        self._effects = Effects(group)
        self._faults: dict[str, _Begun] = {}
        self._numbers = itertools.count(1)
        self._first_url = self._url()
        self._first_ports = list(self._ports())
        # Requests take turns, but healing needs only the second lock. So a fault ends on time even if a request waits
        # for its end, as a failover does for a lagging replica. Whoever needs both locks takes them in this order.
        self._turn_lock = threading.Lock()
        self._faults_lock = threading.RLock()

    def begin(self, name: str, given: Mapping[str, object]) -> Json:
        """Cause a fault, and return when it is in effect."""
        name = spelled_as(name, FAULTS)
        if (fault := FAULTS.get(name)) is None:
            raise RequestError(f"there is no fault {name!r}. The faults are: {', '.join(FAULTS)}", 404)
        arguments = checked_arguments(fault.parameters, given)
        duration_s = arguments.pop(DURATION.name, None)
        cause = getattr(self._effects, name.replace("-", "_"), None) or getattr(self._group, fault.kit[0])
        with self._turn():
            # chaos() heals the servers after each of its own faults, which would end the others, too.
            if (active := [each.name for each in self._active()]) and "chaos" in (name, *active):
                raise LocalServerError(f"chaos cannot overlap with other faults. Heal {active[0]} first")
            arguments = self._with_ports(fault, arguments)
            undo = contextlib.ExitStack() if fault.lasts else None
            with self._faults_lock if fault.lasts or fault.default_nodes else contextlib.nullcontext():
                result = cause(**arguments) if undo is None else undo.enter_context(cause(**arguments))
            nodes = [each.name for each in self._group.servers if each.address.port in (arguments.get("nodes") or ())]
            with self._faults_lock:
                begun = _Begun(str(next(self._numbers)), name, given, nodes, result, undo)
                self._faults[begun.id] = begun
                if undo is not None and duration_s is not None:
                    timer = threading.Timer(duration_s, self._end, [begun])
                    undo.callback(timer.cancel)
                    timer.start()
                return begun.describe()

    def fault(self, fault_id: str) -> Json:
        with self._faults_lock:
            return self._find(fault_id).describe()

    def active(self) -> list[Json]:
        with self._faults_lock:
            return [each.describe() for each in self._active()]

    def heal(self, fault_id: str) -> Json:
        """End one fault. If it has ended already, the outcome is the same as then."""
        self._end(begun := self._find(fault_id))
        _raise_errors([begun])
        return begun.describe()

    def heal_all(self) -> list[Json]:
        """End all faults, wait until the servers are healthy, and return those faults."""
        with self._turn_without_faults() as ended:
            self._group.restore()
        _raise_errors(ended)
        return [each.describe() for each in ended]

    def reset(self) -> None:
        """Make the servers as they were at their start, at the same addresses."""
        group = self._group
        with self._turn_without_faults():
            with self._faults_lock:
                self._faults.clear()
            end_waits(group.servers)
            # After a failover by sentinels, the command's REDIS_URL would lead to a replica.
            if not group.clean() or self._url() != self._first_url:
                group.close()
                group._chosen_ports = self._first_ports
                group.start()

    def wait_healthy(self, timeout_s: float = 30.0) -> None:
        """Return when the servers are healthy. Other requests and timers can heal them meanwhile."""
        deadline = time.monotonic() + timeout_s
        while problem := self._problem(min(timeout_s, _HEALTH_TURN_S)):
            if time.monotonic() >= deadline:
                raise RequestError(f"the servers are not healthy after {timeout_s:g} s: {problem}", 503)
            time.sleep(_HEALTH_POLL_S)

    def topology(self, address_of: Callable[[int], Address], key: str | None = None) -> Json:
        """Describe all servers, or the nodes of a key's shard. `address_of` tells where the caller reaches a port."""
        group = self._group
        with self._turn():
            roles: dict[int, str] = {each.address.port: "sentinel" for each in group.servers if each.is_sentinel}
            url = None
            # If no server can tell the roles, the states are still of use.
            with contextlib.suppress(LocalServerError):
                roles |= {node.port: node.role for node in group.nodes}
            with contextlib.suppress(LocalServerError):
                inner = urlsplit(self._url())
                login = "".join(inner.netloc.rpartition("@")[:2])
                url = f"{inner.scheme}://{login}{address_of(inner.port or 0)}"
            servers = {each.address.port: each for each in group.servers}
            rows = [
                {
                    "name": servers[port].name,
                    "port": port,
                    "address": str(address_of(port)),
                    "role": roles.get(port),
                    "state": servers[port].state,
                }
                for port in (list(servers) if key is None else [node.port for node in self._shard_of(key)])
            ]
        service = group.service_name if isinstance(group, LocalSentinels) else None
        return {"url": url, "cluster": isinstance(group, LocalCluster), "sentinel_service": service, "servers": rows}

    def ports(self) -> dict[int, bool]:
        """Return the ports that clients use, and for each whether it is a sentinel's."""
        with self._turn():
            return self._ports()

    def close(self) -> None:
        """End the faults and their timers. Afterwards no thread uses the group any more."""
        self._effects.is_closing = True
        self._end_all()
        with self._turn_lock:
            self._end_all()

    @contextlib.contextmanager
    def _turn(self) -> Iterator[None]:
        with self._turn_lock:
            if self._effects.is_closing:
                raise RequestError("the servers are ending", 503)
            yield

    @contextlib.contextmanager
    def _turn_without_faults(self) -> Iterator[list[_Begun]]:
        # The request whose turn it is can be waiting for the end of a fault, or can be about to begin one.
        ended = self._end_all()
        with self._turn():
            yield ended + self._end_all()

    def _active(self) -> list[_Begun]:
        with self._faults_lock:
            return [each for each in self._faults.values() if each.undo is not None]

    def _find(self, fault_id: str) -> _Begun:
        if (begun := self._faults.get(fault_id)) is None:
            raise RequestError(f"no fault since the last reset has the ID {fault_id!r}", 404)
        return begun

    def _end(self, begun: _Begun) -> None:
        with self._faults_lock:
            undo, begun.undo = begun.undo, None
            try:
                if undo is not None:
                    undo.close()
            except LocalServerError as error:
                begun.error = str(error)

    def _end_all(self) -> list[_Begun]:
        """The latest ends first, so that each fault finds the nodes running that ran at its beginning."""
        active = self._active()
        for begun in reversed(active):
            self._end(begun)
        return active

    def _problem(self, timeout_s: float) -> str | None:
        with self._turn():
            # The servers take a while to notice a partition, and would seem healthy until then.
            if active := self._active():
                return f"fault {active[0].id} ({active[0].name}) is active"
            try:
                self._group.wait_healthy(timeout_s)
            except LocalServerError as error:
                return str(error).removeprefix(f"not healthy after {timeout_s:g} s: ")
        return None

    def _url(self) -> str:
        return proxy_url(self._group) or self._group.url

    def _ports(self) -> dict[int, bool]:
        ports = {each.address.port: each.is_sentinel for each in self._group.servers}
        proxy_port = urlsplit(proxy_url(self._group) or "").port
        return ports if proxy_port is None else ports | {proxy_port: False}

    def _with_ports(self, fault: Fault, arguments: Json) -> Json:
        """Return the arguments with each server as its port, and with the choice of nodes as `nodes`."""
        found = dict(arguments)
        for each in fault.parameters:
            if each.kind == "server" and (value := found.get(each.name)) is not None:
                found[each.name] = sorted(set(map(self._port_of, value))) if each.is_list else self._port_of(value)
        if fault.default_nodes is not None:
            found["nodes"] = self._chosen(fault, **{each.name: found.pop(each.name, None) for each in CHOICES})
        return found

    def _chosen(
        self, fault: Fault, nodes: list[int] | None, primary_of: str | None, replicas_of: str | None
    ) -> list[int] | None:
        if replicas_of is not None:
            if not (replicas := self._shard_of(replicas_of)[1:]):
                raise LocalServerError("the primary of this key has no replica")
            return [node.port for node in replicas]
        if primary_of is None and (nodes is not None or fault.default_nodes == "all"):
            return nodes
        if primary_of is None and isinstance(self._group, LocalCluster):
            raise RequestError("a cluster has several primaries: choose with primary_of, replicas_of or nodes")
        return [self._shard_of(primary_of or "")[0].port]

    def _shard_of(self, key: str) -> list[Node]:
        """Return the nodes that have a key, the primary first."""
        if isinstance(self._group, LocalCluster):
            return [self._group.primary_of(key), *self._group.replicas_of(key)]
        return sorted(self._group.nodes, key=lambda node: node.role != "primary")

    def _port_of(self, server: int | str) -> int:
        for each in self._group.servers:
            if str(server) in (each.name, str(each.address.port), str(each.address)):
                return each.address.port
        names = ", ".join(each.name for each in self._group.servers)
        raise RequestError(f"there is no server {server!r}. The servers are: {names}")


def _raise_errors(ended: Sequence[_Begun]) -> None:
    if errors := [f"fault {each.id} ({each.name}) has ended, but: {each.error}" for each in ended if each.error]:
        raise LocalServerError("\n".join(errors))
