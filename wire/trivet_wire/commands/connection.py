"""AUTH and HELLO. (Redis: acl.c, networking.c.)"""

from collections.abc import Sequence
from typing import final

from trivet_wire import errors
from trivet_wire.acl.selector import AccessRequest
from trivet_wire.acl.users import DEFAULT, User, Users
from trivet_wire.commands.arguments import integer, option, printable
from trivet_wire.commands.interfaces import AnyClient
from trivet_wire.errors import CommandError
from trivet_wire.replies import RESP2, RESP3, ReplyBuffer


@final
class Hello:
    """What a client asks for. `credentials` are the user and the password."""

    def __init__(self, protocol: int, name: bytes, credentials: tuple[bytes, bytes] | None) -> None:
        self.protocol: int = protocol
        self.name: bytes = name
        self.credentials: tuple[bytes, bytes] | None = credentials


def parse_auth(users: Users, arguments: list[bytes]) -> tuple[bytes, bytes]:
    """Return the user and the password of AUTH [username] password."""
    if len(arguments) > 3:
        raise CommandError(errors.SYNTAX)
    if len(arguments) == 2 and users.default.needs_no_password:
        raise CommandError(errors.NO_PASSWORD)
    return DEFAULT if len(arguments) == 2 else arguments[1], arguments[-1]


def may_read_secret(user: User | None) -> bool:
    """A secret or a password can give all rights, so only a user who could give itself all rights may read one."""
    return user is None or user.check(AccessRequest("acl|setuser", [b"ACL", b"SETUSER"])) is None


def parse_hello(client: AnyClient, arguments: list[bytes]) -> Hello:
    """Parse HELLO [protover [AUTH username password] [SETNAME clientname]]. What is not given stays as it is."""
    protocol = integer(arguments[1], errors.PROTOCOL_NOT_AN_INTEGER) if len(arguments) > 1 else client.reply.protocol
    if protocol not in (RESP2, RESP3):
        raise CommandError(errors.NO_PROTOCOL)
    name, credentials, position = client.name, None, 2
    while position < len(arguments):
        word = option(arguments[position])
        if word == b"AUTH" and position + 2 < len(arguments):
            credentials = (arguments[position + 1], arguments[position + 2])
            position += 3
        elif word == b"SETNAME" and position + 1 < len(arguments):
            name = printable(arguments[position + 1])
            position += 2
        else:
            raise CommandError(b"ERR Syntax error in HELLO option '%s'" % arguments[position])
    return Hello(protocol, name, credentials)


def accept_hello(
    client: AnyClient,
    hello: Hello,
    version: str,
    mode: str,
    role: str | None = None,
    *,
    modules: Sequence[tuple[bytes, int]] = (),
) -> None:
    """Give a client that has logged in its name and protocol, and describe the server. A sentinel has no `role`."""
    reply = client.reply
    client.name, reply.protocol = hello.name, hello.protocol
    reply.map(6 if role is None else 7)
    reply.bulk(b"server")
    reply.bulk(b"redis")
    reply.bulk(b"version")
    reply.bulk_text(version)
    reply.bulk(b"proto")
    reply.integer(hello.protocol)
    reply.bulk(b"id")
    reply.integer(client.id)
    reply.bulk(b"mode")
    reply.bulk_text(mode)
    if role is not None:
        reply.bulk(b"role")
        reply.bulk_text(role)
    reply.bulk(b"modules")
    reply_modules(reply, modules)


def reply_modules(reply: ReplyBuffer, modules: Sequence[tuple[bytes, int]]) -> None:
    """Append the reply of MODULE LIST for these names and versions. They are built in, so they have no path."""
    reply.array(len(modules))
    for name, version in modules:
        reply.map(4)
        reply.bulk(b"name")
        reply.bulk(name)
        reply.bulk(b"ver")
        reply.integer(version)
        reply.bulk(b"path")
        reply.bulk(b"")
        reply.bulk(b"args")
        reply.array(0)
