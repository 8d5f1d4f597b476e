"""What all shells share: they move bytes between the links of a machine and sockets that do not block.

Promises about order:

- The requests of one turn of the event loop leave in one write. A lone caller's request leaves at once.
- Before a request is sent on an idle link, the link reads. So a connection that the server has closed loses no command.
- A readable socket is read until it is empty, within _TURN_BYTES and _TURN_S. With one piece in each turn, a busy
  event loop would fall behind the server, which closes a connection at its output limit.
- Before a tick, the links read. So a reply that has arrived while the application was busy is no timeout.

All work on the machine passes apply(). A signal handler can raise an exception anywhere in it, as Ctrl-C does, and
bytes may be half processed then. So apply() closes all sockets, and lets the machine recover: no caller gets the reply
of another.
"""

import _thread
import atexit
import math
import socket
import ssl
import weakref
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from functools import partial
from time import sleep
from typing import Any, Final, TypeVar, TypeVarTuple

from trivet_client.clock import monotonic
from trivet_client.core.deadline import Stalls
from trivet_client.core.link import LONGEST_LOOKUP_S, Host, Link, OnCredentials
from trivet_client.core.machine import Job, Machine
from trivet_client.errors import ClusterUnavailable, describe
from trivet_client.events import Event, report
from trivet_client.options import Options
from trivet_client.shells.connector import Targets, look_up, open_socket
from trivet_client.shells.credentials import CredentialsCall
from trivet_client.shells.polling import new_probe
from trivet_wire.process.portable import register_at_fork
from trivet_wire.reply_reader import ConnectionClosed

T = TypeVar("T")
Ts = TypeVarTuple("Ts")
MachineMaker = Callable[[Host], Machine]

# More than a TLS record, so that no decrypted bytes stay behind when the socket has none.
_RECEIVE_BYTES: Final = 65536
# About as much as the system keeps for one socket. A server that never pauses must not keep the event loop for ever.
_TURN_BYTES: Final = 4 << 20
# That many bytes of small messages take seconds, in which no lease would be renewed.
_TURN_S: Final = 0.03
_WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
SHELLS: Final["weakref.WeakSet[Shell]"] = weakref.WeakSet()
# The links with TLS that a thread is opening. The process waits about a second for them when it exits.
_OPENING_WITH_TLS: Final[set[Link]] = set()
_PAUSES_AT_EXIT: Final = 200
_PAUSE_AT_EXIT_S: Final = 0.005


class Channel:
    """The socket of a link, and the bytes that it has not yet taken."""

    def __init__(self, link: Link, sock: socket.socket) -> None:
        self.link = link
        self.sock = sock
        self.fd = sock.fileno()
        self.unsent: bytes | memoryview = b""
        self.probe = new_probe(self.fd)
        # A smaller piece has emptied the socket. TLS gives one record at a time, of any size.
        self.full_piece_bytes = _RECEIVE_BYTES if link.options.tls is None else 1


