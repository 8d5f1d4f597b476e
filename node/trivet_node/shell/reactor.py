"""The event loop of all client sockets.

One poller watches all sockets; there is no task for a client or a request. A burst reads each socket that is
ready, lets the engine run the requests, and then writes all replies. A task waits until the poller is
readable, and then runs bursts until another task has work. Between bursts it can do the duties of cron and of the
cluster bus (other_tasks.py). Everything that is slow or rare is done by other tasks.

Within a burst, all requests run before the first reply is sent. The replication stream is sent before the replies: if
the process is killed in between, no acknowledged write is lost. A script that exceeds `busy-reply-threshold` may never
end, so the replies to the requests before it are sent then, in the same order.

Only _poll(), answer_sentinels() and _answer_questions() read sockets, and only _flush() takes output. server/output.py
decides what may leave.
"""

import contextlib
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, final

from mypy_extensions import i64

from trivet_node.clients.busy import BusyPeriod
from trivet_node.clients.client import (
    CLOSE_AFTER_REPLY,
    CLOSE_NOW,
    GATED,
    PENDING,
    PRIMARY,
    REPLICA,
    SENTINEL,
    UNFINISHED,
    WITHHELD,
    Client,
)
from trivet_node.engine import Engine
from trivet_node.replication import member_messages
from trivet_node.server import output
from trivet_node.server.cluster import check_absence, holds_writes, lost_slots, may_be_replaced
from trivet_node.server.connections.busy import is_ping_link, may_be_answered
from trivet_node.server.connections.lifecycle import add_client, remove_client
from trivet_node.server.connections.limits import connection_refusal, exceeds_output_limit, exceeds_query_limit
from trivet_node.server.drivers import SocketControl
from trivet_node.server.execution.tracking import send_broadcasts
from trivet_node.server.failover.patience import client_to_notify, continue_period, end_period
from trivet_node.server.shutdown_state import FINISHED
from trivet_node.server.state import CHECK_BUSY
from trivet_node.server.synchronous import questions
from trivet_node.shell.other_tasks import OtherTasks
from trivet_node.shell.refusals import Refusals
from trivet_node.values.progress import PROGRESS
from trivet_wire.addresses import host_and_port
from trivet_wire.bookmarks import BUSY, encode_bookmark
from trivet_wire.host.acceptor import Acceptor
from trivet_wire.host.host import DiskThread, Host
from trivet_wire.host.sockets import AF_UNIX, BROKEN, READABLE, WRITABLE
from trivet_wire.host.tls import HandshakeError, TlsListener

# While other tasks may have work: how long a burst waits for the next requests, and for how long bursts go on.
_LINGER_S: Final = 0.001
_RUN_S: Final = 0.005
# After a wait in the host's place, the host registers the poller anew, and the kernel then visits all its sockets.
_WAITING_SOCKETS_MAX: Final = 256
# If the time of day has moved further than this, or back, the exact check for an absence follows. It is slower.
_GAP_MS: Final = 250
_READ_BYTES: Final = 16 * 1024
# After a long value, more tend to follow. A buffer of 128 KB would cost system calls of the allocator.
_LONG_READ_BYTES: Final = 112 * 1024
_READ_BYTES_MAX: Final = 1024 * 1024
# The limits of one call to the kernel, and of one client in one burst.
_SEND_BYTES: Final = 256 * 1024
_SEND_CHUNKS: Final = 256
_FLUSH_BYTES: Final = 4 * 1024 * 1024
# Small unsent chunks are joined up to this size.
_CHUNK_BYTES: Final = 16 * 1024
# Until a burst is this old, sentinels wait for the next one, which can answer all their requests.
_LONG_WORK_US: Final = 50_000
# Until a burst is this old, a question of the primary waits for the next one.
_ANSWER_DELAY_US: Final = 20_000
# With TLS, one read returns one record.
_READS_AHEAD_MAX: Final = 16
_READ_EVENTS: Final = READABLE | BROKEN


