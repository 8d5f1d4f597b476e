"""The start of a proxy: reads its settings, and opens its ports."""

import socket
from collections.abc import Sequence

from trivet_proxy.config.loading import load
from trivet_proxy.config.settings import Config
from trivet_wire.host.host import Host


def read_proxy(host: Host, arguments: Sequence[str]) -> Config:
    """Return the settings. `arguments` are those of `trivet proxy`. Raises ConfigError."""
    return load(host.disk, arguments)


def listen_without_tls(host: Host, config: Config) -> list[socket.socket]:
    """Return the listening sockets, except those of `tls-port`. Raises ListenError."""
    return host.listen(config.bind, config.port, config.tcp_backlog)
