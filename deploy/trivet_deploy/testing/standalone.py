"""Servers without a cluster: a single node, and a primary with replicas and sentinels."""

import contextlib
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Final

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.endpoint import Endpoint
from trivet_deploy.faults.handover import REHEARSAL, hand_over
from trivet_deploy.faults.rules import ENDPOINT_FAILURES, Rule
from trivet_deploy.model import readiness
from trivet_deploy.model.info import pairs
from trivet_deploy.model.sample import read_role
from trivet_deploy.model.settings import Shape
from trivet_deploy.servers.launcher.plan import PRIMARY_NAME
from trivet_deploy.testing.blocks import Block, block
from trivet_deploy.testing.breakable import BreakableGroup
from trivet_deploy.testing.group import DEFAULT_SERVER, ServerKind
from trivet_deploy.testing.servers import Node, Server, failing_as, first_problem
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields

_PATIENT_DOWN_AFTER_MS: Final = 3_600_000
NO_ENDPOINT: Final = (
    "these servers have no endpoint. Use LocalSentinels(endpoint=True), the marker trivet_sentinels(endpoint=True), "
    "--trivet-endpoint or `trivet run --endpoint`"
)


class LocalServer(BreakableGroup):
    """One node on this machine.

    The arguments are as for `LocalCluster`. `down_after_ms` only sets how long the faults of chaos() last.
    """

    def __init__(
        self,
        *,
        settings: Mapping[str, str | int] | None = None,
        password: str = "",
        server: ServerKind = DEFAULT_SERVER,
        seed: int | None = None,
        port: int | None = None,
        down_after_ms: int = 1000,
    ) -> None:
        super().__init__(Shape(1, 0, 0, down_after_ms, is_cluster=False), settings, password, server, seed)
        self._use_ports_from(port)

    @property
    def nodes(self) -> list[Node]:
        return [server.describe("primary") for server in self._nodes()]

    @property
    def port(self) -> int:
        """The port of the node, on 127.0.0.1."""
        return self._only_node().port

    def _problem(self) -> str:
        return next((f"{server.name} does not answer" for server in self._nodes() if not server.is_ready()), "")