@final
class ClientSocket:
    """The socket of a client, and the replies that the kernel has not accepted yet."""

    def __init__(self, sock: socket.socket, client: Client) -> None:
        self.sock: socket.socket = sock
        self.client: Client = client
        self.read_bytes: int = _READ_BYTES
        # `unsent_offset` is the size of the part of the first chunk that was sent.
        self.unsent: list[bytes] = []
        self.unsent_offset: i64 = 0
        # What the poller watches for; 0 if the socket is not registered.
        self.events: int = READABLE

    def add_unsent(self, chunk: bytes) -> None:
        self.client.unsent_bytes += len(chunk)
        last = len(self.unsent) - 1
        if last >= 0 and len(self.unsent[last]) + len(chunk) <= _CHUNK_BYTES:
            self.unsent[last] += chunk
        else:
            self.unsent.append(chunk)

    def next_buffers(self) -> list[bytes | memoryview]:
        """Return the next buffers to send, without copying them."""
        first = self.unsent[0]
        offset: i64 = self.unsent_offset
        buffers: list[bytes | memoryview] = [memoryview(first)[offset : offset + _SEND_BYTES]]
        size: i64 = len(first) - offset
        for chunk in self.unsent[1:_SEND_CHUNKS]:
            if size >= _SEND_BYTES:
                break
            buffers.append(chunk)
            size += len(chunk)
        return buffers

    def remove_sent(self, count: i64) -> None:
        self.client.unsent_bytes -= count
        self.unsent_offset += count
        done = 0
        while done < len(self.unsent) and self.unsent_offset >= len(self.unsent[done]):
            self.unsent_offset -= len(self.unsent[done])
            done += 1
        del self.unsent[:done]


