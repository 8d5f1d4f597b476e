"""An accepted connection has the current options, whether it inherits them or not."""

import select
import socket
from contextlib import ExitStack, closing

import pytest

from trivet_wire.host.acceptor import Acceptor
from trivet_wire.process import linux


def options_of(sock):
    is_kept_alive = sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    idle_s = sock.getsockopt(socket.IPPROTO_TCP, linux.KEEPALIVE_IDLE) if is_kept_alive else 0
    return sock.getblocking(), bool(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)), idle_s


@pytest.mark.parametrize("empties_backlog", [True, False])
def test_connections_get_the_keepalive_that_is_set_when_they_are_accepted(empties_backlog):
    with socket.create_server(("127.0.0.1", 0)) as listener, ExitStack() as stack:
        acceptor = Acceptor(listener)
        for keepalive_s in (300, 300, 60, 60, 0, 0, 300):
            clients = [stack.enter_context(socket.create_connection(listener.getsockname())) for _ in range(2)]
            for client in clients:
                assert select.select([listener], [], [], 60)[0]
                sock, address = acceptor.accept(keepalive_s)
                with closing(sock):
                    assert address == client.getsockname()
                    assert options_of(sock) == (False, True, keepalive_s)
            if empties_backlog:
                assert acceptor.accept(keepalive_s) is None
