"""The common part of all local servers: tests start, break and restore them.

Their back end runs them, and their environment gives them ports and files. They end when this process ends.
"""

import contextlib
import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Self, TypeVar
from urllib.parse import quote

import attrs

from trivet_deploy.errors import LocalServerError, require_unix
from trivet_deploy.faults.links import Links
from trivet_deploy.faults.rules import CLIENTS, Delays, LinkFaults
from trivet_deploy.model import readiness
from trivet_deploy.model.info import MODE_SETTING, SYNC
from trivet_deploy.model.settings import Shape
from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.backends.backend import Backend, ServerSpec
from trivet_deploy.servers.backends.redis import RedisBackend
from trivet_deploy.servers.backends.trivet import TrivetBackend
from trivet_deploy.servers.control import Instance
from trivet_deploy.servers.launcher.certificates import NoCertificates, make_certificates
from trivet_deploy.servers.launcher.plan import (
    CERTIFICATE,
    CERTIFICATE_FOLDER,
    KEY,
    PLANNED_SETTINGS,
    ClusterPlan,
    NodePlan,
    Options,
    SentinelPlan,
    ServerPlan,
    make_plan,
    node_config,
    proxy_config,
    proxy_on,
    sentinel_config,
    sync_obstacle,
    upstream_lines,
)
from trivet_deploy.servers.supervisor.processes import ProcessId
from trivet_deploy.testing.blocks import Block
from trivet_deploy.testing.environment import Environment
from trivet_deploy.testing.servers import Node, Server, first_problem
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.config_text import config_lines, setting_lines
from trivet_wire.process.portable import IS_WINDOWS

# `trivet` for processes, `embedded`, `simulated`, the name or path of redis-server or valkey-server, or a back end.
ServerKind = str | os.PathLike[str] | Backend
DEFAULT_SERVER = "embedded" if IS_WINDOWS else TrivetBackend.name
# A method that ends a fault, and its argument.
Repair = tuple[Callable[[Any], None], object]
_NodeOrPort = TypeVar("_NodeOrPort", bound=Node | int)
_LOGS_SHOWN_MAX = 12
_PORT_MAX = 65535
_POLL_SHARE = 0.2
_POLL_MAX_S = 0.05