@final
class Reactor(SocketControl):
    """All client sockets of a node. A task waits for `poller` and then calls run()."""

    def __init__(self, host: Host, engine: Engine) -> None:
        self._host: Host = host
        self.engine: Engine = engine
        self.poller: Any = host.open_poller()
        # Whether a burst waits for more requests. False while other tasks have much to do.
        self.lingers: bool = True
        self.other_tasks: OtherTasks = OtherTasks()
        # True while cron makes a long pause. It cannot see that a request needs ticks before run() has returned.
        self.is_cron_idle: bool = False
        self._listeners: dict[int, Acceptor] = {}
        self._sockets: dict[int, ClientSocket] = {}
        self._refusals: Refusals = Refusals(self.poller)
        # The number of changes when the last burst began.
        self._dirty: i64 = 0
        self._burst_began_us: i64 = 0
        self._answers_sentinels: bool = False
        self._disk_threads: list[DiskThread] = []
        self._disk_workers: dict[int, Callable[[], None]] = {}

    def listen(self, sock: socket.socket) -> None:
        """Accept connections on a listening socket."""
        self._listeners[sock.fileno()] = Acceptor(sock)
        self.poller.register(sock.fileno(), READABLE)

    def stop_listening(self, *families: int) -> None:
        """Close the listening sockets of these address families."""
        for fd, acceptor in list(self._listeners.items()):
            if acceptor.family in families:
                self.poller.unregister(fd)
                del self._listeners[fd]
                acceptor.listener.close()

    def watch_disk(self, thread: DiskThread, go_on: Callable[[], None]) -> None:
        """Call `go_on` in a burst whenever the thread has ended a piece of work. close_all() closes the thread."""
        self._disk_threads.append(thread)
        self._disk_workers[thread.fileno()] = go_on
        self.poller.register(thread.fileno(), READABLE)

    def add(self, sock: socket.socket, client: Client) -> None:
        """Serve a connection as `client`. The socket does not block."""
        fd = sock.fileno()
        client.fd = fd
        self._sockets[fd] = ClientSocket(sock, client)
        self.poller.register(fd, READABLE)

    def close_clients(self) -> None:
        """Close the connections of all clients, without their replies."""
        for entry in list(self._sockets.values()):
            self._close(entry)

    def close_all(self) -> None:
        """Close all sockets."""
        for acceptor in self._listeners.values():
            listener = acceptor.listener
            if listener.family == AF_UNIX:
                with contextlib.suppress(OSError):
                    self._host.disk.delete(Path(listener.getsockname()))
            listener.close()
        self._listeners.clear()
        self._refusals.close_all()
        self.close_clients()
        self.poller.close()
        while self._disk_threads:
            self._disk_threads.pop().close()

    def run(self) -> None:
        """Run bursts until no more requests come. If other tasks may have work, stop after about _RUN_S."""
        clock = self._host.monotonic_s
        end = clock() + _RUN_S
        wait_s = 0.0
        try:
            while self.burst(wait_s) != 0 or self.other_tasks.has_due_duty():
                may_wait = len(self._sockets) <= _WAITING_SOCKETS_MAX and not (
                    self.is_cron_idle and self.engine.needs_ticks()
                )
                wait_s = self.other_tasks.idle_s() if may_wait else 0.0
                if wait_s == 0.0:
                    if clock() >= end:
                        break
                    # A task sends the keys of slots that move. It must have its turn soon.
                    wait_s = _LINGER_S if self.lingers and not self.engine.server.slot_exports else 0.0
        finally:
            self.other_tasks.end_watch()

    def burst(self, wait_s: float) -> int:
        """Wait for requests for at most `wait_s`, and serve them. Return the number of sockets that were ready."""
        return self._poll(0.0 if self.engine.unfinished else wait_s, None)

    def serve_other_clients(self, busy: Client) -> None:
        server = self.engine.server
        # A silent node must go on counting as absent, and holds writes already.
        is_silent = server.busy is not None and server.busy.is_silent
        if (
            server.cluster is not None
            and not is_silent
            and server.cluster.was_absent(server.stopwatch.clock.monotonic_ms())
        ):
            # The next Server.stay_alive() decides whether replies must be withheld.
            return
        self._flush_earlier_replies(busy)
        self._poll(0.0, busy)
        self._flush_pending(busy)

    def note_busy(self) -> None:
        continue_period(self.engine.server)
        client = client_to_notify(self.engine.server)
        entry = None if client is None else self._sockets.get(client.fd)
        if entry is not None:
            # The unfinished reply is still in `client.reply`, so the push overtakes it as a whole.
            entry.add_unsent(encode_bookmark(BUSY, b""))
            self._send_unsent(entry)

    def answer_sentinels(self) -> None:
        server = self.engine.server
        if self._answers_sentinels or 0 <= server.stopwatch.clock.lap_us() - self._burst_began_us < _LONG_WORK_US:
            return
        self._answers_sentinels = True
        try:
            # A sentinel's new connection may wait behind those of clients that have given up on their old ones.
            for acceptor in self._listeners.values():
                self._accept_up_to(acceptor, max(1, server.config.tcp_backlog))
            masks: dict[int, int] = dict(self.poller.poll(0.0))
            if self.other_tasks.fd in masks:
                # The poller reports it only once, and the reactor might keep the thread for ever.
                self.other_tasks.have_io = True
            for fd in masks:
                self._refusals.resume(fd)
            for fd, entry in list(self._sockets.items()):
                mask = masks.get(fd, 0)
                if mask & BROKEN:
                    _drop_withdrawn_orders(entry.client)
                elif may_be_answered(entry.client):
                    self._answer_sentinel(entry, mask & READABLE != 0 or entry.client.is_sentinel())
                elif entry.client.flags & (REPLICA | CLOSE_NOW) == REPLICA and server.call_depth != 0:
                    # Clients have the replies to these writes, and the replica may have to take over.
                    self._send_unsent(entry)
        finally:
            self._answers_sentinels = False

    def answer_during_disk_wait(self) -> None:
        server = self.engine.server
        self.answer_sentinels()
        if server.local_member.name:
            self._answer_questions(member_messages.MEMBER)
        if server.cluster is not None and server.shutdown.state != FINISHED:
            server.serve_during_command(server.drivers.cluster_bus.serve_while_busy)

    def answer_primary(self) -> None:
        self._answer_questions(member_messages.BUSY)

    def _answer_questions(self, status: bytes) -> None:
        server = self.engine.server
        link = server.role.link
        entry = None if link is None or link.client is None else self._sockets.get(link.client.fd)
        # Beside a script that exceeds busy-reply-threshold, bursts go on, but leave this link out.
        is_early = 0 <= server.stopwatch.clock.lap_us() - self._burst_began_us < _ANSWER_DELAY_US
        if link is None or entry is None or (is_early and server.checks & CHECK_BUSY == 0):
            return
        # Errors leave the link open, because the running command may have come from it. The next burst closes it.
        answer = b""
        with contextlib.suppress(OSError):
            for _ in range(_READS_AHEAD_MAX):
                data = entry.sock.recv(_LONG_READ_BYTES) if link.may_read_ahead() else b""
                if not data:
                    break
                server.stats.replication_input_bytes += len(data)
                entry.client.last_active_ms = server.stopwatch.clock.monotonic_ms()
                answer = questions.answer_while_busy(server, link, data, status) or answer
        if answer and not entry.unsent:
            entry.add_unsent(answer)
            with contextlib.suppress(OSError):
                entry.remove_sent(entry.sock.send(answer))
            if entry.unsent:
                self._wake_for(entry)

    def close_now(self, client: Client) -> None:
        entry = self._sockets.get(client.fd)
        if entry is not None:
            self._close(entry)

    def _poll(self, wait_s: float, busy: Client | None) -> int:
        """Serve the ready sockets. Return how many sockets and unfinished clients were ready.

        While a script of the client `busy` runs, leave out that client and this node's primary.
        """
        events = self._answers_first(self.poller.poll(wait_s))
        unfinished = len(self.engine.unfinished)
        if not events and unfinished == 0:
            return 0
        duty_fd = self.other_tasks.duty_fd
        if len(events) == 1 and unfinished == 0 and events[0][0] == duty_fd and busy is None:
            self.other_tasks.serve_duty_fd()
            return 1
        is_duty_ready = False
        clock = self.engine.server.stopwatch.clock
        begin_us: i64 = clock.lap_us()
        self._burst_began_us = begin_us
        begin_ms: i64 = self._begin_burst() if busy is None else 0
        touched: list[ClientSocket] = []
        self._continue_disk_work(events, busy)
        for fd, mask in events:
            entry = self._sockets.get(fd)
            if mask & BROKEN and entry is not None:
                _drop_withdrawn_orders(entry.client)
            if entry is None and fd == self.other_tasks.fd:
                self.other_tasks.have_io = True
            elif entry is None and fd == duty_fd:
                is_duty_ready = True
            elif entry is None:
                self._accept(fd)
            elif busy is None or (entry.client is not busy and entry.client.flags & PRIMARY == 0):
                if mask & _READ_EVENTS and entry.client.flags & UNFINISHED == 0:
                    self._read_unless_throttled(entry)
                touched.append(entry)
        if unfinished != 0:
            touched += self._continue_turns()
        self._end_burst(touched, begin_ms, busy)
        if busy is None:
            self.engine.server.stats.burst_us += max(0, clock.lap_us() - begin_us)
            if is_duty_ready:
                self.other_tasks.serve_duty_fd()
        return len(events) + unfinished

    def _answers_first(self, events: list[tuple[int, int]]) -> list[tuple[int, int]]:
        """If a member has answered, leave the clients to the next poll, so that held replies do not wait for them."""
        if len(events) < 2 or self.engine.server.held_replies.is_drained():
            return events
        replicas = self.engine.server.replication.replicas.connected
        for replica in replicas:
            if replica.is_member_link() and (replica.client.fd, READABLE) in events:
                links = [each.client.fd for each in replicas if each.is_member_link()]
                return [event for event in events if event[0] in links or event[0] not in self._sockets]
        return events

    def _continue_disk_work(self, events: list[tuple[int, int]], busy: Client | None) -> None:
        """Call this before the requests, because one of them can finish that work and start more.

        For the same reason, only one worker goes on. The next poll reports the others again.
        """
        for fd, _ in events:
            go_on = self._disk_workers.get(fd)
            if go_on is not None:
                go_on()
                if busy is None:
                    self.engine.disk_work_ended()
                return

    def _begin_burst(self) -> i64:
        """Read the clocks, and return the monotonic time."""
        server = self.engine.server
        server.stats.bursts += 1
        previous_ms = server.monotonic_ms
        server.update_time()
        begin_ms = server.monotonic_ms
        if server.cluster is not None and begin_ms - previous_ms > _GAP_MS:
            check_absence(server, begin_ms)
        self._dirty = server.keyspace.dirty
        return begin_ms

    def _end_burst(self, touched: list[ClientSocket], begin_ms: i64, busy: Client | None) -> None:
        self._flush_writes()
        if self.engine.server.cluster is None or busy is not None:
            for entry in touched:
                self._flush(entry)
        else:
            self._flush_in_cluster(touched, begin_ms)
        self._flush_pending(busy)

    def _continue_turns(self) -> list[ClientSocket]:
        """Run more requests of the clients whose last turn was too short. Return their sockets."""
        sockets = [self._sockets.get(client.fd) for client in self.engine.continue_turns()]
        return [entry for entry in sockets if entry is not None]

    def serve_released(self) -> None:
        """Serve the clients that an event of the cluster has unblocked, and write all replies."""
        self.engine.resume_released()
        self.flush_pending()

    def flush_pending(self) -> None:
        """Write to or close the clients in Server.pending. Call this after changes outside a burst."""
        self._flush_writes()
        self._flush_pending(None)
        for client in self.engine.unfinished:
            entry = self._sockets.get(client.fd)
            if entry is not None:
                self._wake_for(entry)

    def _wake_for(self, entry: ClientSocket) -> None:
        """Only a burst gives an unfinished client its next turn. A writable socket wakes the task that runs bursts."""
        self._watch(entry, entry.events | WRITABLE)

    def _flush_pending(self, busy: Client | None) -> None:
        """Flush the clients in Server.pending, except `busy`, whose reply is incomplete."""
        server = self.engine.server
        if server.tracking.has_changes:
            send_broadcasts(server)
        while server.pending:
            pending = server.pending
            server.pending = []
            for client in pending:
                if client is not busy:
                    self._flush_client(client)
        if busy is not None and busy.flags & PENDING != 0:
            server.pending.append(busy)

    def _flush_writes(self) -> None:
        """Write the append-only file and send the replication stream. Replies may be sent only after this."""
        server = self.engine.server
        if server.busy is not None and server.call_depth == 0:
            self._end_busy_period(server.busy)
        output.prepare(server)
        for replica in server.replication.replicas.connected:
            self._flush_ahead(replica.client)
        while server.replication.witnesses:
            self._flush_ahead(server.replication.witnesses.pop())

    def _flush_ahead(self, client: Client) -> None:
        """Flush a client before the others in Server.pending, if it is among them."""
        pending = self.engine.server.pending
        if client.flags & PENDING != 0 and client in pending:
            pending.remove(client)
            self._flush_client(client)

    def _end_busy_period(self, period: BusyPeriod) -> None:
        """Long work can also run outside a burst, for example when a pause ends, and can answer blocked clients."""
        server = self.engine.server
        if period.is_long() and not server.held_replies.is_on:
            check_absence(server, server.stopwatch.clock.monotonic_ms())
            if may_be_replaced(server):
                self._withhold_replies(self._with_replies(None))
        end_period(server, period)

    def _with_replies(self, excluded: Client | None) -> list[ClientSocket]:
        return [
            entry
            for entry in self._sockets.values()
            if len(entry.client.reply) != 0
            and entry.client is not excluded
            and entry.client.flags & (PRIMARY | REPLICA | WITHHELD) == 0
        ]

    def _flush_client(self, client: Client) -> None:
        """Write to or close a client that was in Server.pending."""
        client.flags &= ~PENDING
        entry = self._sockets.get(client.fd)
        if entry is not None and entry.client is client:
            self._flush(entry)

    def _flush_in_cluster(self, entries: list[ClientSocket], begin_ms: i64) -> None:
        """Send the replies of a burst that began at `begin_ms`, unless a replica may have replaced this node since.

        The process can be stopped at any time, also between two replies.
        """
        server = self.engine.server
        clock = server.stopwatch.clock
        for index, entry in enumerate(entries):
            now_ms = clock.monotonic_ms()
            if now_ms - begin_ms > _GAP_MS:
                begin_ms = now_ms
                # The output commit has judged these replies already, even if this node steps down now.
                is_gated = server.held_replies.is_on
                if (check_absence(server, now_ms) or lost_slots(server)) and not is_gated:
                    self._withhold_replies(entries[index:])
                self._flush_writes()
            self._flush(entry)

    def _withhold_replies(self, entries: list[ClientSocket]) -> None:
        """Keep replies because a replica may have replaced this node, unless the burst has changed nothing."""
        if self.engine.server.keyspace.dirty != self._dirty:
            clients = [entry.client for entry in entries if not is_ping_link(entry.client.name)]
            output.withhold(self.engine.server, clients)

    def enable_nagle(self, client: Client) -> None:
        entry = self._sockets.get(client.fd)
        if entry is not None and entry.sock.family != AF_UNIX:
            entry.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 0)

    def _flush_earlier_replies(self, busy: Client) -> None:
        """Answer the requests that ran before the script of `busy`, in the same order as at the end of a burst."""
        server = self.engine.server
        self._flush_writes()
        entries = self._with_replies(busy)
        if holds_writes(server) or lost_slots(server):
            self._withhold_replies(entries)
        for entry in entries:
            self._flush(entry)

    def _answer_sentinel(self, entry: ClientSocket, may_have_input: bool) -> None:
        """Send the replies that a sentinel can get during long work, with those from earlier in this burst."""
        server = self.engine.server
        client = entry.client
        if self.engine.answer_while_busy(client) and may_have_input:
            try:
                data = entry.sock.recv(_READ_BYTES)
            except HandshakeError as error:
                self._refuse_handshake(client, error)
            except OSError:
                # The next burst finds out whether the connection has ended.
                pass
            else:
                server.stats.input_bytes += len(data)
                server.memory.clients.activate(client)
                client.parser.feed(data)
                self.engine.answer_while_busy(client)
        if server.config.timeout != 0 and (may_have_input or client.flags & UNFINISHED != 0):
            client.last_active_ms = server.stopwatch.clock.monotonic_ms()
        if (
            server.held_replies.is_active
            and client.flags & SENTINEL == 0
            and client.dataless_bytes != len(client.reply)
        ):
            # The output commit has not seen the writes of this burst yet.
            server.mark_pending(client)
        else:
            self._flush(entry)
        if client.flags & (UNFINISHED | CLOSE_NOW) == UNFINISHED:
            self._wake_for(entry)

    def unsent_bytes(self, client: Client) -> int:
        """Return the size of the replies that were not sent to a client yet."""
        return int(client.unsent_bytes) + len(client.reply)

    def _accept(self, fd: int) -> None:
        acceptor = self._listeners.get(fd)
        if acceptor is None:
            self._refusals.resume(fd)
            return
        config = self.engine.server.config
        is_tls = isinstance(acceptor.listener, TlsListener)
        count = config.max_new_tls_connections_per_cycle if is_tls else config.max_new_connections_per_cycle
        self._accept_up_to(acceptor, count)

    def _accept_up_to(self, acceptor: Acceptor, count: int) -> None:
        for _ in range(count):
            try:
                accepted = acceptor.accept(self.engine.server.config.tcp_keepalive)
            except OSError as error:
                self.engine.server.log.warning(f"Accepting client connection: {error.strerror}")
                return
            if accepted is None:
                return
            self._accept_client(accepted[0], accepted[1])

    def _accept_client(self, sock: socket.socket, address: object) -> None:
        server = self.engine.server
        refusal = connection_refusal(server, _host(address))
        if refusal:
            self._refusals.add(sock, refusal)
            return
        local_address = _address_text(sock.getsockname())
        # Clients on a unix socket have no address. Like Redis, show the path of the socket.
        client = add_client(server, _address_text(address) if address else local_address, local_address)
        if self._answers_sentinels and server.config.timeout != 0:
            # The time of the keyspace stands still.
            client.last_active_ms = server.stopwatch.clock.monotonic_ms()
        self.add(sock, client)

    def _refuse_handshake(self, client: Client, error: HandshakeError) -> None:
        self.engine.server.log.warning(f"Error accepting a client connection: {error} (addr={client.address})")
        client.flags |= CLOSE_NOW

    def _read_unless_throttled(self, entry: ClientSocket) -> None:
        server = self.engine.server
        if (server.held_replies.is_active or server.aof.must_sync) and output.throttle(server, entry.client):
            self._watch(entry, entry.events & ~READABLE)
        else:
            self._read(entry)

    def _read(self, entry: ClientSocket) -> None:
        client = entry.client
        try:
            data = entry.sock.recv(entry.read_bytes)
        except BlockingIOError:
            return
        except HandshakeError as error:
            self._refuse_handshake(client, error)
            return
        except OSError:
            data = b""
        if not data:
            if client.flags & PRIMARY != 0:
                self.engine.apply_early_stream()
            if client.flags & (GATED | CLOSE_AFTER_REPLY) == GATED:
                # It may have closed only its sending side.
                self.engine.server.close_client(client, CLOSE_AFTER_REPLY)
            else:
                client.flags |= CLOSE_NOW
            return
        stats = self.engine.server.stats
        stats.reads += 1
        if client.flags & PRIMARY != 0:
            data = _with_waiting_bytes(entry, data)
            stats.replication_input_bytes += len(data)
        else:
            stats.input_bytes += len(data)
        self.engine.feed(client, data)
        PROGRESS.step()
        # This client may be sending an endless request. Cron checks the clients that send less.
        if len(data) >= _READ_BYTES and exceeds_query_limit(self.engine.server, client):
            client.flags |= CLOSE_NOW
        # Read more only for long values: many small requests at once would delay the other clients.
        # If all has fit into a short read, a large buffer would only fragment the heap.
        if client.parser.has_long_bulk and len(data) + client.parser.missing() >= _READ_BYTES:
            entry.read_bytes = min(max(_LONG_READ_BYTES, client.parser.missing()), _READ_BYTES_MAX)
        else:
            entry.read_bytes = _READ_BYTES

    def _flush(self, entry: ClientSocket) -> None:
        """Send the output that may leave. Close the connection if that is due."""
        server = self.engine.server
        client = entry.client
        if output.is_free(server, client) and not client.reply.is_large():
            if len(client.reply) != 0:
                self._write(entry, client.reply.take())
        else:
            chunks = output.take(server, client)
            if len(chunks) == 1 and len(chunks[0]) <= _SEND_BYTES:
                self._write(entry, chunks[0])
            else:
                for chunk in chunks:
                    entry.add_unsent(chunk)
        if entry.unsent and client.flags & CLOSE_NOW == 0:
            self._send_unsent(entry)
        if client.flags & (GATED | CLOSE_NOW | CLOSE_AFTER_REPLY) != 0 or entry.unsent or entry.events != READABLE:
            self._close_or_watch(entry)

    def _write(self, entry: ClientSocket, data: bytes) -> None:
        """Send `data` if nothing is before it. Keep what the kernel does not accept."""
        sent = 0 if entry.unsent else self._send(entry, data)
        if 0 <= sent < len(data):
            entry.add_unsent(data)
            entry.remove_sent(sent)

    def _send_unsent(self, entry: ClientSocket) -> None:
        """Send large replies, or the replies of a client that reads slowly."""
        remaining: i64 = _FLUSH_BYTES
        while entry.unsent and remaining > 0:
            buffers = entry.next_buffers()
            sent = self._send(entry, buffers)
            if sent < 0:
                return
            entry.remove_sent(sent)
            remaining -= sent
            if sent < sum([len(buffer) for buffer in buffers]):
                return

    def _close_or_watch(self, entry: ClientSocket) -> None:
        """Close the connection, or tell the poller whether to watch it for reading and for writing."""
        server = self.engine.server
        client = entry.client
        has_much_output = len(entry.unsent) != 0 or client.unsent_bytes > _SEND_BYTES
        if (
            client.flags & CLOSE_NOW != 0
            or (not entry.unsent and output.must_close(client))
            or (has_much_output and exceeds_output_limit(server, client))
        ):
            self._close(entry)
            return
        self._watch(entry, (0 if output.throttle(server, client) else READABLE) | (WRITABLE if entry.unsent else 0))

    def _watch(self, entry: ClientSocket, events: int) -> None:
        client = entry.client
        if events == entry.events:
            return
        if events == 0:
            self.poller.unregister(client.fd)
        elif entry.events == 0:
            self.poller.register(client.fd, events)
        else:
            self.poller.modify(client.fd, events)
        entry.events = events

    def _send(self, entry: ClientSocket, data: bytes | list[bytes | memoryview]) -> int:
        """Return the number of bytes that the kernel accepted, or -1 if the connection is closed."""
        try:
            sent = entry.sock.send(data) if isinstance(data, bytes) else entry.sock.sendmsg(data)  # type: ignore[attr-defined, unused-ignore]
        except BlockingIOError:
            return 0
        except OSError:
            self._close(entry)
            return -1
        stats = self.engine.server.stats
        stats.writes += 1
        if entry.client.flags & REPLICA != 0:
            stats.replication_output_bytes += sent
        else:
            stats.output_bytes += sent
        return sent

    def _close(self, entry: ClientSocket) -> None:
        client = entry.client
        if self._sockets.pop(client.fd, None) is None:
            return
        client.flags |= CLOSE_NOW
        client.fd = -1
        entry.sock.close()
        remove_client(self.engine.server, client)


def _drop_withdrawn_orders(client: Client) -> None:
    """Call this if a connection was reset. A sentinel withdraws its orders so (trivet_sentinel/machine/orders.py)."""
    if client.is_sentinel():
        client.flags |= CLOSE_NOW


def _address_text(address: object) -> str:
    """Return an address in the format of CLIENT LIST: `host:port`, `[v6]:port` or `path:0`."""
    if isinstance(address, tuple):
        return host_and_port(address[0], address[1])
    return f"{address}:0"


def _host(address: object) -> str:
    """Return the host of an address, or an empty string for a unix socket."""
    return str(address[0]) if isinstance(address, tuple) else ""


def _with_waiting_bytes(entry: ClientSocket, data: bytes) -> bytes:
    """After a full read, add what else the socket has. The primary's writes of one fsync should share one here, too.

    With TLS, a call returns only one record. The next poll reports an error or the end of the stream again.
    """
    if len(data) < _READ_BYTES:
        return data
    parts, size_bytes = [data], len(data)
    with contextlib.suppress(OSError):
        while size_bytes < _READ_BYTES_MAX and (part := entry.sock.recv(_LONG_READ_BYTES)):
            parts.append(part)
            size_bytes += len(part)
    return b"".join(parts)
