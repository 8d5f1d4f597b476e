"""How bytes reach the client, and how many connections it has.

The client's shells read real sockets in a simulation, whose other ends the simulated network fills. A socket holds as
much as a TCP receive buffer, so a shell that reads too little in a turn of its event loop falls behind.
"""

import contextlib
import socket
import ssl
from collections import Counter
from unittest.mock import patch

from trivet_deploy.testing.in_process.simulated.stand_ins.descriptors import addresses_of, usage_of

TLS_RECORD_BYTES = 16384


def split_writes(servers, share):
    """Let this share of all writes arrive in two pieces, which are divided at any byte."""
    servers.environment.runner.world.network.split_chance = share


class _RecordSocket(ssl.SSLSocket):
    # Without this object, the methods of the base class act like those of a plain socket.
    _sslobj = None

    def __init__(self, fd):
        socket.socket.__init__(self, socket.AF_INET, socket.SOCK_STREAM, fileno=fd)

    def recv(self, size):
        try:
            return socket.socket.recv(self, min(size, TLS_RECORD_BYTES))
        except BlockingIOError as error:
            raise ssl.SSLWantReadError(ssl.SSL_ERROR_WANT_READ, "no whole record has arrived") from error


class TlsRecords(ssl.SSLContext):
    """For the option `tls`. Simulated servers have no TLS, so nothing is encrypted.

    But as with TLS, a read returns at most one record, however much has arrived.
    """

    def wrap_socket(self, sock, **_):
        addresses, wrapped = addresses_of(sock), _RecordSocket(sock.detach())
        usage = usage_of(wrapped)
        usage.addresses, usage.is_pair = addresses, False
        return wrapped


class Connections:
    """Counts the open sockets whose handshake has the client's name. `peak` has the most at a time, by port."""

    def __init__(self, client_name):
        self.peak = Counter()
        self._name = client_name.encode()
        self._ports = {}

    def open(self):
        self._ports = {sock: port for sock, port in self._ports.items() if sock.fileno() >= 0}
        return Counter(self._ports.values())

    @contextlib.contextmanager
    def counting(self):
        def send(sock, data, *flags, send=socket.socket.send):
            count = send(sock, data, *flags)
            if sock not in self._ports and self._name in bytes(data[:300]):
                self._ports[sock] = sock.getpeername()[1]
                self.peak |= self.open()
            return count

        with patch.object(socket.socket, "send", send):
            yield
