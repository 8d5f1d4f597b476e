"""ACL: users and what they may do. (Redis: acl.c.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import ADMIN, LOADING, NOSCRIPT, STALE, Command, CommandError, container, look_up
from trivet_node.commands.documentation import help_
from trivet_node.server.connections import acl
from trivet_node.server.execution.tracking import send_broadcasts
from trivet_node.server.state import Server
from trivet_node.server.users import lines, local, orders
from trivet_wire.acl import replies
from trivet_wire.acl.users import Users
from trivet_wire.commands import acl as shared
from trivet_wire.commands.acl import PASSWORD_DIGITS_MAX


def setuser(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL SETUSER username [rule ...]."""

    def run() -> None:
        is_new = server.users.find(arguments[2]) is None
        send_broadcasts(server)
        user = shared.set_user(server.users, arguments)
        if not is_new:
            own = acl.clients_of(server, [user])
            acl.update_clients(server, None if user is server.users.default else own)
            acl.close_clients(server, [one for one in own if not local.may_keep_subscriptions(one)], client)
        local.end_command(server)
        client.reply.ok()

    edit = lines.with_rules(server.users, arguments[2], arguments[3:])
    orders.change(server, client, run, edit, lines.digest(map(lines.quoted, arguments[2:])))


def deluser(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL DELUSER username [username ...]."""

    def run() -> None:
        removed = shared.delete_users(server.users, arguments)
        acl.close_clients(server, acl.clients_of(server, removed), client)
        local.end_command(server)
        client.reply.integer(len(removed))

    orders.change(server, client, run, lines.patch({}, map(lines.quoted, arguments[2:])))


def load(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL LOAD."""
    fresh = Users(server.users.catalog, allow_channels=server.users.allow_channels)
    shared.load_users(fresh, server.config.aclfile, server.drivers.config.read_acl_file)
    loaded = lines.lines_of(fresh)

    def run() -> None:
        send_broadcasts(server)
        removed = server.users.replace(fresh)
        acl.update_clients(server)
        acl.close_clients(server, acl.clients_of(server, removed), client)
        client.reply.ok()

    if (change := orders.change(server, client, run, lambda _: loaded)) is None:
        local.note_configured(server)
    else:
        change.loaded = loaded


def save(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL SAVE."""
    if not server.config.aclfile:
        raise CommandError(replies.NO_ACL_FILE)
    if local.write_acl_file(server):
        raise CommandError(replies.ACL_FILE_NOT_SAVED)
    client.reply.ok()


def share(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL SHARE."""
    orders.declare(server, client)


def genpass(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL GENPASS [bits]."""
    digits = server.drivers.process.random_bytes(PASSWORD_DIGITS_MAX // 2).hex()
    shared.reply_genpass(client.reply, arguments, digits)


def log(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL LOG [count | RESET]."""
    shared.handle_log(client.reply, server.acl_log, arguments, int(server.keyspace.now_ms))


def dryrun(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL DRYRUN username command [argument ...]."""
    command = look_up(server.command_table, arguments[3:])
    shared.reply_dryrun(client.reply, server.users, arguments, command, acl.access_request)


_FLAGS: Final = NOSCRIPT | LOADING | STALE

COMMANDS: Final[tuple[Command, ...]] = (
    container(
        "acl",
        Command("acl|cat", -2, shared.cat, _FLAGS),
        Command("acl|deluser", -3, deluser, ADMIN | _FLAGS),
        Command("acl|dryrun", -4, dryrun, ADMIN | _FLAGS),
        Command("acl|genpass", -2, genpass, _FLAGS),
        Command("acl|getuser", 3, shared.getuser, ADMIN | _FLAGS),
        Command("acl|help", 2, help_, LOADING | STALE),
        Command("acl|list", 2, shared.list_, ADMIN | _FLAGS),
        Command("acl|load", 2, load, ADMIN | _FLAGS),
        Command("acl|log", -2, log, ADMIN | _FLAGS),
        Command("acl|save", 2, save, ADMIN | _FLAGS),
        Command("acl|setuser", -3, setuser, ADMIN | _FLAGS),
        Command("acl|share", 2, share, ADMIN | NOSCRIPT | STALE),
        Command("acl|users", 2, shared.user_names, ADMIN | _FLAGS),
        Command("acl|whoami", 2, shared.whoami, _FLAGS),
    ),
)
