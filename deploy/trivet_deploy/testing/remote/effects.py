"""What each fault of the table does to the servers.

In Python, faults are nested `with` blocks, and the last one restores everything. Over HTTP they end in any order, and
the end of one must leave the others as they are. So a fault does not own a state such as "this node is paused": it is
one of the state's holders, and the last holder ends it. Delays and clocks are the sum of what the faults ask for.
"""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, Final

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults import refusals
from trivet_deploy.faults.rules import Delays
from trivet_deploy.faults.table import RequestError
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.standalone import LocalSentinels

# What a fault tells its caller.
Result = dict[str, Any]
Effect = contextlib.AbstractContextManager[Result | None]
# The states that a new process must get again. The pause is last, because a paused node takes no settings.
_LOST_AT_START: Final = (*refusals.SETTINGS, "disk full", "paused")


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
