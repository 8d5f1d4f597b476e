"""The start and end of the helper. Its first argument is the process ID of the owner. messages.py has the protocol."""

import contextlib
import os
import signal
import socket
import sys
import threading
import traceback
from typing import Final

from trivet_deploy.errors import LocalServerError
from trivet_deploy.testing.in_process.embedded import messages
from trivet_wire.reply_reader import ErrorReply

_OWNER_CHECK_INTERVAL_S: Final = 1.0
# macOS can report that there is no limit.
_DESCRIPTORS_MAX: Final = 1 << 16


def main() -> None:
    """Serve the owner until it ends. That is as a kill -9 for the servers that it has not closed."""
    # Ctrl-C in a terminal or a notebook is for the owner.
    os.setsid()
    if os.fork():
        os._exit(0)
    try:
        os.closerange(3, min(os.sysconf("SC_OPEN_MAX"), _DESCRIPTORS_MAX))
        os.chdir("/")
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        # A service manager or a batch system signals all processes, and the owner still has to close its stores.
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, signal.SIG_IGN)
        _accept_channels(socket.socket(fileno=0), int(sys.argv[1]))
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(0)


def _accept_channels(control: socket.socket, owner: int) -> None:
    # The owner waits for the fork, so the slow imports come after it.
    from trivet_deploy.testing.in_process.embedded.process.groups import Groups  # noqa: PLC0415
    from trivet_wire.process import linux  # noqa: PLC0415

    linux.set_process_name("trivet-embedded")
    groups = Groups()

    def serve(channel: socket.socket) -> None:
        with channel, contextlib.suppress(OSError):
            while True:
                number, method, arguments = messages.receive(channel)
                if method in Groups.DEDICATED:
                    groups.dedicate(channel, number, method, arguments)
                    return
                try:
                    messages.send(channel, (groups.call(number, method, arguments), None))
                except Exception as error:
                    messages.send(channel, (None, _for_owner(error)))

    control.settimeout(_OWNER_CHECK_INTERVAL_S)
    # A process that the owner has forked in C can hold the socket open.
    while _exists(owner):
        try:
            data, descriptors, _, _ = socket.recv_fds(control, 1, 1)
        except TimeoutError:
            continue
        if not data:
            return
        for descriptor in descriptors:
            threading.Thread(target=serve, args=(socket.socket(fileno=descriptor),), daemon=True).start()


def _for_owner(error: Exception) -> Exception:
    if isinstance(error, LocalServerError | OSError | ErrorReply):
        return error
    return LocalServerError("the embedded servers have failed:\n" + "".join(traceback.format_exception(error)))


def _exists(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except OSError as error:
        return not isinstance(error, ProcessLookupError)
    return True
