"""The cluster bus: the links to the other nodes, the file nodes.conf, and the timer of the cluster machine.

One poller watches all links, which are plain non-blocking sockets. serve() is due when it is readable, and at the
machine's next deadline. A command that takes long calls serve_while_busy() meanwhile: the other nodes regard a silent
node as failed. duty_tasks.py has the tasks, and nodes_file.py saves nodes.conf.
"""

import socket
from collections.abc import Callable
from pathlib import Path
from typing import Final, NoReturn, final

from trivet_node.cluster.config_file import ConfigFileError
from trivet_node.cluster.effects import (
    Connect,
    Disconnect,
    Effect,
    Event,
    LinkDown,
    LinkFull,
    LinkUp,
    Received,
    ResetTimer,
    SaveConfig,
    Send,
    Tick,
)
from trivet_node.cluster.machine import ClusterMachine
from trivet_node.cluster.nodes import earliest
from trivet_node.cluster.secret import NONCE_BYTES
from trivet_node.config.settings import Config
from trivet_node.server import cluster
from trivet_node.server.drivers import ClusterBusControl
from trivet_node.server.search.cluster.usage import is_in_use
from trivet_node.server.state import Server
from trivet_node.server.synchronous import driver as synchronous
from trivet_node.server.users import driver as shared_users
from trivet_node.shell.bus_guard import BusGuard
from trivet_node.shell.bus_link import BusLink
from trivet_node.shell.disk_worker import DiskWorker
from trivet_node.shell.nodes_file import NodesFile
from trivet_node.shell.other_tasks import Duty
from trivet_node.shell.tls import NodeTls
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.host.file_lock import FileLock
from trivet_wire.host.host import DiskThread, Host
from trivet_wire.host.sockets import READABLE, WRITABLE, ListenError
from trivet_wire.host.tasks import CancelScope
from trivet_wire.requests import ProtocolError
from trivet_wire.units import MS_PER_S

# The first message of a node is a heartbeat, which is shorter.
_UNKNOWN_PEER_MAX_BYTES: Final = 1024 * 1024
_RECEIVE_BYTES: Final = 65536
_BUSY_ROUNDS_MAX: Final = 16
_PORT_MAX: Final = 65535
# The limit of a link if cluster-link-sendbuf-limit is 0.
_UNSENT_MAX_BYTES: Final = 64 * 1024 * 1024
# A refused node connects again several times a second.
_REFUSAL_LOG_INTERVAL_MS: Final = 10_000


def open_bus_listeners(host: Host, config: Config) -> list[socket.socket]:
    """Return the listening sockets for the cluster bus. Raises ListenError."""
    port = cluster.options_of(config).bus_port
    if port > _PORT_MAX:
        raise ListenError(f"port {port} does not exist: choose a port below {_PORT_MAX - BUS_PORT_OFFSET}")
    listeners = host.listen(config.bind, port, config.tcp_backlog)
    for listener in listeners:
        listener.setblocking(False)
    return listeners


def join_cluster(host: Host, server: Server) -> FileLock:
    """Lock and read nodes.conf, and start cluster mode. Return the lock.

    Raises FileInUse, another OSError or ConfigFileError. Then the file has not changed.
    """
    disk, path = host.disk, Path(server.config.cluster_config_file)
    lock = FileLock(disk, path, create=True)
    # Invalid bytes lead to a ConfigFileError that shows them.
    text = disk.read(path).decode(errors="backslashreplace")
    try:
        cluster.join(server, text, host.lacks_address)
    except ConfigFileError as error:
        raise ConfigFileError(f"{disk.absolute(path)}: {error}") from error
    return lock


