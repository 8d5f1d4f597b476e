"""The start of a sentinel: reads its configuration file, and opens its ports."""

import socket
from collections.abc import Sequence
from pathlib import Path
from random import Random

import attrs

from trivet_sentinel.commands.table import CATALOG
from trivet_sentinel.config import state_file
from trivet_sentinel.config.loading import load, lock
from trivet_sentinel.config.process_options import Config
from trivet_sentinel.config.users import load_users
from trivet_sentinel.machine.state import Sentinel
from trivet_wire.acl.users import Users
from trivet_wire.host.file_lock import FileLock
from trivet_wire.host.host import Host
from trivet_wire.host.tls import plain_port


@attrs.frozen
class SavedSentinel:
    """The contents of a configuration file. `file` is None if another sentinel has locked it."""

    file: FileLock | None
    config: Config
    sentinel: Sentinel
    users: Users


def read_sentinel(host: Host, arguments: Sequence[str]) -> SavedSentinel:
    """Lock and read a configuration file. `arguments` are its path and `--option value ...`. Raises ConfigError."""
    path = Path(arguments[0])
    file = lock(host.disk, path)
    config = load(host.disk, path, arguments[1:])
    if config.tls_links and config.tls_port:
        # Other sentinels then connect to this port.
        config.options.port = config.tls_port
    my_id = config.my_id or host.random_bytes(20).hex()
    sentinel = Sentinel(my_id, Random(host.random_bytes(8)), config.options, now_ms=host.monotonic_ms())
    state_file.restore(config, sentinel)
    return SavedSentinel(file, config, sentinel, load_users(config, CATALOG))


def listen_without_tls(host: Host, config: Config) -> list[socket.socket]:
    """Return the listening sockets, except those of `tls-port`. Raises ListenError."""
    ports = (plain_port(config.port, config.tls_port, config.tls.allow_plain), config.external_port)
    sockets = [listener for port in ports for listener in host.listen(config.bind, port, config.tcp_backlog)]
    if config.unix_socket:
        sockets.append(host.listen_on_path(config.unix_socket, config.unix_socket_mode, config.tcp_backlog))
    return sockets
