"""How the helper starts, and how it gets its channels. They carry pickles, so no third process may ever have one.

On Unix, the channels are socket pairs. The first one, the control socket, is the helper's standard input, and the
others pass through it. The helper is no child of the owner, so that os.wait() does not wait for it.

On Windows, the owner connects two of its own sockets by TCP, and shares one of them with the helper's process. It
learns that process from the helper's standard output, because the python.exe of a virtual environment only launches
another one. The helper has no listening socket for channels.

The owner's functions use `native` and `_socket`, because tests patch `os` and `socket`.
"""

import _socket
import contextlib
import os
import signal
import socket
import sys
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final

from trivet_deploy.network import LOOPBACK
from trivet_deploy.testing.in_process.embedded import messages

if TYPE_CHECKING:
    native = os
else:
    # The module in C behind `os`: `posix` or `nt`.
    native = sys.modules["nt" if sys.platform == "win32" else "posix"]

# The owner's end of the control socket, and a function that gives the helper one end of a further pair.
Control = tuple[_socket.socket, Callable[[_socket.socket], object]]

if sys.platform == "win32":
    import _winapi
    import ctypes
    from subprocess import CREATE_NEW_PROCESS_GROUP, CREATE_NO_WINDOW, Popen

    PYTHON: Final = "python.exe"
    _VARIABLES: Final = dict(os.environ)
    # The start of Python can print other text before this.
    _PID_MARK: Final = b"\0helper:"
    _PID_DIGITS: Final = 10
    _PAIR_TIMEOUT_S: Final = 30.0

    def user() -> object:
        return None

    def socket_pair() -> tuple[_socket.socket, _socket.socket]:
        """socket.socketpair() checks who has connected only since Python 3.11.10 and 3.12.5."""
        listener: Any = _socket.socket()
        with contextlib.closing(listener), contextlib.ExitStack() as on_error:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_EXCLUSIVEADDRUSE, 1)
            listener.settimeout(_PAIR_TIMEOUT_S)
            listener.bind((LOOPBACK, 0))
            listener.listen()
            near = on_error.enter_context(contextlib.closing(_socket.socket()))
            near.settimeout(None)
            near.connect(listener.getsockname())
            while (accepted := listener._accept())[1] != near.getsockname():
                _socket.close(accepted[0])
            on_error.pop_all()
        far = _socket.socket(near.family, near.type, 0, accepted[0])
        far.settimeout(None)
        for sock in (near, far):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return near, far

    def start_helper(command: list[str]) -> Control:
        (its_input, to_helper), (from_helper, its_output) = native.pipe(), native.pipe()
        try:
            try:
                # The helper gets a hidden console of its own, because Ctrl-C is for the owner.
                flags = CREATE_NO_WINDOW | CREATE_NEW_PROCESS_GROUP
                # Nobody can delete the working directory of a process.
                process = Popen(
                    command, stdin=its_input, stdout=its_output, env=_VARIABLES, cwd="/", creationflags=flags
                )
            finally:
                native.close(its_input)
                native.close(its_output)
            # Otherwise Popen would warn that nobody has waited for the process.
            process.returncode = 0
            pid = _read_pid(from_helper)
            # While this handle is open, no other process can get the ID, and with it a channel.
            _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, pid)
            control, far = socket_pair()
            with contextlib.closing(far):
                native.write(to_helper, far.share(pid))
        finally:
            native.close(to_helper)
            native.close(from_helper)
        control.setblocking(False)
        return control, lambda channel: messages.send(control, channel.share(pid))

    def _read_pid(pipe: int) -> int:
        printed = b""
        while len(digits := printed.partition(_PID_MARK)[2]) < _PID_DIGITS:
            if not (piece := native.read(pipe, 4096)):
                raise OSError("it has ended at once")
            printed += piece
        return int(digits[:_PID_DIGITS])

    def end_receiving(channel: _socket.socket) -> None:
        channel.close()

    def become_helper() -> socket.socket:
        os.write(1, b"%s%0*d" % (_PID_MARK, _PID_DIGITS, os.getpid()))
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        # By default, each short wait of the servers would last 16 ms.
        ctypes.WinDLL("winmm").timeBeginPeriod(1)
        with open(0, "rb", closefd=False) as pipe:
            if not (shared := pipe.read()):
                os._exit(0)
        return socket.fromshare(shared)

    def passed_channels(control: socket.socket, owner: int) -> Iterator[socket.socket]:
        with contextlib.suppress(ConnectionError):
            while True:
                yield socket.fromshare(messages.receive(control))

else:
    # Its path in an installation.
    PYTHON: Final = f"bin/python{sys.version_info.major}.{sys.version_info.minor}"
    # A test may have changed them by the time when it starts servers.
    _VARIABLES: Final = dict(native.environ)
    _OWNER_CHECK_INTERVAL_S: Final = 1.0
    # macOS can report that there is no limit.
    _DESCRIPTORS_MAX: Final = 1 << 16

    def user() -> object:
        return native.geteuid(), native.getegid()

    def socket_pair() -> tuple[_socket.socket, _socket.socket]:
        pair = _socket.socketpair()
        for sock in pair:
            # The owner may have set a default timeout.
            sock.settimeout(None)
        return pair

    def start_helper(command: list[str]) -> Control:
        """Raises OSError. With `messages.DONT_WAIT`, a read of the control socket does not block."""

        def pass_on(channel: _socket.socket) -> None:
            rights = _socket.SOL_SOCKET, _socket.SCM_RIGHTS, channel.fileno().to_bytes(4, sys.byteorder)
            control.sendmsg([b"\0"], [rights], messages.NO_SIGNAL)

        control, far = socket_pair()
        files: list[tuple[Any, ...]] = [
            (native.POSIX_SPAWN_DUP2, far.fileno(), 0),
            (native.POSIX_SPAWN_OPEN, 1, "/dev/null", native.O_WRONLY, 0),
        ]
        try:
            pid = native.posix_spawn(command[0], command, _VARIABLES, file_actions=files)
        except OSError:
            control.close()
            raise
        finally:
            far.close()
        # It forks at once. An event loop of the owner may have reaped it already.
        with contextlib.suppress(ChildProcessError):
            native.waitpid(pid, 0)
        return control, pass_on

    def end_receiving(channel: _socket.socket) -> None:
        """Wake the threads that wait for a channel."""
        channel.shutdown(_socket.SHUT_RDWR)

    def become_helper() -> socket.socket:
        """Separate the new process from its owner, and return the control socket."""
        # Ctrl-C in a terminal or a notebook is for the owner.
        os.setsid()
        if os.fork():
            os._exit(0)
        os.closerange(3, min(os.sysconf("SC_OPEN_MAX"), _DESCRIPTORS_MAX))
        os.chdir("/")
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        # A service manager or a batch system signals all processes, and the owner still has to close its stores.
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, signal.SIG_IGN)
        return socket.socket(fileno=0)

    def passed_channels(control: socket.socket, owner: int) -> Iterator[socket.socket]:
        """Yield the helper's end of each new channel, until the owner ends."""
        control.settimeout(_OWNER_CHECK_INTERVAL_S)
        # A process that the owner has forked in C can hold the socket open.
        while _exists(owner):
            try:
                data, descriptors, _, _ = socket.recv_fds(control, 1, 1)
            except TimeoutError:
                continue
            if not data:
                return
            yield from (socket.socket(fileno=descriptor) for descriptor in descriptors)

    def _exists(pid: int) -> bool:
        try:
            os.kill(pid, 0)
        except OSError as error:
            return not isinstance(error, ProcessLookupError)
        return True
