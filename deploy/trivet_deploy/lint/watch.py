"""The connection that receives the lines of MONITOR, and one that guards the server's memory. They change nothing.

A server keeps the lines that lint has not read yet, and counts them as used memory. At its `maxmemory` it would evict
keys or refuse writes for them. So on a user's server, lint stops while most of the spare memory is still free.
"""

import contextlib
import math
import socket
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final

from trivet_client import Options
from trivet_deploy.lint.calls import Call, parse_call
from trivet_deploy.lint.linter import Linter
from trivet_deploy.lint.rules import HIDDEN
from trivet_deploy.signals import start_without_signals
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, encode_request
from trivet_wire.reply_parsing import entry_fields, info_fields
from trivet_wire.reply_reader import INCOMPLETE, ConnectionClosed, ErrorReply, Reply, checked, reply_reader

_MB: Final = 2**20
_SPARE_MIN_BYTES: Final = 16 * _MB
# The rest is for the lines that arrive between a look at the memory and the end of the connection.
_SPARE_SHARE: Final = 1 / 8
# Without `maxmemory`, the server does not know the limit of its container.
_UNREAD_MAX_BYTES: Final = 32 * _MB
_GUARD_INTERVAL_S: Final = 0.01
_TIMEOUT_S: Final = 10.0
_TURN_S: Final = 0.1
_RECEIVE_BYTES: Final = 65536


class _Link:
    """A connection that has logged in. Raises OSError and ErrorReply."""

    def __init__(self, address: Address, options: Options) -> None:
        self._reader = reply_reader()
        self._socket = socket.create_connection((address.host, address.port), _TIMEOUT_S)
        try:
            if options.tls is not None:
                self._socket = options.tls.wrap_socket(self._socket, server_hostname=address.host)
            if options.username or options.password:
                checked(self.call("AUTH", *filter(None, [options.username]), options.password or ""))
        except BaseException:
            self.close()
            raise

    def call(self, *arguments: Argument) -> Reply:
        self._socket.sendall(encode_request(arguments))
        return self.receive(_TIMEOUT_S)

    def receive(self, timeout_s: float) -> Reply:
        while (reply := self._reader.gets()) is INCOMPLETE:
            self._socket.settimeout(timeout_s)
            if not (data := self._socket.recv(_RECEIVE_BYTES)):
                raise ConnectionClosed("the server has closed it")
            self._reader.feed(data)
        return reply

    def close(self) -> None:
        self._socket.close()


class _Guard:
    """Looks at the memory that the client with this ID takes. `danger` says why that client must stop."""

    def __init__(self, link: _Link, client_id: int) -> None:
        self._link = link
        self._client_id = client_id
        self.danger = self._look()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        stop = threading.Event()

        def run() -> None:
            while self.danger is None and not stop.wait(_GUARD_INTERVAL_S):
                self.danger = self._look()

        start_without_signals(thread := threading.Thread(target=run))
        try:
            yield
        finally:
            stop.set()
            thread.join()

    def _look(self) -> str | None:
        try:
            info = info_fields(checked(self._link.call("INFO", "memory")))
            line = checked(self._link.call("CLIENT", "LIST", "ID", self._client_id))
            limit_bytes = int(info.get("maxmemory", 0)) or int(info.get("total_system_memory", 0)) or math.inf
            spare_bytes = limit_bytes - int(info["used_memory"])
            unread_bytes = sum(int(word[5:]) for word in line.split() if word.startswith(b"omem="))
        except (OSError, ErrorReply, KeyError, ValueError) as error:
            return f"lint cannot see the server's spare memory by INFO and CLIENT LIST: {error}"
        if unread_bytes > min(_UNREAD_MAX_BYTES, _SPARE_SHARE * max(spare_bytes, _SPARE_MIN_BYTES)):
            return "lint was too slow, and has stopped to spare the server's memory. Choose a quieter time"
        if spare_bytes + unread_bytes < _SPARE_MIN_BYTES:
            return (
                f"the server has less than {_SPARE_MIN_BYTES // _MB} MB of memory to spare, so MONITOR could make it "
                "evict keys or refuse writes. Raise its maxmemory for this time"
            )
        return None