class LocalSentinels(BreakableGroup):
    """A primary with replicas, and sentinels that replace it when it fails, without a cluster.

    The arguments are as for `LocalCluster`. `settings` apply to the primary and its replicas.
    With `proxy`, a `trivet proxy` stands before them, at `proxy_url`. All faults happen behind it.
    With `endpoint`, `url` is one address that follows the primary, and resets its connections at a failover, like a
    managed service or HAProxy. `endpoint_port` does the same on a fixed port. Both need servers that are processes.
    `password` is that of the nodes, and `sentinel_password` that of the sentinels.
    """

    # The name by which clients ask the sentinels for the primary.
    service_name = PRIMARY_NAME

    def __init__(
        self,
        replicas: int = 1,
        sentinels: int = 3,
        down_after_ms: int = 1000,
        *,
        settings: Mapping[str, str | int] | None = None,
        password: str = "",
        server: ServerKind = DEFAULT_SERVER,
        sync: bool = False,
        seed: int | None = None,
        port: int | None = None,
        proxy: bool = False,
        service_name: str = PRIMARY_NAME,
        sentinel_password: str = "",
        endpoint: bool = False,
        endpoint_port: int | None = None,
    ) -> None:
        if not isinstance(service_name, str) or not re.fullmatch(r"[^\s,\"']+", service_name):
            raise LocalServerError(f"service_name is a word without commas and quotes, not {service_name!r}")
        if sentinels < 1:
            raise LocalServerError("at least one sentinel is needed to replace the primary")
        super().__init__(
            Shape(1, replicas, sentinels, down_after_ms, is_cluster=False), settings, password, server, seed
        )
        self.service_name = self._monitored_name = service_name
        self._sentinel_password = sentinel_password
        self._has_proxy = bool(proxy)
        self._use_ports_from(port)
        self._has_endpoint = bool(endpoint) or endpoint_port is not None
        self._endpoint_port = self._chosen_endpoint_port = endpoint_port
        if self._has_endpoint and proxy:
            raise LocalServerError("choose either the proxy, which hides a failover, or the endpoint, which does not")
        if endpoint_port is not None and (type(endpoint_port) is not int or not 1 <= endpoint_port < 2**16):
            raise LocalServerError(f"endpoint_port is a number from 1 to 65535, not {endpoint_port!r}")
        if endpoint_port in self._chosen_ports:
            raise LocalServerError(f"the endpoint cannot have port {endpoint_port}, which is that of a server")
        if sync:
            self._use_sync(settings)

    @property
    def url(self) -> str:
        """`redis://host:port` of the endpoint if there is one, and otherwise of the current primary."""
        return self._url_at(self.endpoint_port or self.primary.port)

    @property
    def endpoint_port(self) -> int | None:
        """The port of the endpoint, on 127.0.0.1. None without an endpoint, and before start()."""
        return self._endpoint_port if self._servers else None

    @property
    def proxy_url(self) -> str:
        """`redis://host:port` of the proxy, which stays the same through failovers. It needs `proxy=True`."""
        return self._url(self._started_front())

    def proxy_info(self) -> dict[str, str]:
        """Return the fields of the proxy's PROXY INFO, such as `total_receipts_used`."""
        front = self._started_front()
        with failing_as(f"{front.name} does not answer"):
            return info_fields(front.call("PROXY", "INFO"))

    def restart_proxy(self) -> None:
        """End the proxy with SIGTERM, start it again, and return when it knows the primary."""
        front = self._started_front()
        front.process.stop()
        self._start_again([front])
        self._wait_until(lambda: self._front_problem(self._primary_port()), [front])

    @property
    def sentinels(self) -> list[tuple[str, int]]:
        """The hosts and ports of the sentinels, as clients expect them."""
        return [(server.address.host, server.address.port) for server in self._sentinels()]

    @property
    def nodes(self) -> list[Node]:
        primary = self._primary_port()
        return [server.describe("primary" if server.address.port == primary else "replica") for server in self._nodes()]

    @property
    def primary(self) -> Node:
        """The primary. After a crash, that is a dead node until a replica has replaced it."""
        return self._server(self._primary_port()).describe("primary")

    def primary_killed(self) -> Block[Node]:
        """Kill the primary for the time of a `with` block."""
        return self._killed(lambda: self.primary)

    def primary_paused(self) -> Block[Node]:
        """Pause the primary for the time of a `with` block."""
        return self._paused(lambda: self.primary)

    @block
    def endpoint_failing(self, how: str) -> Iterator[None]:
        """Let the endpoint fail in one of the ways of a load balancer or a managed service.

        resets     it resets its connections, and accepts new ones only to reset them
        refuses    it resets its connections, and nothing listens at its port
        silent     it accepts connections, but delivers nothing. The end of the block resets them
        read-only  after a failover(), it still leads to the old primary, which answers READONLY. After the block, new
                   connections reach the new primary, but open ones stay on the replica until restore()
        """
        if how not in ENDPOINT_FAILURES:
            raise LocalServerError(f"how is one of {', '.join(ENDPOINT_FAILURES)}, not {how!r}")
        if not self._has_endpoint:
            raise LocalServerError(NO_ENDPOINT)
        if any(rule.kind == "endpoint" for rule in self._relay().rules):
            raise LocalServerError("the endpoint can fail in only one way at a time")
        if how == "read-only" and not (self._shape.replicas and self.is_whole):
            raise LocalServerError("read-only needs a replica, all servers, and the links between them")
        old = [self.primary.port] if how == "read-only" else []
        with self._ruled(Rule("endpoint", old, error=how)):
            if old:
                self._relay().add(Rule("left", old))
                self.failover()
            yield

    def failover(self) -> Node:
        """Let a replica take the place of the primary, as before maintenance. Return the new primary.

        No acknowledged write is lost. If the primary cannot hand over, for example because a replica lags by
        seconds, this raises LocalServerError. It also raises that error if the primary is dead or out of reach,
        although the sentinels may have replaced it by then.
        """
        old = self.primary
        sentinel = next((each for each in self._sentinels() if each.state == "running"), None)
        if sentinel is None:
            raise LocalServerError("no sentinel is running; restore() starts them again")
        with contextlib.nullcontext() if self.backend.is_trivet else self._patient_sentinels():
            try:
                self._wait_until(lambda: self._pursue_failover(sentinel, old), [sentinel])
            except LocalServerError:
                # The last attempt must not change the roles after the error.
                self._wait_until(lambda: self._pursue_failover(sentinel, old, may_begin=False), [sentinel])
                if self.primary.port == old.port or not self.backend.is_trivet:
                    raise
        self._wait_until(lambda: f"{old} is still the primary" if self.primary.port == old.port else "", [sentinel])
        with failing_as("the new primary does not answer"):
            info = info_fields(self._server(self.primary).call("INFO", "replication")) if self.backend.is_trivet else {}
        if info.get("last_switch") == "promotion" and info.get("replication_mode") != "sync":
            raise LocalServerError(f"the sentinels have replaced {old.name} before it could hand over")
        self.wait_healthy()
        return self.primary

    def wait_healthy(self, timeout_s: float | None = None) -> None:
        if self.backend.is_trivet:
            super().wait_healthy(timeout_s)
            return
        # The sentinels of Redis look for new replicas only every ten seconds.
        self._wait_until(lambda: self._set_periods(200), self.servers, timeout_s)
        try:
            super().wait_healthy(timeout_s)
        finally:
            self._set_periods(10_000)

    def _pursue_failover(self, sentinel: Server, old: Node, *, may_begin: bool = True) -> str:
        """Begin a failover of `old`, unless one runs or has replaced it. Return what to wait for, or an empty text.

        Soon after a replica has connected, the sentinel can refuse the failover, or give it up.
        """
        try:
            group = pairs(sentinel.call("SENTINEL", "MASTER", self.service_name))
            is_running = "failover_in_progress" in group["flags"]
            if int(group["port"]) != old.port or not (is_running or may_begin):
                return ""
            if not is_running:
                self._order_failover(sentinel, self._server(old))
        except (OSError, ErrorReply) as error:
            return f"{old.name} cannot hand over: {error}"
        return f"{old.name} has not handed over"

    def _order_failover(self, sentinel: Server, old: Server) -> None:
        if self.backend.is_trivet:
            sentinel.call("SENTINEL", "FAILOVER", self.service_name, "COORDINATED")
            return
        others = [each for each in self.servers if each is not old and each.state == "running"]
        replicas = {each.address: each.call for each in others if not each.is_sentinel}
        old.require_running()
        old.call_all(*REHEARSAL)
        with self.environment.uninterrupted():
            hand_over(old.call, replicas, [each.call for each in others if each.is_sentinel], self.service_name)

    @contextlib.contextmanager
    def _patient_sentinels(self) -> Iterator[None]:
        """Keep the sentinels from taking a primary that pauses its writes for failed: their failover loses writes."""
        name, option = self.service_name, "down-after-milliseconds"
        with failing_as("a sentinel does not take its timeout"), contextlib.ExitStack() as stack:
            for sentinel in self._sentinels():
                if sentinel.state == "running":
                    before = pairs(sentinel.call("SENTINEL", "MASTER", name))[option]
                    # Otherwise another thread has set it, and will restore it.
                    if int(before) != _PATIENT_DOWN_AFTER_MS:
                        stack.callback(sentinel.call, "SENTINEL", "SET", name, option, before)
                        sentinel.call("SENTINEL", "SET", name, option, _PATIENT_DOWN_AFTER_MS)
            yield

    def _launch(self) -> None:
        if not self._has_endpoint:
            super()._launch()
            return
        if (port := self._chosen_endpoint_port) is None:
            (port,) = self.environment.reserve_ports(1)
        else:
            try:
                self.environment.claim_ports([port], has_bus=False)
            except LocalServerError:
                raise LocalServerError(f"port {port} of the endpoint is in use or not permitted") from None
        self.uses_links, self._endpoint_port = True, port
        super()._launch()
        sentinels = [(each.direct_host, each.address.port) for each in self._sentinels()]
        endpoint = Endpoint(port, self._nodes()[0].address.port, sentinels, self.service_name, self._sentinel_password)
        self._relay_process("an endpoint").open_endpoint(endpoint)

    def _set_periods(self, info_ms: int) -> str:
        """Return which sentinel does not answer, or an empty text."""
        # Redis reconnects once in each ping period. If that is not below down-after, it replaces working primaries.
        ping_ms = max(1, min(1000, self._shape.down_after_ms // 2))
        for sentinel in self._sentinels():
            try:
                sentinel.call("SENTINEL", "DEBUG", "info-period", info_ms, "ping-period", ping_ms)
            except (OSError, ErrorReply) as error:
                return f"{sentinel.name} does not answer: {error}"
        return ""

    def _problem(self) -> str:
        try:
            primary = self._primary_port()
        except LocalServerError as error:
            return str(error)
        judge = partial(readiness.node_problem, replicas=self._shape.replicas, primary_port=primary)
        problem = first_problem(self._nodes(), lambda node: judge(read_role(node.address, node.call("ROLE"))))
        return problem or self._sentinel_problem(self._shape.replicas) or self._front_problem(primary)

    def _front_problem(self, primary: int) -> str:
        if self._has_endpoint and self._relay_process("an endpoint").endpoint_target() != primary:
            return "the endpoint does not lead to the primary"
        proxies = [self._front] if self._front else []
        return first_problem(proxies, lambda proxy: readiness.proxy_problem(proxy.sample("PROXY", "INFO"), primary))

    def _started_front(self) -> Server:
        if not self._has_proxy:
            raise LocalServerError(
                "these servers have no proxy. Use LocalSentinels(proxy=True), the marker trivet_sentinels(proxy=True) "
                "or --trivet-proxy"
            )
        if self._front is None:
            raise LocalServerError("there are no servers; start() starts them")
        return self._front

    def _primary_port(self) -> int:
        """Return the port of the primary that most of the running sentinels name."""
        named: Counter[int] = Counter()
        for sentinel in self._sentinels():
            if sentinel.state == "running":
                with contextlib.suppress(OSError, ErrorReply):
                    _, port = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", self.service_name)
                    named[int(port)] += 1
        if not named:
            raise LocalServerError("no sentinel answers; restore() starts them again")
        return named.most_common(1)[0][0]


def endpoint_port_of(group: BreakableGroup) -> int | None:
    return group.endpoint_port if isinstance(group, LocalSentinels) else None
