"""ACL: the sentinel's own users, and what they may do. (Redis: acl.c.)

Changes are saved at once: in the ACL file unless `aclfile-auto-save` is no, or without that file as `user` lines in the
configuration file. (Redis waits for ACL SAVE, or for the next change of the configuration.)
"""

from pathlib import Path
from typing import Final

from trivet_sentinel.commands.client import describe
from trivet_sentinel.commands.state import TO_ALL_NODES, Client, Command, Handler, Server, no_subcommand, text
from trivet_wire import errors
from trivet_wire.acl import file, replies
from trivet_wire.acl.log import LogEntry
from trivet_wire.acl.selector import AccessRequest, ChannelAccess
from trivet_wire.acl.users import User, Users
from trivet_wire.commands import acl as shared
from trivet_wire.errors import CommandError
from trivet_wire.server_secret import accepts_secret
from trivet_wire.units import US_PER_MS


def log_in(server: Server, client: Client, command: bytes, name: bytes, password: bytes) -> None:
    """Make the client a user's. Raises CommandError."""
    user = server.users.log_in(name, password)
    if accepts_secret(server.sentinel.options.server_secret, name, password):
        # This user has all rights, and no command can reach it.
        user = Users(server.users.catalog).default
    if user is None:
        _log(server, client, "auth", command, name)
        raise CommandError(errors.WRONG_PASSWORD)
    client.user, client.is_authenticated = user, True


def check(server: Server, client: Client, command: Command, arguments: list[bytes]) -> None:
    """Raise CommandError if the client's user may not run a request."""
    denial = client.user.check(_access_request(command, arguments))
    if denial is not None:
        _log(server, client, denial.reason, denial.refused, client.user.name)
        raise CommandError(errors.no_permission(denial.reason, command.name))


def _access_request(command: Command, arguments: list[bytes]) -> AccessRequest:
    channels: list[ChannelAccess] = []
    if command.name == "publish":
        channels = [ChannelAccess(arguments[1])]
    elif command.name in ("subscribe", "psubscribe"):
        is_pattern = command.name == "psubscribe"
        channels = [ChannelAccess(channel, is_pattern) for channel in arguments[1:]]
    return AccessRequest(command.name, arguments, is_free="no_auth" in command.flags, channels=channels)


def _log(server: Server, client: Client, reason: str, refused: bytes, user: bytes) -> None:
    entry = LogEntry(reason, "toplevel", refused, user, _unix_ms(server), describe(server, client).encode())
    server.acl_log.add(entry)
    server.stats.denials[reason] += 1


def _unix_ms(server: Server) -> int:
    return server.host.unix_us() // US_PER_MS


def _set_user(server: Server, client: Client, arguments: list[bytes]) -> None:
    user = shared.set_user(server.users, arguments)
    lost = [one for one in server.clients.values() if one.user is user and not _may_keep_subscriptions(one)]
    server.close(lost)
    _save_users(server)
    client.reply.ok()


def _may_keep_subscriptions(client: Client) -> bool:
    return client.user.allows_subscriptions(client.channels, client.patterns)


def _delete_user(server: Server, client: Client, arguments: list[bytes]) -> None:
    removed = shared.delete_users(server.users, arguments)
    _close_clients_of(server, removed)
    _save_users(server)
    client.reply.integer(len(removed))


def _close_clients_of(server: Server, users: list[User]) -> None:
    server.close([client for client in server.clients.values() if client.user in users])


def _save_users(server: Server) -> None:
    if not server.acl_file:
        server.sentinel.save()
    elif server.saves_acl_file and (failure := _write_file(server)):
        raise CommandError(replies.change_not_saved("ACL", failure))


def _load(server: Server, client: Client, _arguments: list[bytes]) -> None:
    removed = shared.load_users(server.users, server.acl_file, lambda: server.host.disk.read(Path(server.acl_file)))
    _close_clients_of(server, removed)
    client.reply.ok()


def _save(server: Server, client: Client, _arguments: list[bytes]) -> None:
    if not server.acl_file:
        raise CommandError(replies.NO_ACL_FILE)
    if _write_file(server):
        raise CommandError(replies.ACL_FILE_NOT_SAVED)
    client.reply.ok()


def _write_file(server: Server) -> str | None:
    """Return the reason of a failure, or None."""
    try:
        server.host.disk.replace_file(Path(server.acl_file), [file.render(server.users)])
    except OSError as error:
        server.sentinel.log(f"Failed to write the ACL file {server.acl_file}: {error.strerror}")
        return error.strerror or str(error)
    return None


def _generate_password(server: Server, client: Client, arguments: list[bytes]) -> None:
    shared.reply_genpass(client.reply, arguments, server.host.random_bytes(shared.PASSWORD_DIGITS_MAX // 2).hex())


def _show_log(server: Server, client: Client, arguments: list[bytes]) -> None:
    shared.handle_log(client.reply, server.acl_log, arguments, _unix_ms(server))


def _dry_run(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Reply whether a user may run a command, without running it."""
    command = find_command(server.commands, arguments[3:])
    shared.reply_dryrun(client.reply, server.users, arguments, command, _access_request)


def find_command(commands: dict[str, Command], request: list[bytes]) -> Command | None:
    """Return the command or subcommand of a request, or None if there is none."""
    command = commands.get(text(request[0]).lower())
    if command is None or not command.subcommands or len(request) == 1:
        return command
    return command.find_subcommand(request[1])


_ADMIN: Final = "admin noscript loading stale"
_FLAGS: Final = "noscript loading stale"


def _row(usage: str, arity: int, handler: Handler, summary: str, flags: str = _ADMIN) -> Command:
    name, _, arguments = usage.partition(" ")
    tips = TO_ALL_NODES if name in ("deluser", "save", "setuser") else ()
    return Command(f"acl|{name}", arity, handler, summary, flags, tips=tips, usage=arguments)


_SUBCOMMANDS: Final = (
    _row("cat [<category>]", -2, shared.cat, "List the categories, or the commands of one", _FLAGS),
    _row("deluser <username> [<username> ...]", -3, _delete_user, "Delete users"),
    _row("dryrun <username> <command> [<arg> ...]", -4, _dry_run, "Tell whether a user may run a command"),
    _row("genpass [<bits>]", -2, _generate_password, "Return a random password", _FLAGS),
    _row("getuser <username>", 3, shared.getuser, "Return the rules of one user"),
    _row("list", 2, shared.list_, "Return the rules of all users as lines for a configuration file"),
    _row("load", 2, _load, "Read the ACL file again"),
    _row("log [<count> | RESET]", -2, _show_log, "Show refused commands and logins"),
    _row("save", 2, _save, "Write the ACL file"),
    _row("setuser <username> <attribute> [<attribute> ...]", -3, _set_user, "Create a user or change its rules"),
    _row("users", 2, shared.user_names, "Return the names of all users"),
    _row("whoami", 2, shared.whoami, "Return the name of this connection's user", _FLAGS),
)
COMMANDS: Final = (Command("acl", -2, no_subcommand, "Manage the users of this sentinel", subcommands=_SUBCOMMANDS),)