class Shell(ABC):
    """The `Host` of one machine."""

    now = staticmethod(monotonic)

    def __init__(self, make_machine: MachineMaker) -> None:
        self.is_closed = False
        self._is_abandoned = False
        self._is_damaged = False
        self._open_blocks = 0
        self._channels: dict[Link, Channel] = {}
        self._unflushed: dict[Link, None] = {}
        self._will_flush = False
        self._tick_at = math.inf
        self.stalls = Stalls()
        self.machine = make_machine(self)
        SHELLS.add(self)

    @abstractmethod
    def apply(self, function: Callable[[*Ts], T], *arguments: *Ts) -> T:
        """Call a function of the core that does not wait."""

    def apply_soon(self, function: Callable[[*Ts], object], *arguments: *Ts) -> None:
        """Like apply(), but a signal handler, finalizer or hook that has interrupted apply() may call this too."""
        if self.is_entered():
            self.post(partial(function, *arguments))
        else:
            self.apply(function, *arguments)

    def is_entered(self) -> bool:
        """Return whether the caller's own thread is inside apply()."""
        raise NotImplementedError

    def enter(self) -> None:
        self._open_blocks += 1

    def leave(self) -> None:
        """Count the end of a `with` block of the client, and close after the last one."""
        self._open_blocks -= 1
        if self._open_blocks <= 0:
            self._close()

    def close(self) -> None:
        self.apply_soon(self._close)

    def abandon(self) -> None:
        """Close the sockets and leave the event loop alone: it has ended, or belongs to the parent process."""
        self.is_closed = self._is_abandoned = True
        for channel in self._channels.values():
            channel.sock.close()
        self._channels.clear()

    def start_thread(self, function: Callable[[], object]) -> None:
        try:
            # Thread.start() would stop the event loop until the system has scheduled the thread.
            _thread.start_new_thread(function, ())
        except RuntimeError:
            # No thread starts while the interpreter exits.
            function()

    def _close(self) -> None:
        if not self._is_abandoned:
            self.is_closed = True
            self.machine.close()
            self._set_timer(math.inf)

    def _recover(self) -> None:
        """If another exception interrupts this too, the next apply() repeats it."""
        if not self._is_abandoned:
            self._reset_sockets()
            self.machine.recover(ConnectionError("an exception has interrupted the client"))
            self._tick_at = math.inf
            self.tick_by(self.now())
            if self.is_closed:
                self._close()
        self._is_damaged = False

    def _reset_sockets(self) -> None:
        for link in list(self._channels):
            self.disconnect(link)
        self._unflushed.clear()
        self._will_flush = False

    # What the core asks for.

    def connect(self, link: Link) -> None:
        if not self.is_closed:
            if link.options.tls is not None:
                _OPENING_WITH_TLS.add(link)
            self.start_thread(partial(self._open, link))

    def fetch_credentials(self, options: Options, on_end: OnCredentials) -> Callable[[], object]:
        assert options.credentials is not None
        return CredentialsCall(self, options.credentials, on_end).cancel

    def disconnect(self, link: Link) -> None:
        channel = self._channels.get(link)
        if channel is not None:
            self._unwatch(channel)
            del self._channels[link]
            if link.is_closed and link.farewell:
                _send_if_possible(channel.sock, link.farewell)
            channel.sock.close()

    def flush_soon(self, link: Link) -> None:
        self._unflushed[link] = None
        if not self._will_flush and not self.is_closed:
            self._will_flush = True
            self._schedule_flush()

    def read_now(self, link: Link) -> None:
        channel = self._channels.get(link)
        if channel is not None and channel.probe(0):
            self._read(channel, seeks_end=True)

    def tick_by(self, time: float) -> None:
        if time < self._tick_at and not self.is_closed:
            self._tick_at, now = time, self.now()
            self.stalls.expect_tick(max(time, now))
            self._set_timer(max(0.0, time - now))

    def run_in_background(self, job: Job) -> None:
        job.start(self.machine)

    def report(self, event: Event) -> None:
        report(event, self.machine.options.on_event)

    @abstractmethod
    def wake(self, waiter: Any) -> None: ...

    # What each shell does its own way.

    @abstractmethod
    def post(self, function: Callable[[], object]) -> bool:
        """From any thread: let the shell call the function. Return False if it no longer can."""

    @abstractmethod
    def start_task(self, function: Callable[[], Awaitable[None]]) -> Callable[[], object]:
        """Run an async function of the user soon. Return a function that cancels it, if the shell can."""

    @abstractmethod
    def _watch(self, channel: Channel) -> None:
        """Call _read() whenever the socket is readable."""

    @abstractmethod
    def _watch_writable(self, channel: Channel) -> None:
        """Call _resume_writing() once when the socket is writable."""

    @abstractmethod
    def _unwatch(self, channel: Channel) -> None: ...

    @abstractmethod
    def _schedule_flush(self) -> None:
        """Call _flush() after the callers that can run now."""

    @abstractmethod
    def _set_timer(self, delay_s: float) -> None:
        """Call _tick() after this time, which can be infinite. This replaces the timer before."""

    # Moving bytes.

    def _start(self, job: Job, is_alone: bool) -> None:
        if self.is_closed:
            raise ClusterUnavailable("the client was closed, or this object belongs to the parent process")
        if is_alone and not self._will_flush:
            self._will_flush = True
            job.start(self.machine)
            self._flush()
        else:
            job.start(self.machine)

    def _open(self, link: Link) -> None:
        try:
            sock = open_socket(link.address, self._look_up(link), link.options)
        except Exception as error:
            failure = error.with_traceback(None) if isinstance(error, OSError) else ConnectionError(describe(error))
            self.post(partial(link.close, failure))
            return
        finally:
            _OPENING_WITH_TLS.discard(link)
        opened = partial(self._opened, link, sock)
        # The event loop can end before it has called the function.
        unclaimed = opened.keywords["unclaimed"] = weakref.finalize(opened, sock.close)
        if link.is_closed or not self.post(opened):
            unclaimed()

    def _look_up(self, link: Link) -> Targets:
        """A slow name server must not use up the time to connect.

        This thread only sets a number that ticks read, so it needs no post(), which would wake the shell twice.
        """
        started_at = self.now()
        link.looking_up(LONGEST_LOOKUP_S)
        targets = look_up(link.address)
        link.looking_up(self.now() - started_at)
        return targets

    def _opened(self, link: Link, sock: socket.socket, unclaimed: Any) -> None:
        if link.is_closed or self.is_closed:
            unclaimed()
            return
        unclaimed.detach()
        channel = self._channels[link] = Channel(link, sock)
        link.connected()
        if not link.is_closed:
            self._watch(channel)
            self._write(channel)

    def _read(self, channel: Channel, *, seeks_end: bool = False) -> None:
        """Give the link what has arrived. With `seeks_end`, also find a close that follows the last bytes."""
        link, left_bytes, ends_at = channel.link, _TURN_BYTES, math.inf
        while not link.is_closed:
            try:
                data = channel.sock.recv(_RECEIVE_BYTES)
            except _WOULD_BLOCK:
                return
            except OSError as error:
                _raise_unless_from_socket(error)
                link.close(error.with_traceback(None))
                return
            if not data:
                link.close(ConnectionClosed("connection closed by the peer"))
                return
            link.received(data)
            left_bytes -= len(data)
            if not seeks_end:
                if len(data) < channel.full_piece_bytes:
                    return
                ends_at = min(ends_at, link.heard_at + _TURN_S)
            if left_bytes <= 0 or link.is_closed or self.now() >= ends_at or not channel.probe(0):
                return

    def _flush(self) -> None:
        unflushed = self._unflushed
        try:
            while unflushed:
                link, _ = unflushed.popitem()
                channel = self._channels.get(link)
                if channel is not None and not channel.unsent:
                    if not link.expects_replies and channel.probe(0):
                        self._read(channel, seeks_end=True)
                    self._write(channel)
        finally:
            self._will_flush = False

    def _resume_writing(self, channel: Channel) -> None:
        channel.link.drained()
        self._write(channel)

    def _write(self, channel: Channel) -> None:
        link = channel.link
        while not link.is_closed and (data := channel.unsent or link.take_output()):
            try:
                count = channel.sock.send(data)
            except _WOULD_BLOCK:
                channel.unsent = data
                link.filled()
                self._watch_writable(channel)
                return
            except OSError as error:
                _raise_unless_from_socket(error)
                # Replies may have arrived before the server closed the connection.
                self.read_now(link)
                link.close(error.with_traceback(None))
                return
            channel.unsent = b"" if count == len(data) else memoryview(data)[count:]

    def _tick(self) -> None:
        self._tick_at = math.inf
        now = self.now()
        self.stalls.note_tick(now)
        for link, channel in list(self._channels.items()):
            if link.overdue_s(now) > 0:
                self._read(channel)
        if not self.is_closed:
            self.machine.tick()
        # This comes last, so that a long stall sends no request whose deadline has passed.
        self._flush()