class Watch:
    """Feeds a linter. A break is a gap in its report. Raises OSError or ErrorReply if MONITOR cannot begin.

    With `is_guarded`, the watch ends before the server runs short of memory. The caller must then follow() at once.
    """

    def __init__(self, linter: Linter, address: Address, options: Options, *, is_guarded: bool = False) -> None:
        self._linter = linter
        self._guard: _Guard | None = None
        self.is_open = True
        with contextlib.ExitStack() as stack:
            self._link = stack.enter_context(contextlib.closing(_Link(address, options)))
            self._check_role()
            if is_guarded:
                link = stack.enter_context(contextlib.closing(_Link(address, options)))
                self._guard = _Guard(link, checked(self._link.call("CLIENT", "ID")))
                if self._guard.danger:
                    raise ErrorReply(self._guard.danger)
                stack.enter_context(self._guard.running())
            else:
                # Lint's own server shall keep all lines, however far lint lags behind.
                self._link.call("CLIENT", "NO-EVICT", "ON")
            self._hidden_calls = _hidden_calls(self._link.call("INFO", "commandstats"))
            checked(self._link.call("MONITOR"))
            self._stack = stack.pop_all()

    def _check_role(self) -> None:
        info = info_fields(checked(self._link.call("INFO")))
        if info.get("cluster_enabled") == "1":
            raise ErrorReply("it is a node of a cluster already, and MONITOR does not show what it refuses")
        if info.get("role") == "slave":
            self._linter.report.gaps.add("the server is a replica, which does not see the requests to its primary")

    def _feed(self, line: Reply) -> None:
        if isinstance(line, bytes) and (call := parse_call(line)):
            self._linter.feed(call)
        else:
            self._linter.report.gaps.add("the server has sent lines in an unknown format")

    def _goes_on(self) -> bool:
        if self.is_open and self._guard is not None and self._guard.danger:
            self._close(self._guard.danger)
        return self.is_open

    def follow(self, is_over: Callable[[], bool]) -> None:
        """Read until is_over(), or until the watch ends."""
        while self._goes_on() and not is_over():
            try:
                self._feed(self._link.receive(_TURN_S))
            except TimeoutError:
                continue
            except OSError as error:
                self._close(f"the connection for MONITOR broke: {error}")

    def catch_up(self) -> None:
        """Read the lines of all commands that have run so far. The reply to an INFO comes behind them."""
        if not self._goes_on():
            return
        try:
            line = self._link.call("INFO", "commandstats")
            while isinstance(line, bytes) and not line.startswith(b"#"):
                self._feed(line)
                if not self._goes_on():
                    return
                line = self._link.receive(_TIMEOUT_S)
        except OSError as error:
            self._close(f"the connection for MONITOR broke: {error}")
            return
        before, self._hidden_calls = self._hidden_calls, _hidden_calls(line) or self._hidden_calls
        for name, count in self._hidden_calls.items():
            if (added := count - before[name]) > 0:
                words = name.encode().split(b"|")
                self._linter.feed_hidden(Call(0, b"", words[0], words, (), ()), added)

    def finish(self) -> None:
        self.catch_up()
        self._close()

    def _close(self, gap: str | None = None) -> None:
        self.is_open = False
        if gap is not None:
            self._linter.report.gaps.add(gap)
        # This comes first, because the guard may be waiting for a reply.
        self._link.close()
        self._stack.close()


def _hidden_calls(statistics: Reply) -> Counter[str]:
    """Return how often those commands of one node have run that MONITOR does not show."""
    fields = info_fields(statistics) if isinstance(statistics, bytes) else {}
    return Counter(
        {name: int(entry_fields(text)["calls"]) for name in HIDDEN if (text := fields.get(f"cmdstat_{name}"))}
    )
