"""A vanished host: its processes are paused, and their sockets drop all packets. It needs no root and no relay.

A pause alone is another fault. The kernel then still accepts connections, from which sentinels see that the host lives.
"""

import contextlib
from collections.abc import Iterator, Sequence

import psutil

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.supervisor.processes import ProcessId
from trivet_wire.process import linux


def is_available() -> bool:
    """It needs Linux 5.6, and in Docker the capability SYS_PTRACE."""
    return linux.can_borrow_sockets()


@contextlib.contextmanager
def vanished(processes: Sequence[ProcessId]) -> Iterator[None]:
    """Raises LocalServerError. A paused process opens no further socket, which would lack the filter."""
    with contextlib.ExitStack() as undo:
        for process in processes:
            undo.callback(process.resume)
            process.pause()
        try:
            for process in processes:
                for connection in psutil.Process(process.pid).net_connections("tcp"):
                    undo.enter_context(linux.dropping_packets(process.pid, connection.fd))
        except (OSError, psutil.Error) as error:
            raise LocalServerError(f"cannot drop the packets of a server: {error}") from error
        yield