class AsyncShell(Shell):
    """A shell in an event loop."""

    _is_applying = False

    def apply(self, function: Callable[[*Ts], T], *arguments: *Ts) -> T:
        self._is_applying = True
        try:
            if self._is_damaged:
                self._recover()
            return function(*arguments)
        except BaseException:
            self._is_damaged = True
            self._recover()
            raise
        finally:
            self._is_applying = False

    def is_entered(self) -> bool:
        return self._is_applying

    @abstractmethod
    def is_current(self) -> bool:
        """Return whether the shell is open, and the caller runs in its event loop."""

    @abstractmethod
    async def run(self, job: Job) -> None:
        """Start the job and wait for its end. Other tasks run meanwhile, also if it ends at once."""

    def has_ended(self) -> bool:
        return self.is_closed


def _send_if_possible(sock: socket.socket, data: bytes) -> None:
    try:
        sock.send(data)
    except OSError as error:
        _raise_unless_from_socket(error)


def _raise_unless_from_socket(error: OSError) -> None:
    """The handler of a time limit can raise TimeoutError, which is an OSError too. It has no number."""
    if error.errno is None:
        raise error


def _await_tls_handshakes() -> None:
    """Let the handshakes of other threads end before the process exits.

    Python does not wait for these threads, and OpenSSL frees its global state at the exit. A thread that computes a
    handshake in that moment would crash the process with SIGSEGV. A thread whose server is silent computes nothing.
    """
    for _ in range(_PAUSES_AT_EXIT):
        if not _OPENING_WITH_TLS:
            return
        sleep(_PAUSE_AT_EXIT_S)


def _abandon_all() -> None:
    _OPENING_WITH_TLS.clear()
    for shell in list(SHELLS):
        shell.abandon()


atexit.register(_await_tls_handshakes)
register_at_fork(after_in_child=_abandon_all)