class ServerGroup(ABC):
    """Servers start with start(), `with` or `async with`, and end at the latest with this process.

    Methods take a node as `Node` or as its port, and the port of a sentinel works too. A `LocalServer` has only one
    node, so there you can leave it out. All methods raise LocalServerError if they cannot do what you ask.

    A method that returns a `Block` causes its fault for the time of a `with` block. In asyncio and trio, write
    `async with`, so that the event loop continues meanwhile. Each block ends its own fault. The last open block of a
    kill, pause, partition or full disk calls restore().
    """

    # Whether servers and clients connect through a relay, which causes the faults of links. Set it before start().
    uses_links = True
    # Whether each server has a clock of its own, for set_clock(). Set it before start().
    uses_clocks = False
    # Whether clients reach the proxy through the relay, too, so that a drill sees their side. Set it before start().
    relays_proxy = False
    # Whether the relay offers TLS to clients, with new certificates, as for `--tls`. Set it before start().
    uses_tls = False
    _bridge: str | None = None

    def __init__(
        self,
        shape: Shape,
        settings: Mapping[str, str | int] | None,
        password: str,
        server: ServerKind,
        seed: int | None,
    ) -> None:
        self.backend = _backend_of(server, seed)
        self.environment = self.backend if isinstance(self.backend, Environment) else Environment()
        self.seed = seed
        self._links: LinkFaults | None = None
        self._delays: Delays = {}
        self._shape = shape
        self._chosen_ports: list[int] = []
        # Without chosen ports, the servers take those of these that are free.
        self._preferred_ports: Sequence[int] = ()
        self._is_sync = False
        # The repairs that the open `with` blocks will need.
        self._open_repairs: list[Repair] = []
        self._password = password
        # The name under which sentinels know the primary, if not the plan's, and their own password.
        self._monitored_name = self._sentinel_password = ""
        self._chosen_settings = {name.lower() for name in settings or {}}
        if fixed := PLANNED_SETTINGS.keys() & self._chosen_settings:
            hint = ". For a password, there is `password`" if min(fixed) in ("requirepass", "masterauth") else ""
            raise LocalServerError(f"settings cannot contain {min(fixed)}{hint}")
        try:
            self._settings = setting_lines(settings or {})
        except ValueError as error:
            raise LocalServerError(str(error)) from error
        if password:
            self._settings += config_lines(("requirepass", password), ("masterauth", password))
        # The servers by port, in the order of their start.
        self._servers: dict[int, Server] = {}
        # Whether a `trivet proxy` starts in front of them. It is none of `_servers`, because faults stay behind it.
        self._has_proxy = False
        self._front: Server | None = None

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        try:
            return await self.environment.call_async(self.start)
        except BaseException as error:
            if not isinstance(error, Exception):
                # asyncio has cancelled the task while the servers started.
                self.close()
            raise

    async def __aexit__(self, *_: object) -> None:
        await self.environment.call_async(self.close)

    def start(self) -> Self:
        """Start the servers, and return when they are healthy."""
        if self._servers:
            raise LocalServerError("these servers have been started already; close() ends them")
        try:
            with self.environment.uninterrupted():
                self._launch()
            self.wait_healthy()
        except BaseException as error:
            ended = [server for server in self._processes() if server.state == "dead"]
            log = ended[0].log_tail() if ended else ""
            self.close()
            if ended and isinstance(error, LocalServerError):
                raise LocalServerError(f"{ended[0].name} has ended during its start. {log}") from None
            raise
        return self

    def close(self) -> None:
        """End all servers and delete their files."""
        if self._links is not None:
            self._links.close()
            self._links = None
        self.backend.close()
        self._servers.clear()
        self._front = None
        self._delays = {}
        self.environment.close()

    def replace_by(self, other: Self) -> None:
        """End the servers, and start those of `other` under this object. `other` must not have been started."""
        self.close()
        vars(self).update(vars(other))
        self.start()

    @property
    def url(self) -> str:
        """`redis://host:port` of a running node, for any client."""
        running = next((server for server in self._nodes() if server.state == "running"), None)
        if running is None:
            raise LocalServerError("no node is running; start() starts them, restore() brings dead ones back")
        return self._url(running)

    @property
    @abstractmethod
    def nodes(self) -> list[Node]:
        """All nodes with their current roles, without the sentinels."""

    @property
    def servers(self) -> Sequence[Server]:
        """Return nodes and sentinels, in the order of their first start."""
        return list(self._servers.values())

    @property
    def time_limit_s(self) -> float:
        """For how many virtual seconds simulated servers may work before a test fails. Skipped time does not count."""
        return self.environment.time_limit_s

    @time_limit_s.setter
    def time_limit_s(self, seconds: float) -> None:
        if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not seconds > 0:
            raise LocalServerError(f"time_limit_s is a number above 0, not {seconds!r}")
        self.environment.time_limit_s = seconds

    def kill(self, node: Node | int | None = None) -> None:
        """End a node at once with SIGKILL, as in a crash."""
        self._process(node).kill()

    def pause(self, node: Node | int | None = None) -> None:
        """Stop a node with SIGSTOP. Its connections stay open, but it does not answer."""
        self._process(node).pause()

    def resume(self, node: Node | int | None = None) -> None:
        """Let a paused node continue."""
        self._process(node).resume()

    def restart(self, node: Node | int | None = None) -> None:
        """Start a node again with its data, and return when it answers. If it runs, end it with SIGTERM first.

        The call waits while the node saves. If the node makes no progress, it kills it and raises LocalServerError.
        """
        self._process(node).restart()

    def fill_disk(self, node: Node | int | None = None) -> None:
        """Let all writes of a node to files fail, until free_disk(), restart() or restore()."""
        server = self._server(node)
        server.require_running()
        self.environment.fill_disk(server.process)

    def free_disk(self, node: Node | int | None = None) -> None:
        """End the fault of fill_disk()."""
        self.environment.free_disk(self._server(node).process)

    def set_clock(self, node: Node | int, seconds: int) -> None:
        """Set the clock of one node `seconds` ahead, until restore(). The node follows within a second."""
        if not self.uses_clocks:
            raise LocalServerError("these servers share the machine's clock; set `uses_clocks` before start()")
        self.environment.set_clock(self._server(node).folder, seconds)

    def set_delays(self, delays: Delays) -> None:
        """Replace the delays of all links. They are in ms by the ports of sender and receiver; None cuts the link."""
        if self.backend.has_own_network:
            self.backend.isolate(self._isolated_by(delays))
        elif delays or self._links is not None:
            self._relay().set_delays(delays)
        self._delays = delays

    def killed(self, node: Node | int | None = None) -> Block[Node | int]:
        """Kill a node for the time of a `with` block."""
        return self._killed(lambda: self._only_node() if node is None else node)

    def paused(self, node: Node | int | None = None) -> Block[Node | int]:
        """Pause a node for the time of a `with` block."""
        return self._paused(lambda: self._only_node() if node is None else node)

    def restore(self) -> None:
        """End all faults, start dead nodes again, and wait until all are healthy."""
        self.set_delays({})
        for server in self._servers.values():
            self.environment.free_disk(server.process)
            if self.uses_clocks:
                self.environment.set_clock(server.folder, 0)
            if server.state == "paused":
                self.resume(server.address.port)
        self._start_again([server for server in self._servers.values() if server.state == "dead"])
        if self._front is not None and self._front.state == "paused":
            self.resume(self._front.address.port)
        if self._front is not None and self._front.state == "dead":
            self._start_again([self._front])
        self.wait_healthy()

    def wait_healthy(self, timeout_s: float | None = None) -> None:
        """Return when all nodes run, have their roles, know each other, and name their replicas to clients.

        By default, wait for 30 seconds, or for a second for each server if that is longer.
        """
        if not self._servers:
            raise LocalServerError("there are no servers; start() starts them")
        self._wait_until(lambda: self._problem() or self._sync_problem(), self._processes(), timeout_s)

    def flush(self) -> None:
        """Delete all keys, search indexes and functions."""
        for node in self.nodes:
            if node.role == "primary" and node.state == "running":
                self._server(node).ask("data", _flush)

    def new_logs(self) -> dict[str, str]:
        """Return what each server has logged since the last call, by name. Silent servers are left out."""
        logs = {server.name: server.new_log() for server in self._processes()}
        return {name: text for name, text in logs.items() if text}

    def log(self, node: Node | int | None = None) -> str:
        """Return what a node has logged."""
        return self._server(node).log()

    @abstractmethod
    def _problem(self) -> str:
        """Return why the servers are not healthy, or an empty text if they are."""

    def _use_ports_from(self, first: int | None) -> None:
        """Let the servers take consecutive ports. With None, they take free ones. Raises LocalServerError."""
        if first is None:
            return
        count = self._port_count()
        highest = _PORT_MAX + 1 - count - (BUS_PORT_OFFSET if self._shape.is_cluster else 0)
        if type(first) is not int or not 1 <= first <= highest:
            raise LocalServerError(f"port is a number from 1 to {highest}, or None for free ports, not {first!r}")
        self._chosen_ports = list(range(first, first + count))

    def _port_count(self) -> int:
        return self._shape.node_count + self._shape.sentinels + self._has_proxy

    def _use_sync(self, settings: Mapping[str, str | int] | None) -> None:
        """Let the nodes start with synchronous replication. Raises LocalServerError if they cannot."""
        if not self.backend.is_trivet:
            raise LocalServerError(f"{self.backend.name} has no synchronous replication; sync needs server='trivet'")
        if obstacle := sync_obstacle(self._shape, (settings or {}).items()):
            raise LocalServerError(obstacle)
        # A test must find what its application finds on Redis, whose nodes have their own users.
        self._settings += config_lines((MODE_SETTING, SYNC), ("acl-shared", (settings or {}).get("acl-shared", "no")))
        self._is_sync = True

    def _sync_problem(self) -> str:
        members = self._nodes() if self._is_sync else ()
        return first_problem(members, lambda node: readiness.member_problem(node.replication()))

    def _killed(self, find: Callable[[], _NodeOrPort]) -> Block[_NodeOrPort]:
        return Block(lambda: self._broken(find(), self.kill, self._revive), self.environment)

    def _paused(self, find: Callable[[], _NodeOrPort]) -> Block[_NodeOrPort]:
        return Block(lambda: self._broken(find(), self.pause, self.resume), self.environment)

    @contextlib.contextmanager
    def _broken(
        self, node: _NodeOrPort, cause: Callable[[int], None], end: Callable[[int], None]
    ) -> Iterator[_NodeOrPort]:
        port = self._server(node).address.port
        with self._repaired([(end, port)]):
            cause(port)
            yield node

    @contextlib.contextmanager
    def _repaired(self, repairs: Sequence[Repair]) -> Iterator[None]:
        """End the faults of a block that no other block has. The last open block calls restore()."""
        self._open_repairs += repairs
        try:
            yield
        finally:
            for repair in repairs:
                self._open_repairs.remove(repair)
            if self._open_repairs:
                for end, argument in (repair for repair in repairs if repair not in self._open_repairs):
                    end(argument)
            else:
                self.restore()

    def _revive(self, port: int) -> None:
        if self._server(port).state == "dead":
            self.restart(port)

    def _sentinel_problem(self, replicas: int) -> str:
        """Return why a sentinel is not ready, or an empty text. It must know so many replicas of each primary."""
        counts = self._shape.primaries, replicas, self._shape.sentinels
        return first_problem(
            self._sentinels(), lambda each: readiness.sentinel_problem(each.call("SENTINEL", "MASTERS"), *counts)
        )

    def _node_files(self, plan: ClusterPlan) -> Mapping[str, Mapping[str, str]]:
        """Return the contents of further files by their names, for each node by its name."""
        return {}

    def _isolated_by(self, delays: Delays) -> set[int]:
        """Return the ports of the servers whose links are all cut. Raises LocalServerError for other delays."""
        ends = {CLIENTS, *self._servers}
        ports = {port for port in self._servers if all(delays.get((port, end), 0) is None for end in ends - {port})}
        if any(ports.isdisjoint(link) for link in delays):
            raise LocalServerError(f"{self.backend.name} can only cut all links of a server, not single ones")
        return ports

    def _take_free_ports(self) -> list[int]:
        ports = []
        for port in self._preferred_ports[: self._port_count()]:
            with contextlib.suppress(LocalServerError):
                self.environment.claim_ports([port], self._shape.is_cluster)
                ports.append(port)
        return sorted(ports + self.environment.reserve_ports(self._port_count() - len(ports)))

    def _launch(self) -> None:
        shape = self._shape
        if ports := self._chosen_ports:
            self.environment.claim_ports(ports, shape.is_cluster)
        else:
            ports = self._take_free_ports()
        plan = make_plan(shape, ports[: shape.node_count], ports[shape.node_count :][: shape.sentinels])
        if (self.uses_links or self.uses_tls) and not self.backend.has_own_network:
            self._links = self.environment.open_links()
        if self._bridge is not None:
            self._relay_process("Docker's bridge").open_bridge(self._bridge, [each.port for each in plan.sentinels])
        if self.uses_tls:
            self._offer_tls()
        for name, files in self._node_files(plan).items():
            for file, text in files.items():
                self.environment.write(self.environment.folder() / name / file, text)
        self._add_servers(plan, plan.servers)
        if self._has_proxy:
            self._add_front(plan, proxy_on(ports[-1]))

    def _offer_tls(self) -> None:
        relay, folder = self._relay_process("TLS", "WSL or the container image"), self.environment.folder()
        try:
            make_certificates(folder, [LOOPBACK, "localhost", *filter(None, [self._bridge])])
        except (NoCertificates, OSError) as error:
            raise LocalServerError(str(error)) from error
        relay.accept_tls(folder / CERTIFICATE_FOLDER / CERTIFICATE, folder / CERTIFICATE_FOLDER / KEY)
        self.relays_proxy = True

    def _relay_process(self, purpose: str, instead: str = "the proxy, or WSL") -> Links:
        require_unix(f"{purpose} in front of the servers", instead)
        if not isinstance(self._links, Links):
            raise LocalServerError(
                f"{purpose} needs servers that are processes on this machine, and Linux or the address ::1. "
                f"These are {self.backend.name!r}"
            )
        return self._links

    def _add_front(self, plan: ClusterPlan, proxy: ServerPlan) -> None:
        """Start `trivet proxy`. It reaches the servers as any client does, and so meets the faults of clients."""
        config = self.environment.folder() / proxy.name / "server.conf"
        lines = upstream_lines(plan, self._monitored_name)
        lines += [("sentinel-pass", self._sentinel_password)] if self._sentinel_password else []
        host = LOOPBACK
        if self.relays_proxy and self._links is not None:
            host = self._links.direct_host(proxy.port)
            lines.append(("bind", host))
        self.environment.write(config, proxy_config(proxy, config.parent) + config_lines(*lines))
        spec = ServerSpec(proxy.name, proxy.port, is_sentinel=False, config_path=config, is_proxy=True)
        (process,) = self._start([spec])
        self._front = self._new_server(spec, process, self._password, host)

    def _add_servers(self, plan: ClusterPlan, servers: Sequence[ServerPlan]) -> None:
        """Write the configuration files of new servers, and start them."""
        specs = [self._prepare(server, plan) for server in servers]
        for spec, process in zip(specs, self._start(specs), strict=True):
            password = self._sentinel_password if spec.is_sentinel else self._password
            host = self._links.direct_host(spec.port) if self._links else LOOPBACK
            self._servers[spec.port] = self._new_server(spec, process, password, host)

    def _new_server(self, spec: ServerSpec, process: Instance, password: str, host: str) -> Server:
        return Server(spec, self.backend, self.environment, process, self._links, self._bring_back, password, host)

    def _bring_back(self, server: Server) -> None:
        self._start_again([server])
        self._wait_until(lambda: "" if server.is_ready() else f"{server.name} does not answer", [server])

    def _start(self, specs: Sequence[ServerSpec]) -> Sequence[Instance]:
        if any(spec.is_proxy for spec in specs):
            # The proxy always starts alone. The relay does not learn its process, and so takes it for a client.
            if self.relays_proxy and self._links is not None:
                self._links.expect({specs[0].port: False})
            return self.backend.start(specs)
        specs = [spec if spec.is_sentinel else attrs.evolve(spec, options=self._start_options()) for spec in specs]
        if self._links is None or not specs:
            return self.backend.start(specs)
        self._links.expect({spec.port: self._shape.is_cluster and not spec.is_sentinel for spec in specs})
        started = self.backend.start(specs)
        pairs = zip(specs, started, strict=True)
        self._links.follow({spec.port: process.pid for spec, process in pairs if isinstance(process, ProcessId)})
        return started

    def _start_options(self) -> tuple[str, ...]:
        """Return the options for a node that starts now."""
        return ()

    def _relay(self) -> LinkFaults:
        if not self._servers:
            raise LocalServerError("there are no servers; start() starts them")
        if self._links is None:
            raise LocalServerError(
                "this fault needs the relay in front of the servers. There is none in Docker, without `uses_links`, "
                "or on a system whose only loopback address is 127.0.0.1"
            )
        return self._links

    def _prepare(self, server: ServerPlan, plan: ClusterPlan) -> ServerSpec:
        folder = self.environment.folder() / server.name
        config, text = folder / "server.conf", self._config(server, plan, folder)
        is_sentinel = isinstance(server, SentinelPlan)
        self.environment.write(config, self._links.adapted(text, server.port, is_sentinel) if self._links else text)
        number = sum(other.port <= server.port for other in (plan.sentinels if is_sentinel else plan.nodes))
        name = self.backend.server_name("sentinel" if is_sentinel else "node", number, server.port)
        environment = self.environment.prepare_clock(folder) if self.uses_clocks else {}
        return ServerSpec(name, server.port, is_sentinel, config, environment=environment)

    def _config(self, server: ServerPlan, plan: ClusterPlan, folder: Path) -> str:
        if isinstance(server, SentinelPlan):
            name = self._monitored_name or plan.monitored_name
            guard = [("requirepass", self._sentinel_password)] if self._sentinel_password else []
            login = [("sentinel", "auth-pass", name, self._password)] if self._password else []
            # By default, Redis' sentinels wait for six minutes after a split vote.
            retry = [] if self.backend.is_trivet else [("sentinel", "failover-timeout", name, 10_000)]
            return sentinel_config(server, plan, folder, name) + config_lines(*guard, *login, *retry)
        assert isinstance(server, NodePlan)
        return node_config(server, plan, folder) + self.backend.default_settings + self._settings

    def _start_again(self, servers: Sequence[Server]) -> None:
        with self.environment.uninterrupted():
            for server, process in zip(servers, self._start([server.spec for server in servers]), strict=True):
                server.process = process
                server.is_paused = False
                server.on_resume.clear()

    def _wait_until(
        self, problem: Callable[[], str], servers: Sequence[Server], timeout_s: float | None = None
    ) -> None:
        """Wait until `problem` returns an empty text. Raise LocalServerError if one of the servers cannot answer."""
        timeout_s = max(self.backend.timeout_s, len(self._servers)) if timeout_s is None else timeout_s
        started_s = self.environment.monotonic_s()
        while reason := problem():
            for server in servers:
                server.require_running()
            waited_s = self.environment.monotonic_s() - started_s
            if waited_s > timeout_s:
                shown = sorted(servers, key=lambda server: server.name not in reason)[:_LOGS_SHOWN_MAX]
                logs = "\n".join(server.log_tail() for server in shown)
                raise LocalServerError(f"not healthy after {timeout_s:g} s: {reason}. The ends of the logs:\n{logs}")
            # Asking is work for the servers, too. So a long wait asks less often.
            self.environment.sleep(max(self.backend.poll_interval_s, min(waited_s * _POLL_SHARE, _POLL_MAX_S)))

    def _url(self, server: Server) -> str:
        return self._url_at(server.address.port)

    def _url_at(self, port: int) -> str:
        login = f":{quote(self._password, safe='')}@" if self._password else ""
        return f"{'rediss' if self.uses_tls else 'redis'}://{login}{LOOPBACK}:{port}"

    def _processes(self) -> list[Server]:
        """Return all servers, and `trivet proxy` if there is one."""
        return [*self._servers.values(), *([] if self._front is None else [self._front])]

    def _nodes(self) -> list[Server]:
        """Return all servers except the sentinels."""
        return [server for server in self._servers.values() if not server.is_sentinel]

    def _sentinels(self) -> list[Server]:
        return [server for server in self._servers.values() if server.is_sentinel]

    def _only_node(self) -> Node:
        """Return the node that is meant if the caller names none."""
        if len(self._servers) > 1:
            raise LocalServerError("there are several servers: name one of `nodes`, or its port")
        if not self._servers:
            raise LocalServerError("there is no server before start() and after close()")
        return self.nodes[0]

    def _process(self, node: Node | int | None) -> Server:
        """Return what _server() returns, or the proxy if `node` is its port."""
        return self._front if self._front is not None and node == self._front.address.port else self._server(node)

    def _server(self, node: Node | int | None) -> Server:
        port = self._only_node().port if node is None else getattr(node, "port", node)
        if not isinstance(port, int):
            raise LocalServerError(f"a node is one of `nodes` or its port, not {node!r}")
        if port not in self._servers:
            known = ", ".join(map(str, self._servers)) or "none before start() and after close()"
            raise LocalServerError(f"there is no server on port {port}. The ports are: {known}")
        return self._servers[port]


