"""The owner's side of the helper process. The helper starts with the first group, and ends with its owner.

The module uses `system.native` and `_socket`, because tests patch `os` and `socket`.
"""

import _socket
import atexit
import contextlib
import itertools
import os
import sys
from collections.abc import Callable
from typing import Any, ClassVar, Final

from trivet_deploy.errors import LocalServerError
from trivet_deploy.testing.in_process.embedded import messages, originals, system, time_of_day
from trivet_deploy.testing.in_process.embedded.clock_mocks import CLOCK_MOCKS
from trivet_wire.process import portable

_PROGRAM: Final = f"import sys; sys.path[:] = sys.argv[2:]; from {__package__}.process.main import main; main()"
# A test may have changed these by the time when it starts servers.
_EXECUTABLE: Final = sys.executable or ""
_PATHS: Final = [os.path.abspath(each) for each in sys.path if isinstance(each, str)]
_END_TIMEOUT_S: Final = 10.0


class Helper:
    """Threads can share it. Its methods raise LocalServerError if the process has ended or belongs to the parent."""

    # The last one takes new groups.
    _all: ClassVar[list["Helper"]] = []
    _lock: ClassVar = originals.thread.RLock()

    @classmethod
    def running(cls) -> "Helper":
        """Return the helper of this process, and start it if need be. It has the same user and group."""
        with cls._lock:
            if not cls._all or cls._all[-1].has_ended() or cls._all[-1]._user != system.user():
                cls._all.append(cls())
            return cls._all[-1]

    @classmethod
    def disown(cls) -> None:
        """Close the sockets in the child of a fork(), so that the helper ends with the parent."""
        helpers, cls._all, cls._lock = cls._all, [], originals.thread.RLock()
        for helper in helpers:
            helper._close_sockets()

    @classmethod
    def _tell_of_mocks(cls) -> None:
        """It takes no lock, because any code can assign to time.time. If two threads cross, the last state wins."""
        told = None
        while told != CLOCK_MOCKS.needs_questions:
            told = CLOCK_MOCKS.needs_questions
            for helper in cls._all:
                with contextlib.suppress(LocalServerError, OSError):
                    if helper._teller is not None:
                        helper.call(0, "set_clock_mocked", told)

    def __init__(self) -> None:
        # What must be done before the helper ends, by group.
        self.at_exit: dict[int, Callable[[], None]] = {}
        command = _command()
        self._owner, self._user = system.native.getpid(), system.user()
        self._numbers = itertools.count()
        self._groups: set[int] = set()
        self._teller: tuple[time_of_day.Teller, _socket.socket] | None = None
        self._channels: set[_socket.socket] = set()
        self._idle: list[_socket.socket] = []
        try:
            self._control, self._pass_on = system.start_helper(command)
        except OSError as error:
            raise LocalServerError(f"cannot start {command[0]} for the embedded servers: {error}") from error
        atexit.register(id, _AfterAllHandlers(self._end))

    @property
    def is_inherited(self) -> bool:
        return self._owner != system.native.getpid()

    def has_ended(self) -> bool:
        """The helper sends nothing on this socket, so only its end makes it readable."""
        try:
            self._control.recv(1, messages.DONT_WAIT)
        except BlockingIOError:
            return False
        except OSError:
            pass
        return True

    def join(self) -> int:
        """Return the number of a new group. While there is a group, threads tell the helper the time."""
        with self._lock:
            if self._teller is None:
                channel = self.dedicate(0, "clock", time_of_day.read())
                self._teller = time_of_day.Teller(channel), channel
                CLOCK_MOCKS.watch(self._tell_of_mocks)
                self._tell_of_mocks()
            self._groups.add(number := next(self._numbers))
            return number

    def leave(self, group: int) -> None:
        with self._lock:
            self._groups.discard(group)
            self.at_exit.pop(group, None)
            if not self._groups and self._teller is not None:
                (teller, channel), self._teller = self._teller, None
                teller.close()
                self.discard(channel)

    def call(self, group: int, method: str, *arguments: object) -> Any:
        """Call a method of a group in the helper. Return its result, or raise its exception."""
        try:
            channel = None if self.is_inherited else self._idle.pop()
        except IndexError:
            channel = None
        channel = channel or self._new_channel()
        result, error = self._exchange(channel, (group, method, arguments))
        self._idle.append(channel)
        if error is not None:
            raise error
        return result

    def processor_time_s(self) -> float:
        return float(self.call(0, "processor_time"))

    def dedicate(self, group: int, method: str, *arguments: object) -> _socket.socket:
        """Return a new channel that has sent a request. discard() closes it."""
        channel = self._new_channel()
        self._exchange(channel, (group, method, arguments))
        return channel

    def discard(self, channel: _socket.socket) -> None:
        self._channels.discard(channel)
        channel.close()

    def _exchange(self, channel: _socket.socket, request: object) -> Any:
        try:
            messages.send(channel, request)
            return messages.receive(channel)
        except BaseException as error:
            # After an interruption, the next request would get the reply to this one.
            self.discard(channel)
            if isinstance(error, ConnectionError):
                raise _ended() from None
            raise

    def _new_channel(self) -> _socket.socket:
        if self.is_inherited:
            raise LocalServerError("these servers belong to the parent process; a child of fork() can only connect")
        near, far = system.socket_pair()
        self._channels.add(near)
        try:
            self._pass_on(far)
        except OSError:
            self.discard(near)
            raise _ended() from None
        finally:
            far.close()
        return near

    def _end(self) -> None:
        """Return when the helper has ended, so that its ports and directories are free for the next program."""
        if self.is_inherited:
            return
        try:
            for finish in list(self.at_exit.values()):
                finish()
        finally:
            for group in list(self._groups):
                self.leave(group)
            with contextlib.suppress(OSError):
                self._control.shutdown(_socket.SHUT_WR)
                self._control.settimeout(_END_TIMEOUT_S)
                self._control.recv(1)
            self._close_sockets()

    def _close_sockets(self) -> None:
        self._idle.clear()
        for sock in [self._control, *self._channels]:
            self.discard(sock)


class _AfterAllHandlers:
    """atexit frees the arguments of its handlers when the last one has run. So all handlers can use the servers."""

    def __init__(self, function: Callable[[], None]) -> None:
        self._function = function

    def __del__(self) -> None:
        self._function()


def _ended() -> LocalServerError:
    return LocalServerError("the process of the embedded servers has ended")


def _command() -> list[str]:
    """In a host such as uWSGI, or in a frozen application, sys.executable is not Python."""
    if flag := getattr(sys, "trivet_helper_flag", None):
        # freezing/rthooks/trivet_helper.py has set it.
        return [_EXECUTABLE, flag, str(system.native.getpid())]
    known = [_EXECUTABLE] if "python" in _EXECUTABLE.rpartition(os.sep)[2].lower() else []
    for path in [*known, *(f"{prefix}/{system.PYTHON}" for prefix in (sys.exec_prefix, sys.base_exec_prefix))]:
        if not getattr(sys, "frozen", False) and system.native.access(path, system.native.X_OK):
            return [path, "-c", _PROGRAM, str(system.native.getpid()), *_PATHS]
    raise LocalServerError("embedded servers run in a second Python process, and this program has no Python to start")


portable.register_at_fork(after_in_child=Helper.disown)
