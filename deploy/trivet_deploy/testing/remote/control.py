"""Begins and heals the faults of one group by their names, and describes its servers. Threads can share it.

In Python, faults are nested `with` blocks, and the last one restores everything. Over HTTP they end in any order, and
the end of one must leave the others as they are. So a fault does not own a state such as "this node is paused": it is
one of the state's holders, and the last holder ends it. Delays and clocks are the sum of what the faults ask for.
"""

import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final
from urllib.parse import urlsplit

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults import refusals
from trivet_deploy.faults.rules import Delays
from trivet_deploy.faults.table import CHOICES, DURATION, FAULTS, Fault, RequestError, checked_arguments, spelled_as
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.reset import end_waits
from trivet_deploy.testing.servers import Node
from trivet_deploy.testing.standalone import NO_ENDPOINT, LocalSentinels, endpoint_port_of
from trivet_wire.addresses import Address

# What a fault tells its caller.
Result = dict[str, Any]
Effect = contextlib.AbstractContextManager[Result | None]
# The states that a new process must get again. The pause is last, because a paused node takes no settings.
_LOST_AT_START: Final = (*refusals.SETTINGS, "disk full", "paused")
Json = dict[str, Any]
_HEALTH_POLL_S: Final = 0.05
_HEALTH_TURN_S: Final = 0.5


@attrs.define
class _State:
    cause: Callable[[], Effect]
    undo: contextlib.ExitStack = attrs.Factory(contextlib.ExitStack)
    holders: int = 0


