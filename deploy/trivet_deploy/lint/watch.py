"""The connection that receives the lines of MONITOR. It sends only AUTH, INFO, MONITOR and PING."""

import math
import socket
import time
from collections.abc import Callable
from typing import Final

from trivet_client import Options
from trivet_deploy.lint.calls import parse_call
from trivet_deploy.lint.linter import Linter
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, encode_request
from trivet_wire.reply_parsing import info_fields
from trivet_wire.reply_reader import INCOMPLETE, ConnectionClosed, ErrorReply, Reply, checked, reply_reader

LAG_MAX_S: Final = 5.0
_TIMEOUT_S: Final = 10.0
_TURN_S: Final = 0.1
_RECEIVE_BYTES: Final = 65536


class Watch:
    """Feeds a linter. A break is a gap in its report. Raises OSError or ErrorReply if MONITOR cannot begin."""

    def __init__(self, linter: Linter, address: Address, options: Options) -> None:
        self._linter = linter
        self._reader = reply_reader()
        self._socket = socket.create_connection((address.host, address.port), _TIMEOUT_S)
        self.is_open = True
        try:
            if options.tls is not None:
                self._socket = options.tls.wrap_socket(self._socket, server_hostname=address.host)
            if options.username or options.password:
                checked(self._call("AUTH", *filter(None, [options.username]), options.password or ""))
            self._check_role()
            checked(self._call("MONITOR"))
        except BaseException:
            self._close()
            raise

    def _check_role(self) -> None:
        # A user may have the permission for MONITOR alone.
        info = {} if isinstance(reply := self._call("INFO"), ErrorReply) else info_fields(reply)
        if info.get("cluster_enabled") == "1":
            raise ErrorReply("it is a node of a cluster already, and MONITOR does not show what it refuses")
        if info.get("role") == "slave":
            self._linter.report.gaps.add("the server is a replica, which does not see the requests to its primary")

    def _call(self, *arguments: Argument) -> Reply:
        self._socket.sendall(encode_request(arguments))
        return self._receive(_TIMEOUT_S)

    def _receive(self, timeout_s: float) -> Reply:
        while (reply := self._reader.gets()) is INCOMPLETE:
            self._socket.settimeout(timeout_s)
            if not (data := self._socket.recv(_RECEIVE_BYTES)):
                raise ConnectionClosed("the server has closed it")
            self._reader.feed(data)
        return reply

    def _feed(self, line: Reply) -> float | None:
        """Return the server's time in the line."""
        if isinstance(line, bytes) and (call := parse_call(line)):
            self._linter.feed(call)
            return call.time_s
        self._linter.report.gaps.add("the server has sent lines in an unknown format")
        return None

    def follow(self, is_over: Callable[[], bool], lag_max_s: float = math.inf) -> None:
        """Read until is_over(). The server keeps unread lines in its memory, so give up if they get too old."""
        # The clocks of the two machines differ by about the smallest difference so far.
        offset_s = math.inf
        while self.is_open and not is_over():
            try:
                if (time_s := self._feed(self._receive(_TURN_S))) is not None:
                    offset_s = min(offset_s, difference_s := time.monotonic() - time_s)
                    if difference_s - offset_s > lag_max_s:
                        self._close(f"lint was {lag_max_s:g} s behind the server, and has stopped to spare its memory")
            except TimeoutError:
                continue
            except OSError as error:
                self._close(f"the connection for MONITOR broke: {error}")

    def catch_up(self) -> None:
        """Read the lines of all commands that have run so far. The reply to a PING comes behind them."""
        try:
            if self.is_open:
                self._socket.sendall(encode_request(["PING"]))
                while (line := self._receive(_TIMEOUT_S)) != b"PONG" and not isinstance(line, ErrorReply):
                    self._feed(line)
        except OSError as error:
            self._close(f"the connection for MONITOR broke: {error}")

    def finish(self) -> None:
        self.catch_up()
        self._close()

    def _close(self, gap: str | None = None) -> None:
        self.is_open = False
        if gap is not None:
            self._linter.report.gaps.add(gap)
        self._socket.close()
