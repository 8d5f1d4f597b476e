"""The event loop of all client sockets and links.

As in a node, one poller watches all sockets, and there is no task for a client. A burst reads each socket that is
ready, and then writes.

Back-pressure: the reactor stops reading one side of a tunnel while the other has a window of unsent output. Subscribers
are the exception. The node would close the link of a slow one, and the proxy would hide that messages are lost.
A client with unsent requests gets a wider window, because they may wait for the replies before them.
"""

import contextlib
import socket
from collections.abc import Callable
from typing import Any, Final, final

from mypy_extensions import i64

from trivet_proxy.config.settings import Config
from trivet_proxy.machine.answers import error
from trivet_proxy.machine.draining import has_settled
from trivet_proxy.machine.link import CONNECTING, WANTED, Link
from trivet_proxy.machine.notifications import may_time_out_early
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.tunnel import Tunnel
from trivet_proxy.shell.peer import Peer
from trivet_proxy.shell.wanted import WantedLinks, line_of
from trivet_wire import errors
from trivet_wire.addresses import Address, is_loopback
from trivet_wire.host.acceptor import Acceptor
from trivet_wire.host.host import Host
from trivet_wire.host.sockets import BROKEN, READABLE, set_keepalive, set_reset_on_close
from trivet_wire.host.tls import HandshakeError

# How long a burst waits for the next bytes, and how long bursts run before the other tasks do.
_LINGER_S: Final = 0.001
_RUN_S: Final = 0.01
_WINDOW_BYTES: Final = 1024 * 1024
# The window of a client whose next request, such as SELECT, waits for the earlier replies.
_WIDE_WINDOW_BYTES: Final = 32 * _WINDOW_BYTES
_ACCEPTS_PER_BURST: Final = 50
# So many reads empty the kernel's buffers of a client that back-pressure has stopped.
_BACKLOG_READS: Final = 256
# With thousands of held clients, each gets fewer ticks. A new primary does not wait for a tick.
_TICKS_PER_MS: Final = 10
_TICK_PAUSE_MAX_MS: Final = 250
_READ_EVENTS: Final = READABLE | BROKEN


@final
class Pair:
    """A tunnel and its sockets. `primary` is the socket of `link`, which the tunnel may have replaced meanwhile."""

    def __init__(self, tunnel: Tunnel, client: Peer) -> None:
        self.tunnel: Tunnel = tunnel
        self.client: Peer = client
        self.primary: Peer | None = None
        self.link: Link = tunnel.link


