"""What a client has made of its connection, as far as the primary has confirmed it. A new connection restores it."""

from typing import Final, final

from trivet_proxy.machine.commands import OWN_RESTORE
from trivet_proxy.machine.replies import PUSH
from trivet_proxy.machine.requests import Batch, batch_of

_SUBSCRIBERS: Final = (b"subscribe", b"psubscribe", b"ssubscribe")
_RESP2_MESSAGES: Final = (b"*3\r\n$7\r\nmessage\r\n", b"*4\r\n$8\r\npmessage\r\n", b"*3\r\n$8\r\nsmessage\r\n")
_RESP3_MESSAGES: Final = (b">3\r\n$7\r\nmessage\r\n", b">4\r\n$8\r\npmessage\r\n", b">3\r\n$8\r\nsmessage\r\n")
_CONFIRMATIONS: Final = tuple(
    b">3\r\n$%d\r\n%b\r\n" % (len(name), name)
    for name in (*_SUBSCRIBERS, b"unsubscribe", b"punsubscribe", b"sunsubscribe")
)
# The subcommands of CLIENT of which only the latest call counts.
_CLIENT_SETTINGS: Final = (b"setname", b"no-evict", b"no-touch")
_INVALIDATION_CHANNEL: Final = b"__redis__:invalidate"
_INVALIDATION: Final = b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n"
_PLUS: Final = 43


@final
class ClientState:
    def __init__(self) -> None:
        self.user: bytes = b"default"
        # Whether the primary knows who the client is, or needs no login.
        self.is_admitted: bool = False
        self.is_resp3: bool = False
        self.is_monitor: bool = False
        self.is_subscribed: bool = False
        self.wants_notifications: bool = False
        self.database: bytes = b"0"
        # CLIENT REPLY OFF and SKIP.
        self.replies_are_off: bool = False
        self.skips_reply: bool = False
        # CLIENT CACHING, until the request to which it applies has its reply.
        self.caching: Batch | None = None
        # CLIENT TRACKING ON adds prefixes, so each call counts.
        self.tracking: list[list[bytes]] = []
        self._login: list[bytes] = []
        self._settings: dict[bytes, list[bytes]] = {}
        # The channels or patterns, in their order, by the command that subscribes to them.
        self._subscriptions: dict[bytes, dict[bytes, None]] = {}

    def apply(self, arguments: list[bytes]) -> None:
        """Note a request that has succeeded."""
        name = arguments[0].lower()
        if name == b"auth":
            self._log_in(arguments[1:])
        elif name == b"hello":
            self._apply_hello(arguments)
        elif name == b"select":
            self.database = arguments[1]
        elif name == b"monitor":
            self.is_monitor = True
        elif name == b"client":
            self._apply_client(arguments[1].lower(), arguments)
        elif name.endswith(b"subscribe"):
            self._apply_subscription(name, arguments[1:])

    def _log_in(self, credentials: list[bytes]) -> None:
        self.user = credentials[0] if len(credentials) > 1 else b"default"
        self._login = [b"AUTH", *credentials]

    def _apply_hello(self, arguments: list[bytes]) -> None:
        if len(arguments) > 1:
            self.is_resp3 = arguments[1] == b"3"
        index = 2
        while index + 1 < len(arguments):
            if arguments[index].lower() == b"auth":
                self._log_in(arguments[index + 1 : index + 3])
                index += 3
            else:
                self._settings[b"setname"] = [b"CLIENT", b"SETNAME", arguments[index + 1]]
                index += 2

    def _apply_client(self, subcommand: bytes, arguments: list[bytes]) -> None:
        if subcommand in _CLIENT_SETTINGS:
            self._settings[subcommand] = arguments
        elif subcommand == b"setinfo":
            self._settings[arguments[2].lower()] = arguments
        elif subcommand == b"tracking":
            if arguments[2].lower() == b"off":
                self.tracking = []
            elif arguments not in self.tracking:
                self.tracking.append(arguments)

    def _apply_subscription(self, command: bytes, names: list[bytes]) -> None:
        held = self._subscriptions.setdefault(command.replace(b"un", b""), {})
        if command in _SUBSCRIBERS:
            held.update(dict.fromkeys(names))
        else:
            for name in names or list(held):
                held.pop(name, None)
        self.is_subscribed = any(self._subscriptions.values())

    def confirmations(self, arguments: list[bytes]) -> int:
        """Return the number of frames with which a server confirms a request such as SUBSCRIBE."""
        held = self._subscriptions.get(arguments[0].lower().replace(b"un", b""), {})
        return len(arguments) - 1 or len(held) or 1

    def only_listens(self) -> bool:
        """Return whether the server refuses all commands on data."""
        return self.is_monitor or (self.is_subscribed and not self.is_resp3)

    def listens(self) -> bool:
        """Return whether the client expects frames without a request, and so always needs a connection."""
        return self.is_subscribed or self.is_monitor or len(self.tracking) != 0

    def is_unasked(self, frame: bytes) -> bool:
        """Return whether a frame answers no request: a message, an invalidation or a line of MONITOR."""
        if frame[0] == PUSH:
            return not frame.startswith(_CONFIRMATIONS)
        if self.is_monitor and frame[0] == _PLUS:
            return frame[1:2].isdigit()
        return self.is_subscribed and not self.is_resp3 and frame.startswith(_RESP2_MESSAGES)

    def is_message(self, frame: bytes) -> bool:
        """Return whether a frame is a published message, which a bookmark follows."""
        if not self.is_subscribed:
            return False
        if self.is_resp3:
            return frame.startswith(_RESP3_MESSAGES)
        return frame.startswith(_RESP2_MESSAGES) and not frame.startswith(_INVALIDATION)

    def redirects_tracking(self) -> bool:
        """Return whether it sends or gets redirected invalidations. They depend on the ID of a link."""
        if not self.is_resp3 and _INVALIDATION_CHANNEL in self._subscriptions.get(b"subscribe", {}):
            return True
        return any(word.lower() == b"redirect" for request in self.tracking for word in request)

    def restoration(self) -> list[Batch]:
        """Return the requests that bring a new connection into this state, without the subscriptions."""
        requests = [self._login] if self._login else []
        if self.is_resp3:
            requests.append([b"HELLO", b"3"])
        if self.database != b"0":
            requests.append([b"SELECT", self.database])
        requests += [*self._settings.values(), *self.tracking]
        return [batch_of(OWN_RESTORE, request) for request in requests]

    def resubscription(self) -> list[Batch]:
        """Return the requests that give a new connection the subscriptions. Each has one reply."""
        requests = [[command, name] for command, names in self._subscriptions.items() for name in names]
        return [batch_of(OWN_RESTORE, request) for request in requests]
