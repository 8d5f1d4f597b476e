"""Users in the running server: logins, what each client may run, and ACL LOG. (Redis: acl.c.)

A client whose user may not do everything has the flag RESTRICTED. Then admission.py, EXEC, scripts and SORT ask here.
Clients without a user, such as the primary of this node and servers that know its secret, may run everything.
"""

from typing import Final

from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, IN_TRANSACTION, RESTRICTED, UNAUTHENTICATED, Client
from trivet_node.clients.permissions import CHANNEL_COMMANDS, is_hello
from trivet_node.command import NO_AUTH, WRITE, Command, keys_with_flags
from trivet_node.server.state import Server
from trivet_wire import errors
from trivet_wire.acl import file
from trivet_wire.acl.categories import CommandCatalog
from trivet_wire.acl.log import LogEntry
from trivet_wire.acl.selector import AccessRequest, ChannelAccess, Denial, KeyAccess, RuleError, channel_denial
from trivet_wire.acl.users import User, Users
from trivet_wire.config_text import to_bytes
from trivet_wire.server_secret import accepts_secret

_WRITES: Final = frozenset(["insert", "delete", "update"])
_REPLICAOF: Final = ("slaveof", "replicaof")


def define_users(server: Server) -> None:
    """Make the user `default`, when the table of commands is complete."""
    categories = {command.name: command.categories for command in server.commands_with_subcommands()}
    writers = [command.name for command in server.commands_with_subcommands() if command.flags & WRITE != 0]
    server.users = Users(CommandCatalog(categories, writers))
    apply_settings(server)
    apply_password(server)


def apply_settings(server: Server) -> None:
    """Apply the settings about new users and the log."""
    server.users.allow_channels = server.config.acl_pubsub_default == "allchannels"
    server.acl_log.size = server.config.acllog_max_len


def apply_password(server: Server) -> None:
    """Apply requirepass: it is the only password of the default user."""
    server.users.set_password(to_bytes(server.config.requirepass))
    update_clients(server)


def load_configured_users(server: Server) -> None:
    """Load the users of the configuration file or of the ACL file. Raises RuleError."""
    config = server.config
    if config.aclfile and config.users:
        raise RuleError("Users are defined either in the ACL file or in the configuration file, not in both")
    for words in config.users:
        try:
            server.users.load(to_bytes(words[0]), [to_bytes(word) for word in words[1:]])
        except RuleError as error:
            raise RuleError(f"Error in user declaration '{words[0]}': {error}") from error
    if config.aclfile:
        file.load(server.users, config.aclfile, server.drivers.config.read_acl_file)
    update_clients(server)


def clients_of(server: Server, users: list[User]) -> list[Client]:
    return [client for user in users for client in server.clients.values() if client.user is user]


def update_clients(server: Server, clients: list[Client] | None = None) -> None:
    """Apply changed rules to some clients, or to all. Clients that are logged in stay so."""
    needs_login = server.users.needs_login()
    for client in list(server.clients.values()) if clients is None else clients:
        client.set_user(client.user)
        if not needs_login:
            client.flags &= ~UNAUTHENTICATED
            client.parser.authenticated = True


def log_in(server: Server, client: Client, command: bytes, name: bytes, password: bytes) -> bool:
    """Make the client a user's. Return whether the password was right."""
    user = server.users.log_in(name, password)
    if user is None and not accepts_secret(server.config.server_secret, name, password):
        _log(server, client, ("auth", "toplevel"), command, name)
        return False
    client.set_user(user)
    client.flags &= ~UNAUTHENTICATED
    client.parser.authenticated = True
    return True


def refusal(server: Server, client: Client, command: Command, arguments: list[bytes]) -> bytes | None:
    """Return the error if the client's user may not run a request, or None."""
    context = "multi" if client.flags & IN_TRANSACTION != 0 else "toplevel"
    denial = check(server, client, command, arguments, context)
    return None if denial is None else errors.no_permission(denial.reason, command.name)


def check(server: Server, client: Client, command: Command, arguments: list[bytes], context: str = "") -> Denial | None:
    """Return why the client's user may not run a request, or None. With a `context`, ACL LOG shows the refusal."""
    if client.user is None or client.flags & RESTRICTED == 0:
        return None
    denial = client.user.check(access_request(command, arguments))
    if denial is None and server.config.server_secret and is_hello(command, arguments):
        # Sentinels would offer the secret to a server that this message announces. REPLICAOF could get it, too.
        is_trusted = any(client.user.check(AccessRequest(name, [name.encode()])) is None for name in _REPLICAOF)
        denial = None if is_trusted else channel_denial(arguments[1])
    if denial is not None and context:
        _log(server, client, (denial.reason, context), denial.refused, client.user.name)
    return denial


def may_read_any_key(client: Client, command: Command, arguments: list[bytes]) -> bool:
    """Return whether the client's user may run a request that reads keys which are not among the arguments."""
    if client.user is None or client.flags & RESTRICTED == 0:
        return True
    return client.user.may_read_any_key(access_request(command, arguments))


def access_request(command: Command, arguments: list[bytes]) -> AccessRequest:
    """Return what a request needs."""
    return AccessRequest(
        command.name,
        arguments,
        is_free=command.flags & NO_AUTH != 0,
        find_keys=lambda: _key_accesses(command, arguments),
        channels=_channel_accesses(command, arguments),
    )


def _key_accesses(command: Command, arguments: list[bytes]) -> list[KeyAccess]:
    if not command.has_keys():
        return []
    accesses = []
    for key, flags in keys_with_flags(command, arguments):
        words = flags.split()
        accesses.append(KeyAccess(key, "access" in words, not _WRITES.isdisjoint(words)))
    return accesses


def _channel_accesses(command: Command, arguments: list[bytes]) -> list[ChannelAccess]:
    if command.name not in CHANNEL_COMMANDS:
        return []
    if command.name in ("publish", "spublish"):
        return [ChannelAccess(arguments[1])]
    return [ChannelAccess(channel, command.name == "psubscribe") for channel in arguments[1:]]


def close_clients(server: Server, clients: list[Client], present: Client) -> None:
    """Close clients that have lost their user or a channel. The `present` one still gets its reply."""
    for client in clients:
        server.close_client(client, CLOSE_AFTER_REPLY if client is present else CLOSE_NOW)


def _log(server: Server, client: Client, kind: tuple[str, str], refused: bytes, user: bytes) -> None:
    """Add a refusal to ACL LOG. `kind` is its reason and its context."""
    server.stats.denials[kind[0]] += 1
    info = server.describe_client(client)
    server.acl_log.add(LogEntry(*kind, refused, user, int(server.keyspace.now_ms), info))
