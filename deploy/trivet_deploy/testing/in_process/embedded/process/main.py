"""The start and end of the helper. Its first argument is the process ID of the owner. messages.py has the protocol."""

import contextlib
import os
import socket
import sys
import threading
import traceback

from trivet_deploy.errors import LocalServerError
from trivet_deploy.testing.in_process.embedded import messages, system
from trivet_wire.reply_reader import ErrorReply


def main() -> None:
    """Serve the owner until it ends. That is as a kill -9 for the servers that it has not closed."""
    try:
        _accept_channels(system.become_helper(), int(sys.argv[1]))
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(0)


def _accept_channels(control: socket.socket, owner: int) -> None:
    # The owner waits for become_helper(), so the slow imports come after it.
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

    for channel in system.passed_channels(control, owner):
        threading.Thread(target=serve, args=(channel,), daemon=True).start()


def _for_owner(error: Exception) -> Exception:
    if isinstance(error, LocalServerError | OSError | ErrorReply):
        return error
    return LocalServerError("the embedded servers have failed:\n" + "".join(traceback.format_exception(error)))