def processes_of(group: ServerGroup) -> list[Server]:
    """Return the nodes and sentinels of a group, and then its proxy if it has one."""
    return group._processes()


def listen_on_bridge(group: ServerGroup, host: str) -> None:
    """Let containers reach a group at this address of Docker's bridge. It must use links, and not have started."""
    group._bridge = host


def protect_sentinels(group: ServerGroup) -> None:
    """Give the sentinels the password of the nodes. Call this before the group starts."""
    group._sentinel_password = group._password


def use_shape(group: ServerGroup, shape: Shape) -> None:
    """Give a group the shape of a deployment, with its limits of silence. Call this before the group starts."""
    group._shape = shape


def plan_of(group: ServerGroup) -> ClusterPlan:
    """Return the current servers of a group, in the form in which `trivet up` describes its own."""
    servers = processes_of(group)
    return ClusterPlan(
        group._shape,
        tuple(NodePlan(each.name, each.address.port) for each in group.servers if not each.is_sentinel),
        tuple(SentinelPlan(each.name, each.address.port) for each in servers if each.is_sentinel),
        Options(password=group._password),
        proxies=tuple(proxy_on(each.address.port) for each in servers if each.spec.is_proxy),
    )


def _flush(server: Server) -> None:
    server.call_all(("FLUSHALL",), ("FUNCTION", "FLUSH"))


def _backend_of(server: ServerKind, seed: int | None) -> Backend:
    if seed is not None and (not isinstance(seed, int) or isinstance(seed, bool) or seed < 0):
        raise LocalServerError(f"a seed is a number from 0, not {seed!r}")
    if isinstance(server, Backend):
        return server
    if server == "embedded":
        from trivet_deploy.testing.in_process.embedded.backend import EmbeddedBackend  # noqa: PLC0415

        return EmbeddedBackend()
    if server == "simulated":
        require_unix("the simulation, in which seeds run,", "chaos() on embedded servers, or WSL")
        # This imports the node and the sentinel, which takes half a second.
        from trivet_deploy.testing.in_process.simulated.runner import SimulatedBackend  # noqa: PLC0415

        return SimulatedBackend(seed or 0)
    return TrivetBackend() if server == TrivetBackend.name else RedisBackend(os.fspath(server))
