"""The clients that CLIENT LIST and CLIENT KILL select. (Redis: networking.c. MAXAGE is from Redis 7.4.)

`class_of` returns the class of a client: normal, master, slave or pubsub.
"""

from collections.abc import Callable, Mapping
from typing import Final, TypeVar

from trivet_wire import errors
from trivet_wire.acl.users import Users
from trivet_wire.commands.arguments import integer, option
from trivet_wire.commands.interfaces import AnyClient
from trivet_wire.errors import CommandError
from trivet_wire.units import MS_PER_S

C = TypeVar("C", bound=AnyClient)

_CLASSES: Final = {
    b"NORMAL": "normal",
    b"MASTER": "master",
    b"REPLICA": "slave",
    b"SLAVE": "slave",
    b"PUBSUB": "pubsub",
}
_BAD_ID: Final = b"ERR client-id should be greater than 0"


def listed(clients: Mapping[int, C], class_of: Callable[[C], str], arguments: list[bytes]) -> list[C]:
    """Return the clients for CLIENT LIST [TYPE type] [ID client-id ...]."""
    if len(arguments) == 4 and option(arguments[2]) == b"TYPE":
        kind = _parse_class(arguments[3])
        return [client for client in clients.values() if class_of(client) == kind]
    if len(arguments) > 3 and option(arguments[2]) == b"ID":
        ids = [integer(word, b"ERR Invalid client ID") for word in arguments[3:]]
        return [clients[one] for one in ids if one in clients]
    if len(arguments) != 2:
        raise CommandError(errors.SYNTAX)
    return list(clients.values())


class KillFilter:
    """Parses CLIENT KILL address, or CLIENT KILL filter value [filter value ...]. The last of equal filters counts."""

    def __init__(self, users: Users, now_ms: int, arguments: list[bytes]) -> None:
        self._is_only_address = len(arguments) == 3
        self._skips_caller = not self._is_only_address
        self._kind: str | None = None
        self._id: int | None = None
        self._tests: dict[bytes, Callable[[AnyClient], bool]] = {}
        words = [b"ADDR", arguments[2]] if self._is_only_address else arguments[2:]
        for position in range(0, len(words), 2):
            if position + 1 == len(words):
                raise CommandError(errors.SYNTAX)
            self._add(users, now_ms, option(words[position]), words[position + 1])

    def select(self, clients: Mapping[int, C], class_of: Callable[[C], str], caller: C) -> list[C]:
        """Return the clients that the server must close, and append the reply for the `caller`."""
        victims = list(clients.values()) if self._id is None else [clients[self._id]] if self._id in clients else []
        for test in self._tests.values():
            victims = list(filter(test, victims))
        if self._kind is not None:
            victims = [client for client in victims if class_of(client) == self._kind]
        if self._skips_caller:
            victims = [client for client in victims if client is not caller]
        if not self._is_only_address:
            caller.reply.integer(len(victims))
        elif victims:
            caller.reply.ok()
        else:
            raise CommandError(b"ERR No such client")
        return victims

    def _add(self, users: Users, now_ms: int, name: bytes, value: bytes) -> None:
        text = value.decode(errors="replace")
        if name == b"ID":
            self._id = _positive(value, _BAD_ID, _BAD_ID)
        elif name == b"TYPE":
            self._kind = _parse_class(value)
        elif name == b"ADDR":
            self._tests[name] = lambda client: client.address == text
        elif name == b"LADDR":
            self._tests[name] = lambda client: client.local_address == text
        elif name == b"USER":
            if users.find(value) is None:
                raise CommandError(b"ERR No such user '%s'" % value)
            self._tests[name] = lambda client: client.user_name() == value
        elif name == b"MAXAGE":
            age_s = _positive(
                value, b"ERR maxage is not an integer or out of range", b"ERR maxage should be greater than 0"
            )
            self._tests[name] = lambda client: client.created_ms <= now_ms - age_s * MS_PER_S
        elif name == b"SKIPME" and option(value) in (b"YES", b"NO"):
            self._skips_caller = option(value) == b"YES"
        else:
            raise CommandError(errors.SYNTAX)


def _positive(word: bytes, if_no_integer: bytes, if_too_small: bytes) -> int:
    number = integer(word, if_no_integer)
    if number < 1:
        raise CommandError(if_too_small)
    return number


def _parse_class(word: bytes) -> str:
    if option(word) not in _CLASSES:
        raise CommandError(b"ERR Unknown client type '%s'" % word)
    return _CLASSES[option(word)]
