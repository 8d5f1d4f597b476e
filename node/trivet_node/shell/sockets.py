"""The sockets that a node listens on. (redis.conf: bind, port, tls-port, unixsocket, tcp-backlog.)"""

import contextlib
import socket

from trivet_node.config.settings import Config
from trivet_node.shell.tls import NodeTls
from trivet_wire.host.host import Host
from trivet_wire.host.tls import plain_port


def open_listeners(host: Host, config: Config, tls: NodeTls) -> list[socket.socket]:
    """Return all listening sockets for clients. Raises ListenError; then all of them are closed."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(listener) for listener in open_tcp_listeners(host, config, tls)]
        if config.unixsocket:
            sockets.append(host.listen_on_path(config.unixsocket, config.unixsocketperm, config.tcp_backlog))
        stack.pop_all()
    return sockets


def open_tcp_listeners(host: Host, config: Config, tls: NodeTls) -> list[socket.socket]:
    """Return the listening TCP sockets for clients. Raises ListenError; then all of them are closed."""
    with contextlib.ExitStack() as stack:
        sockets = [
            stack.enter_context(listener)
            for port in (plain_port(config.port, config.tls_port, config.tls_allow_plain), config.external_port)
            for listener in host.listen(config.bind, port, config.tcp_backlog)
        ]
        for listener in host.listen(config.bind, config.tls_port, config.tcp_backlog):
            sockets.append(stack.enter_context(tls.contexts.listener(listener)))
        stack.pop_all()
    return sockets
