"""The process through which clients and servers reach the servers of a group. It causes the faults of links.

It listens at 127.0.0.1, on the ports of the servers and of their buses. A server listens on the same ports at another
loopback address, and connects from that address. So the relay knows both ends of each connection, without root. If all
servers share one address, the relay asks the system which process has opened a connection.

The relay can also listen at an endpoint (endpoint.py). A connection there is one to the current primary, with all
faults of that node, and is reset when another node takes over, unless a rule lets the endpoint fail in another way.
With TLS, the relay decrypts what clients send, so faults and drills work as without it. The servers' ports also accept
plain connections, which the servers and the tools use. The endpoint does not.

For clients in containers, the relay also listens at Docker's bridge, except on the buses. Those clients get that
address in place of 127.0.0.1 from sentinels, in redirections and in lists of nodes.

Its owner (links.py) sends the servers, delays and rules as one line of JSON. The reply has the number of lost replies
of each rule. After the message "observe", the connection stays open for an observer (remote_observer.py). A list
is a drill's order about the traffic of its application, and the reply is the summary of that traffic (traffic.py).
The reply to "primary" is the port to which the endpoint leads.
"""

import asyncio
import contextlib
import json
import math
import resource
import secrets
import ssl
import time
from collections.abc import Callable, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import attrs
import psutil

from trivet_deploy.faults.conversation import Conversation
from trivet_deploy.faults.endpoint import DemotionDetector, Endpoint, follow_primary
from trivet_deploy.faults.ends import End, TlsEnd
from trivet_deploy.faults.remote_observer import RelaySide
from trivet_deploy.faults.rules import (
    CLIENTS,
    SHARED_HOST,
    Delays,
    Rule,
    Upstream,
    link_delays_s,
    rules_of_clients,
)
from trivet_deploy.faults.tap import Tap
from trivet_deploy.faults.traffic import Traffic, Watch, WatchedServers
from trivet_deploy.faults.translation import Published, Translator
from trivet_deploy.network import LOOPBACK
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.process.files import replace_file

_RETRY_S = 0.005
_BACKLOG = 511
_MESSAGE_MAX_BYTES = 2**24
_OPEN_FILES = 24_000


