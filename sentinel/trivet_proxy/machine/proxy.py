"""What all tunnels of a proxy share: the time, the limits, the primary's address, scripts and counters."""

from collections.abc import Callable
from typing import Final, final

from mypy_extensions import i64

from trivet_proxy.machine.commands import OWN_GET_EVENTS, OWN_SET_EVENTS
from trivet_proxy.machine.requests import Batch, batch_of
from trivet_proxy.machine.scripts import Scripts
from trivet_wire import fallbacks
from trivet_wire.addresses import Address
from trivet_wire.config_text import to_bytes
from trivet_wire.server_info import BUILD_FIELDS
from trivet_wire.units import MS_PER_S

_SUSPECT_SILENCE_MS: Final = 500
_SUSPICION_MS: Final = 1500
_EVENTS: Final = b"notify-keyspace-events"


@final
class EventsSetting:
    """The setting notify-keyspace-events, if an application has set it through this proxy.

    Applications set it once, before they subscribe. It belongs to one process, so after a failover or a restart their
    events would stop. The next link of the same user sets it again, unless the process has a value of its own.

    Nodes after 0.6 also replicate the value from their next tick on, so that it outlasts this proxy (rule B6).
    """

    def __init__(self) -> None:
        # The latest process that has got the value.
        self.process: bytes = b""
        # The tunnel that has set it. It needs a link even while idle, because subscribers may be other users.
        self.tunnel_id: int = 0
        self._user: bytes | None = None
        self._value: bytes = b""

    def apply(self, tunnel_id: int, user: bytes, process: bytes, arguments: list[bytes]) -> None:
        """Note a request that has succeeded."""
        if len(arguments) < 4 or arguments[0].lower() != b"config" or arguments[1].lower() != b"set":
            return
        for at in range(2, len(arguments) - 1, 2):
            if arguments[at].lower() == _EVENTS:
                self.tunnel_id, self._user, self.process, self._value = tunnel_id, user, process, arguments[at + 1]

    def question(self, user: bytes, process: bytes) -> Batch | None:
        """Return the request that a link of `user` must send to `process`, if any."""
        if user != self._user or process == self.process:
            return None
        return batch_of(OWN_GET_EVENTS, [b"CONFIG", b"GET", _EVENTS])

    def setting(self) -> Batch:
        return batch_of(OWN_SET_EVENTS, [b"CONFIG", b"SET", _EVENTS, self._value])


@final
class Proxy:
    """The driver sets `now_ms`, a monotonic time, before it calls a tunnel. It logs and removes the `warnings`."""

    def __init__(self, version: str, primary_name: str, now_ms: int) -> None:
        self.version: str = version
        self.primary_name: str = primary_name
        self.primary: Address | None = None
        # The result of PrimaryChoice.info(), which the driver keeps current.
        self.sentinel_fields: dict[str, str] = {}
        self.tls_fields: Callable[[], dict[str, str]] = dict
        self.now_ms: int = now_ms
        self._started_ms: int = now_ms
        self._suspected_until_ms: int = now_ms
        # A reply is late, and no link has received anything since that was noticed.
        self.is_primary_silent: bool = False
        # For Hold: how often a primary has been found to serve again, and when the next held client may try one.
        self.recoveries: int = 0
        self.probe_at_ms: int = now_ms
        self.hold_timeout_ms: int = 30_000
        self.requests_max_bytes: i64 = 2**30
        self.reply_max_bytes: i64 = 2**30
        self.scripts: Scripts = Scripts()
        self.events: EventsSetting = EventsSetting()
        # The replies to the latest requests HELLO 3, by the digests of the requests.
        self.hellos: dict[bytes, bytes] = {}
        # The results of CLIENT ID that name a replaced link, by the IDs of their tunnels.
        self.outdated_ids: dict[int, bytes] = {}
        # The IDs of the tunnels that need Tunnel.tick(), of those that wait for a primary, and of the subscribers among
        # these.
        self.timed: dict[int, None] = {}
        self.held: set[int] = set()
        self.resubscribing: set[int] = set()
        # The IDs of the tunnels that need Tunnel.check_new_lateness().
        self.expecting: dict[int, None] = {}
        # The bytes of the held tunnels that are not admitted yet and exceed UNAUTHENTICATED_MAX_BYTES, by their IDs.
        self.held_unauthenticated: dict[int, int] = {}
        self.warnings: list[str] = []
        # For draining.py: when the shutdown has begun, and when any client has last sent bytes.
        self.stopping_since_ms: int | None = None
        self.heard_at_ms: int = now_ms
        self.clients: int = 0
        self.connections_received: int = 0
        self.failovers: int = 0
        self.resumed_sessions: int = 0
        self.receipts_used: int = 0
        self.repeated_requests: int = 0
        self.unknown_outcomes: int = 0
        self.abandoned_writes: int = 0
        self.hold_timeouts: int = 0
        self.recovered_messages: int = 0
        self.lost_subscriptions: int = 0
        self.lost_watches: int = 0
        self.notifications: int = 0

    def follow(self, primary: Address) -> None:
        """Use another primary. The driver then calls Tunnel.primary_changed() for each client."""
        if self.primary is not None:
            self.failovers += 1
        self.primary = primary
        self.is_primary_silent = False
        self.scripts.generation += 1

    def note_silence(self, silent_ms: int) -> None:
        """Note that the primary has owed a reply to a client or a sentinel for so long."""
        if _SUSPECT_SILENCE_MS <= silent_ms < self.hold_timeout_ms:
            self._suspected_until_ms = self.now_ms + _SUSPICION_MS
            self.is_primary_silent = True

    def suspects_primary(self) -> bool:
        """Return whether the primary may hang. A blocked request cannot show that by itself."""
        return self.now_ms < self._suspected_until_ms

    def info(self) -> bytes:
        """Return the text of PROXY INFO."""
        fields: dict[str, object] = {
            "proxy_version": self.version,
            **dict(BUILD_FIELDS),
            "trivet_fallbacks": fallbacks.info_value(),
            "primary_name": self.primary_name,
            "primary_address": self.primary or "",
            "connected_clients": self.clients,
            "held_clients": len(self.held),
            "total_connections_received": self.connections_received,
            "total_failovers": self.failovers,
            "total_resumed_sessions": self.resumed_sessions,
            "total_receipts_used": self.receipts_used,
            "total_repeated_requests": self.repeated_requests,
            "total_unknown_outcomes": self.unknown_outcomes,
            "total_abandoned_writes": self.abandoned_writes,
            "total_hold_timeouts": self.hold_timeouts,
            "total_recovered_messages": self.recovered_messages,
            "total_lost_subscriptions": self.lost_subscriptions,
            "total_lost_watches": self.lost_watches,
            "uptime_in_seconds": (self.now_ms - self._started_ms) // MS_PER_S,
        }
        fields.update(self.sentinel_fields)
        fields.update(self.tls_fields())
        return to_bytes("# Proxy\r\n" + "".join([f"{name}:{value}\r\n" for name, value in fields.items()]))