class Effects:
    """A row of the table has a method here, unless the kit's own fits. It takes the arguments, with servers as ports.

    That of a lasting fault returns a context manager. All raise LocalServerError or RequestError.
    """

    def __init__(self, group: BreakableGroup) -> None:
        # Whether the servers are about to end, so that starting a killed one would only cost time.
        self.is_closing = False
        self._group = group
        self._states: dict[tuple[str, int], _State] = {}
        self._delays: list[Delays] = []
        self._clocks_s: dict[int, int] = {}

    def kill(self, nodes: Sequence[int]) -> Effect:
        return self._held("dead", nodes, partial(_between, self._group.kill, self._revive))

    def pause(self, nodes: Sequence[int]) -> Effect:
        return self._held("paused", nodes, partial(_between, self._group.pause, self._group.resume))

    def disk_full(self, nodes: Sequence[int] | None) -> Effect:
        return self._held("disk full", nodes, partial(_between, self._group.fill_disk, self._group.free_disk))

    def refusing(self, nodes: Sequence[int] | None, error: str) -> Effect:
        if error not in refusals.SETTINGS:
            return self._group.refusing(error, nodes)
        return self._held(error, nodes, partial(self._group.refusing, error))

    def endpoint_failing(self, how: str) -> Effect:
        if not isinstance(self._group, LocalSentinels):
            raise LocalServerError(NO_ENDPOINT)
        return self._group.endpoint_failing(how)

    def partition(self, nodes: Sequence[int], **other_side: Any) -> Effect:
        return self.slow_down(nodes, None, **other_side)

    @contextlib.contextmanager
    def slow_down(
        self, nodes: Sequence[int], delay_ms: int | None, from_nodes: Sequence[int] = (), one_way: bool = False
    ) -> Iterator[None]:
        others = set(from_nodes or (server.address.port for server in self._group.servers)).difference(nodes)
        if not others:
            raise LocalServerError("no server is on the other side. For clients, use clients-cut or clients-slow")
        links = [(port, other) for port in nodes for other in others]
        delays = dict.fromkeys(links if one_way else [*links, *((other, port) for port, other in links)], delay_ms)
        self._group.set_delays(_summed([*self._delays, delays]))
        self._delays.append(delays)
        try:
            yield
        finally:
            self._delays.remove(delays)
            self._group.set_delays(_summed(self._delays))

    @contextlib.contextmanager
    def set_clock(self, nodes: Sequence[int], seconds: int) -> Iterator[None]:
        if not self._group.uses_clocks:
            raise LocalServerError("these servers share the machine's clock. Start them with --faults-clocks")
        self._shift_clocks(nodes, seconds)
        try:
            yield
        finally:
            self._shift_clocks(nodes, -seconds)

    @contextlib.contextmanager
    def slot_half_moved(self, key: str, to: int | None = None) -> Iterator[Result]:
        with self._cluster().slot_half_moved(key, to) as move:
            yield {"slot": move.slot}

    @contextlib.contextmanager
    def chaos(self, seed: int | None = None, **choices: Any) -> Iterator[Result]:
        self._group.seed = seed
        with self._group.chaos(**choices) as chaos:
            result: Result = {"seed": chaos.seed}
            yield result
        result.update(faults=chaos.faults, story=chaos.story)

    def failover(self, key: str | None = None) -> Result:
        if isinstance(self._group, LocalSentinels):
            self._require_whole("a failover by sentinels")
            return {"primary": self._group.failover().name}
        if not isinstance(self._group, LocalCluster):
            raise LocalServerError("a single node has no replica. Start the servers with --replicas 1 or --cluster")
        if key is None:
            raise RequestError("a cluster has several shards: choose one with a key")
        return {"primary": self._group.failover(key).name}

    def restart(self, nodes: Sequence[int]) -> None:
        if any((state, port) in self._states for state in ("dead", "paused") for port in nodes):
            raise LocalServerError("a fault has killed or paused one of these nodes. Heal that fault instead")
        for port in nodes:
            self._start_again(port)

    def restart_proxy(self) -> None:
        if not isinstance(self._group, LocalSentinels) or proxy_url(self._group) is None:
            raise LocalServerError("these servers have no proxy. Start them with --proxy")
        self._group.restart_proxy()

    def move_slot(self, key: str, to: int | None = None) -> Result:
        return {"primary": self._cluster().move_slot(key, to).name}

    def add_primary(self) -> Result:
        self._require_whole("a new primary")
        return {"primary": self._cluster().add_primary().name}

    def _cluster(self) -> LocalCluster:
        if not isinstance(self._group, LocalCluster):
            raise LocalServerError("this fault needs a cluster. Start the servers with --cluster")
        return self._group

    def _require_whole(self, change: str) -> None:
        """The kit waits for healthy servers after these changes, so it would make them and then fail."""
        if not self._group.is_whole:
            raise LocalServerError(f"{change} needs all servers and the links between them. Heal their faults first")

    @contextlib.contextmanager
    def _held(self, state: str, nodes: Sequence[int] | None, cause: Callable[[int], Effect]) -> Iterator[None]:
        """Hold a state of these servers, by default of all running nodes."""
        servers = {server.address.port: server for server in self._group.servers}
        ports = nodes or [port for port, each in servers.items() if not each.is_sentinel and each.state == "running"]
        if not ports:
            raise LocalServerError("no node is running")
        for port in ports:
            if state != "dead" and (state, port) not in self._states and servers[port].state != "running":
                raise LocalServerError(f"{servers[port].name} is {servers[port].state}")
        with contextlib.ExitStack() as releases:
            for port in ports:
                held = self._states.get((state, port)) or _State(partial(cause, port))
                # `trivet restart` or `trivet resume` can have ended a state that a fault still holds.
                if not held.holders or (state in ("dead", "paused") and servers[port].state not in (state, "dead")):
                    held.undo.enter_context(held.cause())
                    self._states[state, port] = held
                held.holders += 1
                releases.callback(self._release, (state, port))
            yield

    def _release(self, key: tuple[str, int]) -> None:
        self._states[key].holders -= 1
        if not self._states[key].holders:
            self._states.pop(key).undo.close()

    def _revive(self, port: int) -> None:
        is_dead = any(server.address.port == port and server.state == "dead" for server in self._group.servers)
        if is_dead and not self.is_closing:
            self._start_again(port)

    def _start_again(self, port: int) -> None:
        self._group.restart(port)
        for state in _LOST_AT_START:
            if held := self._states.get((state, port)):
                held.undo.close()
                held.undo.enter_context(held.cause())

    def _shift_clocks(self, ports: Sequence[int], seconds: int) -> None:
        for port in ports:
            self._clocks_s[port] = self._clocks_s.get(port, 0) + seconds
            self._group.set_clock(port, self._clocks_s[port])


def proxy_url(group: BreakableGroup) -> str | None:
    """Return the URL of the group's proxy, or None if it has none."""
    with contextlib.suppress(LocalServerError):
        if isinstance(group, LocalSentinels):
            return group.proxy_url
    return None


@contextlib.contextmanager
def _between(begin: Callable[[int], None], end: Callable[[int], None], port: int) -> Iterator[None]:
    begin(port)
    try:
        yield
    finally:
        end(port)


def _summed(faults: Sequence[Delays]) -> Delays:
    """Return the delay of each link. A link is cut if any fault cuts it."""
    total: dict[tuple[int, int], int | None] = {}
    for delays in faults:
        for link, delay_ms in delays.items():
            earlier_ms = total.get(link, 0)
            total[link] = None if delay_ms is None or earlier_ms is None else earlier_ms + delay_ms
    return total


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
        front = urlsplit(proxy_url(self._group) or "").port or endpoint_port_of(self._group)
        return ports if front is None else ports | {front: False}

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
