"""The faults of links, replies, errors and time, which all local servers have, and the clean start after them."""

import contextlib
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from typing import Self

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults import refusals
from trivet_deploy.faults.insight import Insight
from trivet_deploy.faults.links import Links
from trivet_deploy.faults.rules import Rule
from trivet_deploy.model.info import stream_offset
from trivet_deploy.model.settings import Shape
from trivet_deploy.testing.blocks import Block, block
from trivet_deploy.testing.chaos.director import Chaos, run_chaos
from trivet_deploy.testing.chaos.stage import Setting
from trivet_deploy.testing.chaos.story import Story
from trivet_deploy.testing.group import ServerGroup, ServerKind
from trivet_deploy.testing.reset import CLOCK_SETTING, Baseline, settings_changed
from trivet_deploy.testing.servers import Node, Server, failing_as
from trivet_deploy.testing.workers import Worker
from trivet_wire.config_text import config_lines
from trivet_wire.connection import ErrorReply
from trivet_wire.units import MS_PER_S

# One or more nodes, each as `Node` or as its port.
Nodes = Node | int | Iterable[Node | int]

_AHEAD_MAX_S = timedelta(days=36525).total_seconds()
# Otherwise the command that moves the clock would count as a slow one.
_UNMEASURED: Mapping[str, str | int] = {
    "slowlog-log-slower-than": -1,
    "latency-monitor-threshold": 0,
    "latency-tracking": "no",
}


