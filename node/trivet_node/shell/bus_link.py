"""One connection of the cluster bus."""

import socket
from typing import final

from trivet_node.cluster.secret import SecretCheck
from trivet_wire.requests import RequestParser


@final
class BusLink:
    """One connection. `number` identifies it in events and effects of the cluster machine."""

    def __init__(self, number: int, sock: socket.socket, nonce: bytes) -> None:
        self.number = number
        self.sock = sock
        self.parser = RequestParser()
        # Accepted links have negative numbers.
        self.check = SecretCheck(number > 0, nonce)
        self.peer_host = str(sock.getpeername()[0])
        self.local_host = str(sock.getsockname()[0])
        self.unsent = bytearray()
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def send(self, data: bytes) -> None:
        """Send data. `unsent` keeps the part that the kernel does not accept yet."""
        if not self.unsent:
            data = data[self._send_some(data) :]
        self.unsent += data

    def send_unsent(self) -> None:
        del self.unsent[: self._send_some(self.unsent)]

    def _send_some(self, data: bytes | bytearray) -> int:
        """Return the number of bytes that need not be sent any more."""
        try:
            return self.sock.send(data)
        except BlockingIOError:
            return 0
        except OSError:
            # Reading from the link gives the same error, and closes it.
            return len(data)
