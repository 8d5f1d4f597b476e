"""The subcommands of ACL. (Redis: acl.c.)"""

from collections.abc import Callable
from typing import Final, Protocol, TypeVar

from trivet_wire import errors
from trivet_wire.acl import file
from trivet_wire.acl.log import AclLog
from trivet_wire.acl.replies import NO_ACL_FILE, denial_text, reply_log, reply_user
from trivet_wire.acl.selector import AccessRequest, RuleError, is_valid_name
from trivet_wire.acl.users import BAD_USER_NAME, DEFAULT, User, Users
from trivet_wire.commands.arguments import integer, require_at_most
from trivet_wire.commands.interfaces import AnyClient, AnyServer
from trivet_wire.config_text import to_bytes, to_text
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

PASSWORD_DIGITS_MAX: Final = 1024
_PASSWORD_BITS: Final = 256
_PASSWORD_BITS_MAX: Final = 4 * PASSWORD_DIGITS_MAX
_BAD_PASSWORD_BITS: Final = (
    f"ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to "
    f"{_PASSWORD_BITS_MAX}"
).encode()
_LOG_ENTRIES: Final = 10


class Row(Protocol):
    """A command in the table of a server."""

    @property
    def name(self) -> str: ...

    def accepts(self, arguments: list[bytes]) -> bool: ...


R = TypeVar("R", bound=Row)


def whoami(_server: AnyServer, client: AnyClient, _arguments: list[bytes]) -> None:
    client.reply.bulk(client.user_name())


def list_(server: AnyServer, client: AnyClient, _arguments: list[bytes]) -> None:
    client.reply.bulk_array(server.users.lines())


def user_names(server: AnyServer, client: AnyClient, _arguments: list[bytes]) -> None:
    client.reply.bulk_array(server.users.names())


def load_users(users: Users, path: str, read: Callable[[], bytes]) -> list[User]:
    """Handle ACL LOAD for the setting `aclfile`. Return the removed users, whose clients the caller closes."""
    if not path:
        raise CommandError(NO_ACL_FILE)
    try:
        return file.load(users, path, read)
    except RuleError as error:
        raise CommandError(to_bytes(f"ERR {error}")) from error


def set_user(users: Users, arguments: list[bytes]) -> User:
    """Handle ACL SETUSER and return the user. The caller closes its clients that lose their subscriptions."""
    if not arguments[2]:
        raise CommandError(b"ERR Usernames can't be empty")
    if not is_valid_name(arguments[2]):
        raise CommandError(f"ERR {BAD_USER_NAME}".encode())
    try:
        return users.change(arguments[2], arguments[3:])
    except RuleError as error:
        raise CommandError(to_bytes(f"ERR {error}")) from error


def delete_users(users: Users, arguments: list[bytes]) -> list[User]:
    """Handle ACL DELUSER. Return the removed users, whose clients the caller closes."""
    if DEFAULT in arguments[2:]:
        raise CommandError(b"ERR The 'default' user cannot be removed")
    return [user for name in arguments[2:] if (user := users.delete(name)) is not None]


def getuser(server: AnyServer, client: AnyClient, arguments: list[bytes]) -> None:
    user = server.users.find(arguments[2])
    if user is None:
        client.reply.null()
    else:
        reply_user(client.reply, user)


def cat(server: AnyServer, client: AnyClient, arguments: list[bytes]) -> None:
    """ACL CAT: the names of all categories, or those of one category's commands."""
    require_at_most(3, "acl", arguments)
    if len(arguments) == 2:
        client.reply.bulk_array([category.encode() for category in server.users.catalog.categories()])
        return
    category = to_text(arguments[2]).lower()
    if category not in server.users.catalog.categories():
        raise CommandError(b"ERR Unknown category '%s'" % arguments[2][:128])
    client.reply.bulk_array([name.encode() for name in server.users.catalog.in_category(category)])


def reply_genpass(reply: ReplyBuffer, arguments: list[bytes], random_digits: str) -> None:
    """Handle ACL GENPASS. `random_digits` are PASSWORD_DIGITS_MAX hexadecimal digits."""
    require_at_most(3, "acl", arguments)
    bits = integer(arguments[2]) if len(arguments) == 3 else _PASSWORD_BITS
    if not 0 < bits <= _PASSWORD_BITS_MAX:
        raise CommandError(_BAD_PASSWORD_BITS)
    reply.bulk_text(random_digits[: (bits + 3) // 4])


def handle_log(reply: ReplyBuffer, log: AclLog, arguments: list[bytes], now_ms: int) -> None:
    """Handle ACL LOG [count | RESET]."""
    require_at_most(3, "acl", arguments)
    if len(arguments) == 3 and arguments[2].lower() == b"reset":
        log.clear()
        reply.ok()
    else:
        reply_log(reply, log.latest(integer(arguments[2]) if len(arguments) == 3 else _LOG_ENTRIES), now_ms)


def reply_dryrun(
    reply: ReplyBuffer,
    users: Users,
    arguments: list[bytes],
    command: R | None,
    access_of: Callable[[R, list[bytes]], AccessRequest],
) -> None:
    """Handle ACL DRYRUN username command [argument ...]. `command` is None if the server does not have it."""
    user = users.find(arguments[2])
    if user is None:
        raise CommandError(b"ERR User '%s' not found" % arguments[2])
    if command is None:
        raise CommandError(b"ERR Command '%s' not found" % arguments[3])
    if not command.accepts(arguments[3:]):
        raise CommandError(errors.wrong_arity(command.name))
    denial = user.check(access_of(command, arguments[3:]))
    if denial is None:
        reply.ok()
    else:
        reply.bulk(denial_text(denial))