@final
class Reactor:
    """A task waits for `poller` and then calls run(). The reactor calls `wake` when other tasks have work.

    That work is to connect each (pair, link) in `wanted`, and to call tick() while Proxy.timed or Proxy.expecting
    is not empty.
    """

    def __init__(self, host: Host, proxy: Proxy, config: Config, wake: Callable[[], None]) -> None:
        self.poller: Any = host.open_poller()
        self.wanted: WantedLinks[tuple[Pair, Link]] = WantedLinks()
        # False while other tasks make links.
        self.lingers: bool = True
        self._host: Host = host
        self._proxy: Proxy = proxy
        self._config: Config = config
        self._wake: Callable[[], None] = wake
        self._subscriber_max_bytes: i64 = config.subscriber_buffer_limit
        self._listeners: dict[int, Acceptor] = {}
        self._by_fd: dict[int, Pair] = {}
        self._by_id: dict[int, Pair] = {}
        self._ticked_at_ms: int = proxy.now_ms

    def listen(self, sock: socket.socket) -> None:
        self._listeners[sock.fileno()] = Acceptor(sock)
        self.poller.register(sock.fileno(), READABLE)

    def close_all(self) -> None:
        for acceptor in self._listeners.values():
            acceptor.listener.close()
        for pair in list(self._by_id.values()):
            pair.tunnel.end()
            pair.client.send(pair.tunnel.to_client)
            self._abandon(pair)
        self.poller.close()

    def run(self) -> None:
        """Run bursts until no more bytes come, for at most about _RUN_S."""
        clock = self._host.monotonic_s
        end = clock() + _RUN_S
        wait_s = 0.0
        self._set_time()
        while self._burst(wait_s) and self.lingers and not self.wanted and clock() < end:
            wait_s = _LINGER_S
        self._report()

    def tick(self) -> None:
        self._set_time()
        if self._proxy.now_ms - self._ticked_at_ms >= min(len(self._proxy.held) // _TICKS_PER_MS, _TICK_PAUSE_MAX_MS):
            self._ticked_at_ms = self._proxy.now_ms
            for tunnel_id in list(self._proxy.timed):
                pair = self._by_id[tunnel_id]
                pair.tunnel.tick()
                self._flush(pair)
        for tunnel_id in list(self._proxy.expecting):
            pair = self._by_id[tunnel_id]
            if pair.tunnel.check_new_lateness():
                self._flush(pair)
        self._report()

    def check_lateness(self) -> None:
        self._set_time()
        for pair in [pair for pair in self._by_id.values() if pair.tunnel.check_lateness()]:
            self._flush(pair)
        self._report()

    def notifies_blocked_client(self) -> bool:
        return any(may_time_out_early(pair.tunnel) for pair in self._by_id.values())

    def settle(self) -> None:
        """Begin the shutdown: hand out no more elements, and serve all else."""
        self._set_time()
        self._proxy.stopping_since_ms = self._proxy.now_ms
        for pair in self._by_id.values():
            pair.tunnel.settle()
        self._report()

    def has_settled(self) -> bool:
        self._set_time()
        return has_settled(self._proxy)

    def drain(self) -> None:
        """Accept no more clients, and let the tunnels end."""
        self._set_time()
        for fd, acceptor in self._listeners.items():
            self.poller.unregister(fd)
            acceptor.listener.close()
        self._listeners.clear()
        for pair in list(self._by_id.values()):
            pair.tunnel.shut_down()
            self._flush(pair)
        self._report()

    def connections(self) -> int:
        return len(self._by_id)

    def follow(self, primary: Address) -> None:
        """Leave the current primary for another."""
        self._set_time()
        self._proxy.follow(primary)
        for pair in list(self._by_id.values()):
            if pair.primary is not None:
                # The kernel must not deliver old requests when a partition heals.
                set_reset_on_close(pair.primary.sock, True)
            pair.tunnel.primary_changed()
            self._flush(pair)
        self._report()

    def add_link(self, pair: Pair, link: Link, sock: socket.socket | None) -> None:
        """Take the result of an entry of `wanted`. `sock` is None if the primary could not be reached."""
        if link is not pair.link:
            if sock is not None:
                sock.close()
            return
        self._set_time()
        if sock is None:
            pair.tunnel.broken()
        else:
            with contextlib.suppress(OSError):
                set_keepalive(sock, self._config.tcp_keepalive)
            pair.primary = Peer(sock, self.poller)
            self._by_fd[sock.fileno()] = pair
            pair.tunnel.connected()
        self._flush(pair)
        self._report()

    def _set_time(self) -> None:
        self._proxy.now_ms = self._host.monotonic_ms()

    def _report(self) -> None:
        proxy = self._proxy
        for line in proxy.warnings:
            self._host.log("warning", line)
        proxy.warnings.clear()
        if self.wanted or proxy.timed or proxy.expecting:
            self._wake()

    def _burst(self, wait_s: float) -> bool:
        """Serve the sockets that become ready within `wait_s`. Return whether there were any."""
        events: list[tuple[int, int]] = self.poller.poll(wait_s)
        touched: list[Pair] = []
        for fd, mask in events:
            pair = self._by_fd.get(fd)
            if pair is None:
                self._accept(fd)
                continue
            if mask & _READ_EVENTS != 0:
                try:
                    self._read(pair, fd)
                except HandshakeError as failure:
                    pair.tunnel.warn(f"TLS has failed ({failure})")
                    pair.tunnel.close()
                except Exception:
                    self._host.log_exception(f"Closing the connection of client {pair.tunnel.name} after an error")
                    pair.tunnel.close()
            touched.append(pair)
        for pair in touched:
            self._flush(pair)
        return len(events) != 0

    def _read(self, pair: Pair, fd: int) -> None:
        tunnel = pair.tunnel
        primary = pair.primary
        if fd == pair.client.fd:
            self._read_client(pair)
            return
        if tunnel.hold.is_on:
            # The link's next reply may end the hold. By then the tunnel must know whether its client has left.
            for _ in range(_BACKLOG_READS):
                if not self._read_client(pair):
                    break
        if primary is not None and pair.link is tunnel.link:
            data = primary.receive()
            if data:
                tunnel.from_primary(data)
            elif data is not None:
                tunnel.broken()

    def _read_client(self, pair: Pair) -> bool:
        """Return whether there were bytes."""
        data = pair.client.receive() if pair.tunnel.reads_client() else None
        if data:
            pair.tunnel.from_client(data)
            return True
        if data is not None:
            pair.tunnel.client_left()
        return False

    def _flush(self, pair: Pair) -> None:
        """Carry out what the tunnel asks for, in the order that Tunnel describes."""
        tunnel, client, primary = pair.tunnel, pair.client, pair.primary
        if client.fd < 0:
            return
        has_requests = primary is not None and (len(pair.link.output) != 0 or primary.unsent_bytes != 0)
        if primary is not None and has_requests and not primary.send(pair.link.output) and pair.link is tunnel.link:
            tunnel.broken()
        if (tunnel.to_client or client.unsent_bytes != 0) and not client.send(tunnel.to_client):
            self._abandon(pair)
            return
        if pair.link is not tunnel.link:
            self._drop_link(pair)
        if tunnel.link.status == WANTED:
            tunnel.link.status = CONNECTING
            self.wanted.add(line_of(tunnel), (pair, pair.link))
        if tunnel.is_closed and client.unsent_bytes == 0:
            self._abandon(pair)
        else:
            self._watch(pair)

    def _watch(self, pair: Pair) -> None:
        tunnel, client, primary = pair.tunnel, pair.client, pair.primary
        has_room = primary is None or primary.unsent_bytes < _WINDOW_BYTES
        # Otherwise a client that is collected for a shutdown would seem quiet.
        reads_client = tunnel.reads_client() and (has_room or not tunnel.reads_link())
        reads_link = True
        if client.unsent_bytes >= _WINDOW_BYTES:
            reads_link = tunnel.state.is_subscribed or tunnel.state.is_monitor
            limit = self._subscriber_max_bytes if reads_link else self._proxy.reply_max_bytes + 2 * _WINDOW_BYTES
            if client.unsent_bytes > limit:
                tunnel.warn(f"its unread output exceeds {'subscriber' if reads_link else 'reply'}-buffer-limit")
                self._abandon(pair)
                return
            # The replies to the proxy's own requests end a hold, and other tunnels may wait for them.
            reads_link = reads_link or tunnel.awaits_own_replies()
            if tunnel.unsent and tunnel.state.is_admitted:
                fetched_bytes = client.unsent_bytes + tunnel.link.scanner.partial_bytes
                reads_link = reads_link or fetched_bytes < min(_WIDE_WINDOW_BYTES, self._proxy.reply_max_bytes)
            # Many clients write a whole pipeline before they read, so output stops only unauthenticated ones.
            reads_client = reads_client and tunnel.state.is_admitted
        client.watch(READABLE if reads_client else 0)
        if primary is not None:
            tunnel.link.is_read = reads_link
            primary.watch(READABLE if reads_link and tunnel.reads_link() else 0)

    def _drop_link(self, pair: Pair) -> None:
        pair.link = pair.tunnel.link
        if pair.primary is not None:
            del self._by_fd[pair.primary.fd]
            pair.primary.sock.close()
            pair.primary = None

    def _abandon(self, pair: Pair) -> None:
        """Close both sockets now."""
        tunnel, client = pair.tunnel, pair.client
        tunnel.close()
        if pair.primary is not None:
            pair.primary.send(pair.link.output)
        self._drop_link(pair)
        del self._by_fd[client.fd]
        del self._by_id[tunnel.id]
        client.sock.close()
        client.fd = -1

    def _accept(self, fd: int) -> None:
        acceptor = self._listeners.get(fd)
        if acceptor is None:
            return
        for _ in range(_ACCEPTS_PER_BURST):
            try:
                accepted: tuple[socket.socket, Any] | None = acceptor.accept(self._config.tcp_keepalive)
            except OSError as failure:
                self._host.log("warning", f"Accepting client connection: {failure.strerror}")
                return
            if accepted is None:
                return
            sock, address = accepted
            try:
                self._add_client(sock, Address(address[0], address[1]))
            except OSError:
                sock.close()

    def _add_client(self, sock: socket.socket, address: Address) -> None:
        """Raises OSError."""
        config = self._config
        if len(self._by_id) >= config.maxclients:
            sock.send(error(errors.TOO_MANY_CLIENTS))
            sock.close()
            return
        tunnel = Tunnel(self._proxy, str(address), config.protected_mode and not is_loopback(address.host))
        pair = Pair(tunnel, Peer(sock, self.poller))
        self._by_fd[pair.client.fd] = self._by_id[tunnel.id] = pair
        pair.client.watch(READABLE)