class _Relay:
    def __init__(self) -> None:
        self.servers: dict[int, Upstream] = {}
        self.delays: Delays = {}
        self.rules: list[Rule] = []
        self.connections: set[_Connection] = set()
        self.observer: RelaySide | None = None
        self.traffic: Traffic | None = None
        self.tls: ssl.SSLContext | None = None
        self.bridge: str | None = None
        self.sentinel_ports: list[int] = []
        self.primary = 0
        # How the endpoint fails, or an empty text.
        self.endpoint_failure = ""
        self._following: asyncio.Task[None] | None = None
        self._token = secrets.token_hex(16)
        self._lost: dict[str, int] = {}
        self._listeners: dict[int, list[asyncio.Server]] = {}
        # The ports of the servers that have opened connections, by the local and the remote port of the connection.
        self._owners: dict[tuple[int, int], int] | None = None

    async def run(self, address_path: Path) -> None:
        # Not a Unix socket, whose path can be too long in a temporary folder.
        control = await asyncio.start_server(self._control, LOOPBACK, 0, limit=_MESSAGE_MAX_BYTES)
        address = json.dumps([control.sockets[0].getsockname()[1], self._token])
        replace_file(address_path, [address.encode()], durably=False)
        await control.serve_forever()

    def loses(self, rule: Rule, _request: list[bytes]) -> bool:
        if self._lost.get(rule.id, rule.times) == rule.times:
            return False
        self._lost[rule.id] += 1
        return True

    def stop_listening(self, port: int) -> None:
        """Let the system refuse connections, as it does for a dead server."""
        for listener in self._listeners.pop(port, []):
            listener.close()

    def sender_of(self, host: str, source_port: int, target_port: int) -> int:
        """Return the port of the server that has opened a connection, or CLIENTS."""
        if all(server.host != SHARED_HOST for server in self.servers.values()):
            return next((server.port for server in self.servers.values() if server.host == host), CLIENTS)
        if self._owners is None:
            self._owners = {ports: server.port for server in self.servers.values() for ports in _connections(server)}
        return self._owners.get((source_port, target_port), CLIENTS)

    async def _control(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            if not secrets.compare_digest(await reader.readline(), f"{self._token}\n".encode()):
                return
            message = json.loads(await reader.readline())
            if message == "observe":
                self.observer = observer = RelaySide(writer)
                writer.write(b"+")
                await observer.serve(reader)
                self.observer = None if self.observer is observer else self.observer
                return
            if message == "primary":
                writer.write(json.dumps(self.primary).encode())
                return
            if isinstance(message, list):
                writer.write(json.dumps(attrs.asdict(self._order(message).summary())).encode())
                return
            lost = self._lost
            self.bridge, self.sentinel_ports = message["bridge"]
            self.servers = {server["port"]: Upstream(**server) for server in message["servers"]}
            self.delays = {(sender, receiver): delay_ms for sender, receiver, delay_ms in message["delays"]}
            self.rules = [Rule(**rule) for rule in message["rules"]]
            self.endpoint_failure = next((rule.error for rule in self.rules if rule.kind == "endpoint"), "")
            self._lost = {rule.id: lost.get(rule.id, 0) for rule in self.rules}
            for connection in list(self.connections):
                connection.apply_rules()
            for server in self.servers.values():
                await self._follow(server)
            await self._open_entrances(message["tls_files"], message["endpoint"])
            writer.write(json.dumps(lost).encode())

    async def _open_entrances(self, tls_files: list[str], fields: dict[str, Any] | None) -> None:
        if tls_files and self.tls is None:
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.tls.load_cert_chain(*tls_files)
        if fields is None:
            return
        endpoint = Endpoint(**fields)
        if self._following is None:
            self.primary = endpoint.primary
            self._following = asyncio.create_task(follow_primary(endpoint, self._lead_to))
        if self.endpoint_failure == "refuses":
            self.stop_listening(endpoint.port)
        elif endpoint.port not in self._listeners:
            self._listeners[endpoint.port] = [await _listen(self._accept_at_endpoint, endpoint.port, self.bridge)]

    def _accept_at_endpoint(self) -> End:
        port = next((port for rule in self.rules if rule.kind == "endpoint" for port in rule.ports), self.primary)
        return self._accept(port, port, by_endpoint=True)

    def _lead_to(self, primary: int) -> None:
        if primary != self.primary and primary in self.servers:
            self.primary = primary
            for connection in list(self.connections):
                connection.apply_rules()

    def _order(self, order: list[Any]) -> Traffic:
        if order[0] == "watch":
            started_s = time.monotonic()
            self.traffic = Traffic(WatchedServers(**order[1]), lambda: time.monotonic() - started_s)
        assert self.traffic is not None
        match order:
            case "lose", port, command:
                self.traffic.lose_reply(port, command)
            case "hang", ports:
                self.traffic.hang(ports)
                for connection in list(self.connections):
                    connection.apply_rules()
            case "keep out", ports:
                self.traffic.keep_out(ports)
            case ["heal"]:
                self.traffic.heal()
                for connection in list(self.connections):
                    connection.end_hanging()
        return self.traffic

    async def _follow(self, server: Upstream) -> None:
        if _is_dead(server):
            self.stop_listening(server.port)
        elif server.port not in self._listeners:
            ports = [server.port, server.port + BUS_PORT_OFFSET] if server.has_bus else [server.port]
            self._listeners[server.port] = [
                await _listen(
                    partial(self._accept, server.port, port), port, self.bridge if port == server.port else None
                )
                for port in ports
            ]

    def _accept(self, port: int, target_port: int, by_endpoint: bool = False) -> End:
        self._owners = None
        return _Connection(self, port, target_port, by_endpoint).near


class _Connection:
    """A connection to the server with `port`. `target_port` is that port, or the one of its bus."""

    def __init__(self, relay: _Relay, port: int, target_port: int, by_endpoint: bool) -> None:
        self._relay = relay
        self._port = port
        self._target_port = target_port
        self._by_endpoint = by_endpoint
        self._detector = DemotionDetector()
        self._is_silenced = False
        events = self._accepted, self._closed
        self.near = End(*events) if relay.tls is None else TlsEnd(*events, relay.tls, is_required=by_endpoint)
        self._far = End(self.apply_rules, self._closed)
        self.near.other, self._far.other = self._far, self.near
        self._conversation = Conversation(relay.loses)
        self._tap = Tap(port, self._conversation, self._released)
        self._connecting: asyncio.Task[None] | None = None
        self._peer = ("", 0)
        self._watch: Watch | None = None

    def end_hanging(self) -> None:
        """Reset the connection if it hangs, so that the requests that wait in it never run."""
        if self._watch is not None and self._watch.hangs:
            self._reset()

    def apply_rules(self) -> None:
        relay = self._relay
        if self._by_endpoint and relay.endpoint_failure == "silent":
            self._is_silenced = True
        elif self._by_endpoint and self._is_dropped_by_endpoint():
            self._break()
            return
        # Without faults the sender does not matter, and it can be slow to find.
        sender = self._sender if relay.rules or relay.delays else CLIENTS
        rules = relay.rules if self._port == self._target_port else []
        of_client = rules_of_clients(rules, self._port) if sender == CLIENTS else []
        if any(rule.kind == "cut" for rule in of_client):
            self._reset()
            return
        self._conversation.rules = of_client
        self.near.delay_s, self._far.delay_s = link_delays_s(relay.delays, rules, sender, self._port)
        self._follow_watch()
        self.near.deliver()
        self._far.deliver()
        if self._connecting is None and self.near.has_ended:
            # The sender has given up before the link worked again.
            self._reset()
        elif self._connecting is None and self.near.delay_s + self._far.delay_s != math.inf:
            self._connecting = asyncio.create_task(self._connect())

    def _is_dropped_by_endpoint(self) -> bool:
        if self._is_silenced:
            # A host that stays dead resets nothing. It has never accepted the connections that began in the silence.
            return self._connecting is None or not self._is_left_behind()
        if self._relay.endpoint_failure in ("resets", "refuses"):
            return True
        return self._port != self._relay.primary and not self._is_left_behind()

    def _is_left_behind(self) -> bool:
        return any(rule.kind == "left" and self._port in rule.ports for rule in self._relay.rules)

    def _has_received(self) -> bool:
        """Return whether the server has read all requests. For a paused server, only the system has taken them."""
        # The old primary behind the endpoint holds writes back during its handover, and refuses them afterwards.
        if self._is_left_behind():
            return False
        return not self.near.has_undelivered and _status(self._relay.servers[self._port]) != psutil.STATUS_STOPPED

    @cached_property
    def _sender(self) -> int:
        return self._relay.sender_of(*self._peer, self._target_port)

    def _accepted(self) -> None:
        assert self.near.transport is not None
        self._peer = self.near.transport.get_extra_info("peername") or self._peer
        self._tap.connection = self._peer[1]
        own_host = self.near.transport.get_extra_info("sockname", [LOOPBACK])[0]
        if self._port == self._target_port and (self._peer[0] == LOOPBACK or own_host != LOOPBACK):
            self.near.convert, self._far.convert = self._from_client, self._from_server
            if own_host != LOOPBACK and not self._by_endpoint:
                translator = Translator(Published(own_host), self._port in self._relay.sentinel_ports)
                self.near.convert = lambda data: translator.from_client(self._from_client(data))
                self._far.convert = lambda data: translator.from_server(self._from_server(data))
            self.near.finish, self._far.finish = self._client_ended, self._server_ended
            if self._relay.traffic is not None and self._sender == CLIENTS:
                self._watch = Watch(self._relay.traffic, self._port, self._by_endpoint)
                self.near.read_in_small_pieces()
        self._relay.connections.add(self)
        self.apply_rules()

    async def _connect(self) -> None:
        """Connect to the server. If it is still starting, wait for it."""
        while True:
            host = self._relay.servers[self._port].host
            with contextlib.suppress(OSError):
                await asyncio.get_running_loop().create_connection(lambda: self._far, host, self._target_port)
                return
            if is_dead := _is_dead(self._relay.servers[self._port]):
                self._relay.stop_listening(self._port)
            if is_dead or self.near.has_ended:
                self._reset()
                return
            await asyncio.sleep(_RETRY_S)

    def _follow_observer(self) -> None:
        relay = self._relay
        self._tap.observer = relay.observer if relay.observer and self._sender == CLIENTS else None

    def _follow_watch(self) -> None:
        if self._is_silenced or (self._watch is not None and self._watch.hangs):
            self.near.go_silent()

    def _from_client(self, data: bytes) -> bytes:
        if self._watch is not None:
            self._watch.from_client(data)
            if self._watch.is_kept_out:
                self._reset()
                return b""
            self._follow_watch()
        self._follow_observer()
        return self._tap.from_client(data)

    def _from_server(self, data: bytes) -> bytes:
        if self._by_endpoint and self._detector.sees_demotion(data) and not self._is_left_behind():
            self._break()
            return b""
        self._follow_observer()
        passed = self._tap.from_server(data)
        is_lost = self._tap.is_lost
        if self._watch is not None:
            passed = self._watch.from_server(passed)
            is_lost |= self._watch.is_lost
        if is_lost and self._far.transport is not None:
            self._far.transport.close()
        elif is_lost:
            self._reset()
        return passed

    def _released(self) -> None:
        self.near.data_received(b"")
        self._far.data_received(b"")

    def _client_ended(self) -> bytes:
        self._ended(by_client=True)
        return self._tap.flush_requests()

    def _server_ended(self) -> bytes:
        self._ended(by_client=False)
        return b""

    def _ended(self, *, by_client: bool) -> None:
        self._tap.ended(by_client=by_client)
        # On a link that delivers nothing, the client does not learn that the server has closed its end.
        if self._watch is not None and (self.near.has_ended or self._far.delay_s != math.inf):
            self._watch.ended(by_client=by_client, has_received=self._has_received)

    def _break(self) -> None:
        """Reset the connection, so that the tap and the watch do not take its end for the client's doing."""
        self._far.delay_s = 0.0
        self._ended(by_client=False)
        self._reset()

    def _reset(self) -> None:
        self._relay.connections.discard(self)
        if self._connecting is not None:
            self._connecting.cancel()
        self.near.reset()
        self._far.reset()

    def _closed(self) -> None:
        self._ended(by_client=self.near.is_closed and not self._far.is_closed)
        if self.near.is_closed and (self._far.is_closed or self._connecting is None):
            self._relay.connections.discard(self)


async def _listen(accept: Callable[[], End], port: int, bridge: str | None) -> asyncio.Server:
    hosts = LOOPBACK if bridge is None else [LOOPBACK, bridge]
    return await asyncio.get_running_loop().create_server(accept, hosts, port, backlog=_BACKLOG)


def _is_dead(server: Upstream) -> bool:
    return _status(server) == psutil.STATUS_ZOMBIE


def _status(server: Upstream) -> str:
    """Return psutil's status. A server that has not started counts as running, and one that is gone as a zombie."""
    try:
        return psutil.STATUS_RUNNING if server.pid is None else psutil.Process(server.pid).status()
    except psutil.NoSuchProcess:
        return psutil.STATUS_ZOMBIE


def _connections(server: Upstream) -> list[tuple[int, int]]:
    """Return the local and the remote port of each connection that a server has opened."""
    try:
        found = psutil.Process(server.pid).net_connections("tcp4") if server.pid else []
    except psutil.Error:
        return []
    return [(each.laddr.port, each.raddr.port) for each in found if each.laddr and each.raddr]


def main(argv: Sequence[str]) -> int:
    """Run until killed. The only argument is the file that gets the port and the token for messages."""
    allowed, highest = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _OPEN_FILES if highest == resource.RLIM_INFINITY else highest
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(allowed, wanted), highest))
    asyncio.run(_Relay().run(Path(argv[0])))
    return 0
