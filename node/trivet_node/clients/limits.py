"""The limits of connections: maxclients, protected-mode, and the sizes of output and query buffers.

Pure decisions; the reactor acts on them. (Redis: networking.c acceptCommonHandler, checkClientOutputBufferLimits;
redis.conf: client-output-buffer-limit, client-query-buffer-limit, protected-mode.)
"""

from typing import Final

from trivet_node.clients.client import MONITOR, NO_EVICT, PRIMARY, REPLICA, SUBSCRIBED, UNAUTHENTICATED, Client
from trivet_node.config.composite_kinds import OutputLimit
from trivet_node.config.settings import Config
from trivet_wire import errors
from trivet_wire.addresses import is_loopback
from trivet_wire.units import MS_PER_S

_TOO_MANY_WITH_CLUSTER: Final = b"ERR max number of clients + cluster connections reached"
# Clients that have not logged in may have this much output that their socket does not accept.
_UNAUTHENTICATED_OUTPUT_MAX: Final = 1024
# The classes of clients, as CLIENT LIST TYPE and client-output-buffer-limit name them.
NORMAL_CLASS: Final = "normal"
PRIMARY_CLASS: Final = "master"
REPLICA_CLASS: Final = "slave"
PUBSUB_CLASS: Final = "pubsub"


def client_class(client: Client) -> str:
    """Return the client's class, as CLIENT LIST TYPE and client-output-buffer-limit name it."""
    if client.flags & PRIMARY:
        return PRIMARY_CLASS
    if client.flags & REPLICA:
        return REPLICA_CLASS
    return PUBSUB_CLASS if client.flags & SUBSCRIBED else NORMAL_CLASS


def is_enabled_for(client: Client, choice: str) -> bool:
    """Return whether an enable-* setting with the value `yes`, `no` or `local` admits the client."""
    return choice == "yes" or (choice == "local" and (client.is_on_unix_socket() or is_loopback(client.host())))


def connection_refusal(config: Config, connected: int, host: str, needs_login: bool) -> bytes:
    """Return the error for a new connection, empty if it is accepted.

    `connected` is the number of connections before this one. `host` is empty for a unix socket. `needs_login`: the
    default user has a password or is off.
    """
    if connected >= config.maxclients:
        return _TOO_MANY_WITH_CLUSTER if config.cluster_enabled else errors.TOO_MANY_CLIENTS
    if config.protected_mode and not needs_login and not is_loopback(host):
        return errors.PROTECTED_MODE
    return b""


def exceeds_output_limit(config: Config, client: Client, waiting_bytes: int, now_ms: int) -> bool:
    """Return whether a client with `waiting_bytes` of unsent output must be closed.

    The function also updates since when the client exceeds its soft limit.
    """
    if client.flags & UNAUTHENTICATED != 0 and waiting_bytes > _UNAUTHENTICATED_OUTPUT_MAX:
        return True
    limits = config.client_output_buffer_limit
    kind = client_class(client)
    # The connection to this node's primary has the limits of a normal client: it receives almost nothing.
    limit = limits.normal
    if kind == REPLICA_CLASS:
        limit = replica_limit(limits.replica, config.repl_backlog_size)
    elif kind == PUBSUB_CLASS:
        limit = limits.pubsub
    elif client.flags & (MONITOR | NO_EVICT) == MONITOR and not limit.hard_bytes and not limit.soft_bytes:
        # Like a subscriber, a monitor gets output without asking for it, so it needs some limit.
        limit = limits.pubsub
    if limit.hard_bytes and waiting_bytes >= limit.hard_bytes:
        return True
    if not limit.soft_bytes or waiting_bytes < limit.soft_bytes:
        client.over_soft_limit_since_ms = 0
        return False
    if client.over_soft_limit_since_ms == 0:
        client.over_soft_limit_since_ms = now_ms
        return False
    return now_ms - client.over_soft_limit_since_ms > limit.soft_seconds * MS_PER_S


def exceeds_query_limit(config: Config, client: Client) -> bool:
    """Return whether the client has sent more than client-query-buffer-limit that is not parsed yet."""
    return not client.flags & PRIMARY and client.parser.unparsed() > config.client_query_buffer_limit


def replica_limit(limit: OutputLimit, backlog_bytes: int) -> OutputLimit:
    """Return the limit, raised to the size of the backlog.

    A replica that is closed below that size reconnects and needs the same bytes again.
    """
    if limit.hard_bytes and limit.hard_bytes < backlog_bytes:
        return OutputLimit(backlog_bytes, limit.soft_bytes, limit.soft_seconds)
    return limit