@final
class AcceptLater:
    """Asks for a task that calls resume_accepting() after a pause."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor


# What needs a task of its own.
SlowWork = Connect | AcceptLater


@final
class ClusterBus(ClusterBusControl):
    """The cluster bus of this node.

    Messages from the bus can produce replies and messages for clients. `flush` sends them. `nodes_conf` is the lock of
    nodes.conf.
    """

    def __init__(
        self,
        host: Host,
        server: Server,
        listeners: list[socket.socket],
        tls: NodeTls,
        flush: Callable[[], None],
        *,
        nodes_conf: FileLock,
    ) -> None:
        assert server.cluster is not None, "join_cluster() comes first"
        self._host = host
        self._server = server
        self._machine: ClusterMachine = server.cluster
        self._guard = BusGuard(server, self._machine)
        self._tls = tls
        tls.cluster = self._machine
        self._flush_clients = flush
        self._poller = host.open_poller()
        # The threads that save nodes.conf and the votes, by file descriptor, each with what follows its work.
        self._disk_threads: dict[int, tuple[DiskThread, Callable[[], None]]] = {}
        self._has_saved = False
        self._worker = DiskWorker(host, self)
        self._file = NodesFile(nodes_conf, self._machine.state, self._worker, self._send, self._exit)
        # Listeners and links by file descriptor, and links by number.
        self._listeners = {listener.fileno(): listener for listener in listeners}
        self._sockets: dict[int, BusLink] = {}
        self._links: dict[int, BusLink] = {}
        # Links that have too much unsent data.
        self._full_links: list[int] = []
        # Connections that are not established yet, by the number of their link.
        self.attempts: dict[int, CancelScope] = {}
        self._last_accepted = 0
        self._next_refusal_log_ms = 0
        # Links that hold messages until their peer has proven the secret, by number.
        self._unproven: dict[int, BusLink] = {}
        # Starts a task. None before open() and after close().
        self._start_task: Callable[[SlowWork], None] | None = None
        self._clock = server.stopwatch.clock
        self.duty = Duty(self.serve, host.monotonic_s, self._poller)
        # Whether a command runs, which the effects on data and roles must not disturb.
        self._is_busy = False

    def open(self, start_task: Callable[[SlowWork], None]) -> None:
        """Begin to accept and to open links."""
        for descriptor in self._listeners:
            self._poller.register(descriptor, READABLE)
        self._start_task = start_task
        self.handle_event(Tick())
        self._reset_timer()

    def close(self) -> None:
        self._start_task = None
        for link in list(self._links.values()):
            self._remove_link(link)
        for listener in self._listeners.values():
            listener.close()
        self._poller.close()
        for thread, _ in self._disk_threads.values():
            thread.close()

    def serve(self) -> None:
        """Handle the ready sockets and the timer, and schedule the next call."""
        self._serve()
        self._finish_events()
        self._reset_timer()

    def serve_while_busy(self) -> None:
        if self._start_task is None or self._is_busy:
            return
        self._is_busy = True
        # A PING may wait behind new connections, or behind many publications.
        for _ in range(_BUSY_ROUNDS_MAX):
            has_served = self._serve()
            synchronous.vote_for_others(self._server)
            if not has_served:
                break
        self._is_busy = False
        # As soon as the command has ended, serve() carries out the effects that had to wait.
        self.duty.schedule(0.0)

    def perform(self, effect: Effect) -> None:
        if isinstance(effect, Send):
            self._file.send_when_saved(effect)
        elif isinstance(effect, Disconnect):
            self._disconnect(effect.link)
        elif isinstance(effect, SaveConfig):
            self._file.save(effect)
        elif isinstance(effect, ResetTimer):
            self._reset_timer()
        elif isinstance(effect, Connect) and self._start_task is not None:
            self._start_task(effect)

    def apply_secrets(self) -> None:
        if self._guard.update():
            for link in self._links.values():
                self._configure_check(link)

    def _configure_check(self, link: BusLink) -> None:
        self._guard.configure(link, self._clock.monotonic_ms())
        self._write(link, link.check.take_output())
        if not link.check.is_open:
            self._unproven[link.number] = link

    def _follow_check(self, link: BusLink) -> None:
        """Pass on the messages that the check of the secret has released, or close the link."""
        self._write(link, link.check.take_output())
        if link.check.is_open:
            self._unproven.pop(link.number, None)
            for arguments in link.check.take_messages():
                if link.number in self._links:
                    self._step(Received(link.number, arguments, link.peer_host, link.local_host))
            return
        now_ms = self._clock.monotonic_ms()
        problem = link.check.problem(now_ms, _UNSENT_MAX_BYTES if self._is_known(link) else _UNKNOWN_PEER_MAX_BYTES)
        if problem:
            self._log_refusal(link, problem)
            self._remove_link(link)
            self._step(LinkDown(link.number))

    def _log_refusal(self, link: BusLink, problem: str) -> None:
        if self._clock.monotonic_ms() >= self._next_refusal_log_ms:
            self._next_refusal_log_ms = self._clock.monotonic_ms() + _REFUSAL_LOG_INTERVAL_MS
            self._host.log("warning", f"Refused {link.peer_host} on the cluster bus: {self._guard.explain(problem)}")

    def _serve(self) -> bool:
        """Serve each ready socket once, and the timer if it is due. Return whether a socket was ready."""
        events = self._poller.poll(0)
        for descriptor, mask in events:
            link = self._sockets.get(descriptor)
            if descriptor in self._disk_threads:
                self._disk_threads[descriptor][1]()
                self._has_saved = True
                self._step(Tick())
                continue
            if link is None:
                self._accept(descriptor)
                continue
            if mask & WRITABLE:
                link.send_unsent()
                self._watch(link)
            if mask & ~WRITABLE:
                self._read(link)
        for waiting in list(self._unproven.values()):
            if waiting.number in self._links:
                self._follow_check(waiting)
        while self._full_links:
            self._step(LinkFull(self._full_links.pop()))
        if self._clock.monotonic_ms() >= self._machine.next_deadline():
            # Many commands can change the password.
            self.apply_secrets()
            self._step(Tick())
        return bool(events)

    def _reset_timer(self) -> None:
        """Set the timer to the next deadline of the cluster machine, or of the searches."""
        if self._full_links:
            self.duty.schedule(0.0)
            return
        due_ms = self._machine.next_deadline()
        if is_in_use(self._server, self._machine.state):
            from trivet_node.server.search.cluster import driver  # noqa: PLC0415 (loaded at first use)

            due_ms = earliest(due_ms, driver.next_deadline(self._server, self._machine.state))
        self.duty.schedule(max(0, due_ms - self._clock.monotonic_ms()) / MS_PER_S)

    def handle_event(self, event: Event) -> None:
        self._step(event)
        self._finish_events()

    def _step(self, event: Event) -> None:
        if not self._is_busy:
            # Without requests from clients, this clock can be 100 ms slow. CLUSTER TIMELINE shows its time.
            self._server.update_time()
        try:
            cluster.handle_event(self._server, event, self._clock.monotonic_ms(), is_busy=self._is_busy)
        except Exception:
            self._host.log_exception("The cluster machine failed on an event of the bus")

    def _finish_events(self) -> None:
        """Carry out the effects that had to wait, reset the timer, and write to clients."""
        cluster.carry_out_deferred(self._server)
        if self._machine.state.record_inbox or self._has_saved:
            has_saved, self._has_saved = self._has_saved, False
            synchronous.receive_from_bus(self._server, has_saved)
        while self._machine.state.users_inbox:
            _, message = self._machine.state.users_inbox.popleft()
            shared_users.receive(self._server, message.sender.id, message.payload[1])
        if is_in_use(self._server, self._machine.state):
            self._serve_searches()
        self._reset_timer()
        self._flush_clients()

    def _serve_searches(self) -> None:
        """An answer leaves only after the writes that it shows have gone to the file and to the replicas."""
        from trivet_node.server.search.cluster import driver  # noqa: PLC0415 (loaded at first use)

        server, state = self._server, self._machine.state
        try:
            driver.work(server, state, self._clock.monotonic_ms())
            cluster.carry_out_deferred(server)
            self._flush_clients()
            driver.send(server, state)
        except Exception:
            self._host.log_exception("The work for searches has failed")

    def _accept(self, descriptor: int) -> None:
        """Accept a connection on the listener with this file descriptor. Do nothing if it belongs to a closed link."""
        listener = self._listeners.get(descriptor)
        if listener is None:
            return
        try:
            sock, _ = listener.accept()
        except BlockingIOError:
            return
        except OSError as error:
            self._host.log("warning", f"Accepting a cluster bus connection: {error.strerror}")
            self._poller.unregister(descriptor)
            if self._start_task is not None:
                self._start_task(AcceptLater(descriptor))
            return
        self._last_accepted -= 1
        try:
            self._add_link(self._last_accepted, self._tls.accepted_from_cluster(sock))
        except OSError:
            sock.close()

    def resume_accepting(self, descriptor: int) -> None:
        self._poller.register(descriptor, READABLE)

    def connected(self, number: int, sock: socket.socket) -> None:
        """Take the socket that the effect Connect has asked for."""
        try:
            self._add_link(number, sock)
        except OSError:
            sock.close()
            self.handle_event(LinkDown(number))
            return
        self.handle_event(LinkUp(number))

    def _add_link(self, number: int, sock: socket.socket) -> None:
        """Serve a new connection from now on. Raises OSError if it is closed already."""
        self.apply_secrets()
        link = BusLink(number, sock, self._host.random_bytes(NONCE_BYTES))
        self._links[number] = link
        self._sockets[sock.fileno()] = link
        self._poller.register(sock.fileno(), READABLE)
        self._configure_check(link)

    def _remove_link(self, link: BusLink) -> None:
        """Close a connection, and forget it."""
        descriptor = link.sock.fileno()
        del self._links[link.number]
        del self._sockets[descriptor]
        self._unproven.pop(link.number, None)
        # Closing is not enough while another process has the socket, too.
        self._poller.unregister(descriptor)
        link.sock.close()

    def _disconnect(self, number: int) -> None:
        scope = self.attempts.pop(number, None)
        if scope is not None:
            scope.cancel()
        link = self._links.get(number)
        if link is not None:
            self._remove_link(link)

    def _read(self, link: BusLink) -> None:
        """Handle the messages that have arrived over a link, or its end."""
        try:
            data = link.sock.recv(_RECEIVE_BYTES)
            link.parser.feed(data)
            while link.number in self._links:
                arguments = link.parser.next()
                if arguments is None:
                    self._check_length(link)
                    break
                if link.check.passes(arguments):
                    self._step(Received(link.number, arguments, link.peer_host, link.local_host))
                else:
                    self._guard.receive(link, arguments, self._clock.monotonic_ms())
                    self._follow_check(link)
            if link.check.was_proven:
                self._guard.note_proof(link)
            if data:
                return
            if link.number > 0 and link.number in self._unproven:
                self._log_refusal(link, "it closed the link without a proof")
        except BlockingIOError:
            return
        except OSError:
            pass
        except ProtocolError as error:
            self._host.log("warning", f"Bad bytes on the cluster bus from {link.peer_host}: {error}")
        except Exception:
            self._host.log_exception(f"Closing the cluster bus link of {link.peer_host}")
        if link.number in self._links:
            self._remove_link(link)
            self._step(LinkDown(link.number))

    def _check_length(self, link: BusLink) -> None:
        """Raise ProtocolError if an incomplete message is too long for a peer that is not a node of the cluster."""
        if link.parser.buffered() > _UNKNOWN_PEER_MAX_BYTES and not self._is_known(link):
            raise ProtocolError("too long message of an unknown node")

    def _is_known(self, link: BusLink) -> bool:
        known = self._machine.state.links.get(link.number)
        return known is not None and known.node is not None

    def _send(self, message: Send) -> None:
        link = self._links.get(message.link)
        if link is None:
            return
        if link.check.is_open:
            self._write(link, message.data)
        else:
            link.check.hold(message.data)

    def _write(self, link: BusLink, data: bytes) -> None:
        if not data:
            return
        was_waiting = len(link.unsent) != 0
        link.send(data)
        if was_waiting or link.unsent:
            self._watch(link)
        limit = self._server.config.cluster_link_sendbuf_limit or _UNSENT_MAX_BYTES
        if len(link.unsent) > limit and link.number not in self._full_links:
            self._full_links.append(link.number)
            self._reset_timer()

    def _watch(self, link: BusLink) -> None:
        """Wait until the kernel accepts more data, if any is unsent. Report its size for CLUSTER LINKS."""
        self._poller.modify(link.sock.fileno(), READABLE | (WRITABLE if link.unsent else 0))
        known = self._machine.state.links.get(link.number)
        if known is not None:
            known.unsent_bytes = len(link.unsent)

    def watch_disk(self, thread: DiskThread, go_on: Callable[[], None]) -> None:
        """Unlike the reactor's poller, this one is also served during a long command."""
        self._disk_threads[thread.fileno()] = thread, go_on
        self._poller.register(thread.fileno(), READABLE)

    def answer_during_disk_wait(self) -> None:
        """An answer could itself need a save, so NodesFile.wait_for_save() answers between its waits."""

    def wait_for_save(self) -> None:
        self._file.wait_for_save()

    def finish_saves(self) -> None:
        self._worker.finish()

    def _exit(self, reason: str) -> NoReturn:
        self._host.log("warning", reason)
        if self._is_busy:
            # The running command could handle an exception, and then the node would continue.
            self._host.exit_now(1)
        raise SystemExit(1)
