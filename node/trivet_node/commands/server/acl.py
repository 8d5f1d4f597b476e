"""ACL: users and what they may do. (Redis: acl.c.)"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.command import ADMIN, LOADING, NOSCRIPT, STALE, Command, CommandError, container, look_up
from trivet_node.commands.documentation import help_
from trivet_node.server.connections import acl
from trivet_node.server.execution.tracking import send_broadcasts
from trivet_node.server.state import Server
from trivet_wire.acl import file, replies
from trivet_wire.commands import acl as shared
from trivet_wire.commands.acl import PASSWORD_DIGITS_MAX


def setuser(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL SETUSER username [rule ...]."""
    is_new = server.users.find(arguments[2]) is None
    send_broadcasts(server)
    user = shared.set_user(server.users, arguments)
    if not is_new:
        own = acl.clients_of(server, [user])
        acl.update_clients(server, None if user is server.users.default else own)
        acl.close_clients(server, [one for one in own if not _may_keep_subscriptions(one)], client)
    auto_save(server)
    client.reply.ok()


def _may_keep_subscriptions(client: Client) -> bool:
    channels = [*client.channels, *client.shard_channels]
    return client.user is None or client.user.allows_subscriptions(channels, client.patterns)


def deluser(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL DELUSER username [username ...]."""
    removed = shared.delete_users(server.users, arguments)
    acl.close_clients(server, acl.clients_of(server, removed), client)
    auto_save(server)
    client.reply.integer(len(removed))


def load(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL LOAD."""
    send_broadcasts(server)
    removed = shared.load_users(server.users, server.config.aclfile, server.drivers.config.read_acl_file)
    acl.update_clients(server)
    acl.close_clients(server, acl.clients_of(server, removed), client)
    client.reply.ok()


def save(server: Server, client: Client, arguments: list[bytes]) -> None:
    """ACL SAVE."""
    if not server.config.aclfile:
        raise CommandError(replies.NO_ACL_FILE)
    if _write_file(server):
        raise CommandError(replies.ACL_FILE_NOT_SAVED)
    client.reply.ok()


def auto_save(server: Server) -> None:
    """Save changed users as `aclfile-auto-save` asks. Raises CommandError, but the change stays in effect."""
    config = server.config
    if config.aclfile:
        if config.aclfile_auto_save != "no" and (failure := _write_file(server)):
            raise CommandError(replies.change_not_saved("ACL", failure))
    elif config.aclfile_auto_save == "yes" and config.config_file and (reason := server.drivers.config.rewrite_users()):
        raise CommandError(replies.change_not_saved("configuration", reason))


def _write_file(server: Server) -> str | None:
    """Return the reason of a failure, or None."""
    failure = server.drivers.config.write_acl_file(file.render(server.users))
    if failure:
        server.log.warning(f"Failed to write the ACL file {server.config.aclfile}: {failure}")
    return failure or None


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
        Command("acl|users", 2, shared.user_names, ADMIN | _FLAGS),
        Command("acl|whoami", 2, shared.whoami, _FLAGS),
    ),
)