class BreakableGroup(ServerGroup):
    """`nodes` is one node or several. Where it is optional, the default is all nodes, without the sentinels.

    The faults apply to any client, also to one that is connected already.
    """

    def __init__(
        self,
        shape: Shape,
        settings: Mapping[str, str | int] | None,
        password: str,
        server: ServerKind,
        seed: int | None,
    ) -> None:
        super().__init__(shape, settings, password, server, seed)
        if self.backend.is_trivet:
            self._settings += config_lines(("enable-test-clock", "yes"))
        self._baselines: dict[int, Baseline] = {}
        # How far the clocks of the nodes are ahead. None: they have never moved.
        self._ahead_ms: int | None = None
        self._story = Story()
        self._workers: list[Worker] = []

    def start(self) -> Self:
        super().start()
        try:
            with failing_as("cannot read the settings of the new servers"):
                self._baselines = {port: Baseline(server) for port, server in self._servers.items()}
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        try:
            self._stop_workers()
        finally:
            super().close()
            self._ahead_ms = None
            self._story = Story()

    @property
    def url(self) -> str:
        """`redis://host:port` of a running node, for any client. In chaos(), that of the first node if none runs."""
        nodes = self._nodes()
        is_in_chaos = self._links is not None and self._links.observer is not None
        return self._url(nodes[0]) if is_in_chaos and all(each.state != "running" for each in nodes) else super().url

    @property
    def is_whole(self) -> bool:
        """Whether all servers run, and no link between them is cut or slow."""
        return not self._delays and all(server.state == "running" for server in self.servers)

    @block
    def chaos(
        self, *, kinds: Iterable[str] | None = None, rate: float = 0.1, only: Iterable[int] | None = None
    ) -> Iterator[Chaos]:
        """Draw faults from the seed, and aim them at the commands of clients. The end of the block heals all.

        kinds  some of "reply_lost", "request_lost", "clients_slow", "kill", "pause", "partition", "replicas_lagging",
               "failover" and "move_slot"; for the commands of a worker(), "worker_crash", "worker_pause" and
               "worker_clock"; and the faults of data, "eviction" and "expiry". The default is all that these servers
               survive, without those of data. A kind that they cannot have raises LocalServerError.
        rate   the share of commands that get a fault
        only   the numbers of the commands that keep their faults, from `Chaos.faults` of an earlier run

        A fault strikes before a request arrives, before its reply arrives, before the replicas have the write, or
        shortly after the reply. It lasts at most four times `down_after_ms`; a kill may also wait for the failover.

        - Faults respect the settings. With `appendonly no`, a killed primary stays down until a replica has replaced
          it. If no replica can, a kill loses the data, so it happens only if `kinds` names it.
        - Only one worker at a time is down or paused, and each such fault makes its next one rarer.
        - A command that has run 100 times over 20 seconds while nobody wrote gets no faults until the next write.
        - AUTH, PING, CLUSTER, CONFIG, SCRIPT, similar commands and those of a subscriber get no faults, and are left
          out of the story.
        - Unless the servers are simulated, the story has the commands in the order of their replies, and knows no lines
          of code, refused connections, expired keys or lost writes.
        """
        setting = Setting(self, self._shape, self._relay(), self._insight(), self._workers, self._chosen_settings)
        with run_chaos(setting, self._story, kinds=kinds, rate=rate, only=only) as chaos:
            yield chaos

    def worker(self, function: Callable[..., object], *arguments: object, name: str | None = None) -> Worker:
        """Start `function(*arguments)` as a process of the application, which chaos() can crash, pause and restart.

        The function runs on a thread, and should make its own clients. An `async def` runs in an event loop of its own:
        that of trio if the caller runs in trio, and otherwise that of asyncio. `name` is for the story.

        Only simulated servers have workers. All others raise LocalServerError. The workers end with the servers.
        """
        if (insight := self._insight()) is None:
            raise LocalServerError(
                f"worker() needs simulated servers, because only a simulation can crash or pause a thread. These are "
                f"{self.backend.name!r}. Use the marker trivet_seeds, `--trivet-server simulated` or server='simulated'"
            )
        self._workers.append(worker := Worker(insight, function, arguments, name))
        return worker

    def partition(self, nodes: Nodes, from_nodes: Nodes | None = None) -> None:
        """Cut the links between `nodes` and `from_nodes`, until heal() or restore(). Clients still reach all nodes.

        The default for `from_nodes` is all other nodes and sentinels.
        """
        self._change_links(nodes, from_nodes, None)

    def slow_down(self, nodes: Nodes, delay_ms: int, from_nodes: Nodes | None = None) -> None:
        """Deliver everything between `nodes` and `from_nodes` with a delay in both directions; see partition()."""
        self._change_links(nodes, from_nodes, _checked_delay(delay_ms))

    def heal(self) -> None:
        """End all partitions and delays between servers."""
        self.set_delays({})

    @block
    def partitioned(self, nodes: Nodes, from_nodes: Nodes | None = None) -> Iterator[Nodes]:
        """Call partition() for the time of a `with` block."""
        links = self._links_between(nodes, from_nodes)
        with self._repaired([(self._heal_link, link) for link in links]):
            self.set_delays({**self._delays, **dict.fromkeys(links)})
            yield nodes

    @block
    def reply_lost(self, command: str, nodes: Nodes | None = None, *, times: int = 1) -> Iterator[None]:
        """Let the next `times` such commands run, and close the client's connection in place of each reply.

        A command that the node redirects or refuses does not count, nor does a transaction that WATCH aborts. In a
        transaction, the reply to EXEC is lost. INCR and DECR include INCRBY and DECRBY, which redis-py sends instead.
        The end of the block raises LocalServerError if no reply was lost.
        """
        if not isinstance(command, str) or not 1 <= len(command.split()) <= 2:
            raise LocalServerError(f"name one command, such as 'INCR' or 'XGROUP CREATE', not {command!r}")
        if not isinstance(times, int) or times < 1:
            raise LocalServerError(f"times is a number from 1, not {times!r}")
        name = "|".join(command.lower().split())
        # The incr() and decr() of redis-py send INCRBY and DECRBY.
        names = [name, f"{name}by"] if name in ("incr", "decr") else [name]
        links, rule = self._relay(), Rule("lose", self._ports(nodes), commands=names, times=times)
        links.add(rule)
        try:
            yield
        finally:
            lost = links.remove([rule])
        if not lost:
            raise LocalServerError(f"no reply was lost: no client has run {command} in the block")

    def clients_slow(self, delay_ms: int, nodes: Nodes | None = None) -> Block[None]:
        """Delay each request to these nodes by `delay_ms`, and each reply too."""
        return self._ruled(Rule("delay", self._ports(nodes), _checked_delay(delay_ms)))

    def clients_silenced(self, nodes: Nodes | None = None) -> Block[None]:
        """Deliver nothing between clients and these nodes until the block ends. Connections stay open.

        A request that has timed out in the block can still run after it.
        """
        return self._ruled(Rule("delay", self._ports(nodes)))

    def clients_cut(self, nodes: Nodes | None = None) -> Block[None]:
        """Reset the connections of clients to these nodes, and each new one until the block ends."""
        return self._ruled(Rule("cut", self._ports(nodes)))

    @block
    def replicas_lagging(self, delay_ms: int | None = None, nodes: Nodes | None = None) -> Iterator[None]:
        """Let writes reach replicas `delay_ms` late. By default they arrive when the block ends.

        The replicas have caught up when the block begins, and when it has ended.
        """
        ports = self._ports(nodes)
        if not any(node.role == "replica" and node.port in ports for node in self.nodes):
            raise LocalServerError("none of these nodes is a replica")
        self._catch_up(ports)
        with self._ruled(Rule("lag", ports, None if delay_ms is None else _checked_delay(delay_ms))):
            yield
        self._catch_up(ports)

    @block
    def refusing(self, error: str, nodes: Nodes | None = None) -> Iterator[None]:
        """Answer clients with an error: "LOADING", "BUSY", "OOM", "READONLY" or "CLUSTERDOWN".

        The nodes refuse those commands that a node in this state refuses. No failover starts. A restart of a node ends
        its OOM and READONLY. INFO and ROLE do not show the state. After CLIENT REPLY OFF or SKIP, a connection gets no
        LOADING, BUSY or CLUSTERDOWN, and loses no replies by reply_lost().
        """
        if error not in refusals.ERRORS:
            raise LocalServerError(f"the error is one of {', '.join(refusals.ERRORS)}, not {error!r}")
        if error == "CLUSTERDOWN" and not self._shape.is_cluster:
            raise LocalServerError("only a cluster answers CLUSTERDOWN; use trivet_cluster or LocalCluster")
        nodes = None if nodes is None else self._ports(nodes)
        servers = self._running(nodes)
        with contextlib.ExitStack() as undo:
            with failing_as(f"cannot cause {error}"):
                if rule := refusals.refusal_rule(error, self._ports(nodes), lambda: servers[0].call("COMMAND")):
                    undo.enter_context(self._ruled(rule))
                for server in servers if error in refusals.SETTINGS else ():
                    undo.enter_context(settings_changed(server, refusals.SETTINGS[error]))
            yield

    @block
    def disk_full(self, nodes: Nodes | None = None) -> Iterator[None]:
        """Let all writes of these nodes to files fail, so that they soon answer MISCONF.

        If the nodes are processes, this works only on Linux.
        """
        ports = [server.address.port for server in self._running(nodes)]
        with self._repaired([(self.free_disk, port) for port in ports]):
            for port in ports:
                self.fill_disk(port)
            yield

    def advance_time(self, seconds: float | timedelta) -> None:
        """Move the clocks of all nodes forward, until clean(). It needs Trivet's servers, and no node may be paused.

        Keys, hash fields, TIME, the idle times of streams and the timeouts of blocking commands follow. No connection
        times out, no failover starts, and the clock of your application does not move.
        """
        if not self.backend.is_trivet or self.backend.has_own_network:
            raise LocalServerError(f"{self.backend.name} cannot move its clock; advance_time() needs server='trivet'")
        step_s = seconds.total_seconds() if isinstance(seconds, timedelta) else seconds
        ahead_ms = self._ahead_ms or 0
        if not isinstance(step_s, int | float) or not 0 <= step_s <= _AHEAD_MAX_S - ahead_ms / MS_PER_S:
            raise LocalServerError(f"time moves forward, by at most 100 years in all, not by {seconds!r} seconds")
        self._set_clocks(ahead_ms + round(step_s * MS_PER_S))

    def restore(self) -> None:
        """End the faults of servers and of the links between them, and wait until all are healthy.

        Faults that only clients notice end with their blocks. Connections that an endpoint has left on a replica are
        reset.
        """
        if self._links is not None:
            self._links.remove(rule for rule in self._links.rules if rule.kind in ("lag", "left"))
        super().restore()
        self._wait_until(self._disk_problem, self._nodes())

    def clean(self) -> bool:
        """Undo what a test has done, as the fixtures do before each test. Return False if only new servers help.

        Afterwards all nodes run, without keys, scripts, functions or faults, and with their first settings, users,
        slots and time.
        """
        if self._baselines.keys() != self._servers.keys():
            return False
        self._story = Story()
        self._stop_workers()
        try:
            if self._links is not None:
                self._links.remove(self._links.rules)
            # Settings come first, because they can keep servers from becoming healthy.
            stopped = [port for port, server in self._servers.items() if server.state != "running"]
            self._reset(self._servers.keys() - stopped)
            self.restore()
            self._reset(stopped)
            self.flush()
            if self._ahead_ms:
                self._set_clocks(0)
            self._reset_slots()
        except (LocalServerError, ErrorReply, OSError):
            return False
        return True

    def _insight(self) -> Insight | None:
        if self.backend.name != "simulated":
            return None
        from trivet_deploy.testing.in_process.simulated.insight import SimulatedInsight  # noqa: PLC0415 (it is slow)

        return SimulatedInsight(self.backend)

    def _stop_workers(self) -> None:
        """Raises the error of a worker if the test has not seen it."""
        workers, self._workers = self._workers, []
        with contextlib.ExitStack() as stops:
            for worker in workers:
                stops.callback(worker.stop)
                worker.kill()

    def _reset(self, ports: Iterable[int]) -> None:
        for port in ports:
            self.free_disk(port)
            self._baselines[port].reset()

    def _reset_slots(self) -> None:
        """Give each slot back to its first shard."""

    def _set_clocks(self, ahead_ms: int) -> None:
        servers = self._running([each.address.port for each in self._nodes() if each.state != "dead"] or None)
        self._ahead_ms = ahead_ms
        for server in servers:
            with failing_as(f"cannot move the clock of {server.name}"), settings_changed(server, _UNMEASURED):
                server.call("CONFIG", "SET", CLOCK_SETTING, ahead_ms)

    def _start_options(self) -> tuple[str, ...]:
        return () if self._ahead_ms is None else (f"--{CLOCK_SETTING}", str(self._ahead_ms))

    def _disk_problem(self) -> str:
        """Return which node has not noticed yet that its disk has space again, or an empty text."""
        for server in self._nodes():
            with contextlib.suppress(OSError, ErrorReply):
                try:
                    server.ping()
                except ErrorReply as error:
                    if error.code == "MISCONF":
                        if "RDB" in str(error):
                            # Otherwise the node would try again only at its next save point.
                            server.call("SAVE")
                        return f"{server.name} answers {error}"
        return ""

    def _catch_up(self, ports: Sequence[int]) -> None:
        """Wait until the replicas among these nodes have the writes so far, except those that a fault holds back."""
        held = {port for rule in self._relay().rules if rule.kind == "lag" for port in rule.ports}
        with failing_as("cannot wait for the replicas"):
            nodes = {server.address.port: server.replication() for server in self._running(None)}
            for port in (nodes.keys() & ports) - held:
                primary = nodes.get(followed.port) if (followed := nodes[port].followed) else None
                if primary is not None and primary.is_primary and (primary.address.port, port) not in self._delays:
                    self._wait_for_offset(self._server(port), stream_offset(primary.info))

    def _wait_for_offset(self, replica: Server, offset: int) -> None:
        def problem() -> str:
            now = replica.replication()
            has_all = now.is_primary or (now.is_linked and stream_offset(now.info) >= offset)
            return "" if has_all else f"{replica.name} lags behind"

        self._wait_until(problem, [replica])

    @block
    def _ruled(self, rule: Rule) -> Iterator[None]:
        links = self._relay()
        links.add(rule)
        try:
            yield
        finally:
            links.remove([rule])

    def _change_links(self, nodes: Nodes, from_nodes: Nodes | None, delay_ms: int | None) -> None:
        self.set_delays({**self._delays, **dict.fromkeys(self._links_between(nodes, from_nodes), delay_ms)})

    def _heal_link(self, healed: tuple[int, int]) -> None:
        self.set_delays({link: delay_ms for link, delay_ms in self._delays.items() if link != healed})

    def _links_between(self, nodes: Nodes, from_nodes: Nodes | None) -> list[tuple[int, int]]:
        if len(self._servers) == 1:
            raise LocalServerError("a single server has only links to clients; see clients_cut() and clients_slow()")
        ports = self._ports(nodes)
        others = set(self._ports(self._servers if from_nodes is None else from_nodes)).difference(ports)
        links = [ways for port in ports for other in others for ways in ((port, other), (other, port))]
        if not links:
            raise LocalServerError("there is no link between these nodes; each side needs a node of its own")
        return links

    def _ports(self, nodes: Nodes | None) -> list[int]:
        if nodes is None:
            return [server.address.port for server in self._nodes()]
        each = [nodes] if isinstance(nodes, Node | str) or not isinstance(nodes, Iterable) else nodes
        if not (ports := sorted({self._server(node).address.port for node in each})):
            raise LocalServerError("the list of nodes is empty; name at least one node")
        return ports

    def _running(self, nodes: Nodes | None) -> list[Server]:
        """Return these nodes, which must run. By default, return all that run."""
        servers = [self._server(port) for port in self._ports(nodes)]
        for server in () if nodes is None else servers:
            server.require_running()
        if not (running := [server for server in servers if server.state == "running"]):
            raise LocalServerError("no node is running; start() starts them, restore() brings dead ones back")
        return running


def relay_of(group: BreakableGroup) -> Links:
    """Return the relay in front of servers that are processes. Raises LocalServerError if there is none."""
    if not isinstance(links := group._relay(), Links):
        raise LocalServerError(f"{group.backend.name} servers have no relay")
    return links


def _checked_delay(delay_ms: int) -> int:
    if not isinstance(delay_ms, int | float) or not 0 <= delay_ms < math.inf:
        raise LocalServerError(f"a delay is a number of milliseconds from 0, not {delay_ms!r}")
    return delay_ms
