"""The users in effect on this node, and the files in which it saves them for its next start."""

from functools import partial
from urllib.parse import unquote_to_bytes

from trivet_node.clients.client import CLOSE_NOW, PRIMARY, REPLICA, SENTINEL, Client
from trivet_node.command import CommandError
from trivet_node.server.connections import acl
from trivet_node.server.execution.tracking import send_broadcasts
from trivet_node.server.state import Server
from trivet_node.server.synchronous import facts
from trivet_node.server.users import lines
from trivet_node.server.users.lines import Lines
from trivet_wire.acl import file, replies
from trivet_wire.acl.selector import RuleError
from trivet_wire.acl.users import User, Users
from trivet_wire.config_text import to_bytes


def put_into_effect(server: Server, wanted: Lines) -> set[str]:
    """Make these the node's users, as ACL SETUSER and DELUSER would. Return the names of those that have changed."""
    users = server.users
    names = lines.differing(lines.lines_of(users), wanted)
    if not names:
        return names
    send_broadcasts(server)
    changed = [_define(server, name, wanted[name]) for name in sorted(names & wanted.keys())]
    removed = [user for name in sorted(names - wanted.keys()) if (user := users.delete(unquote_to_bytes(name)))]
    acl.update_clients(server)
    for client in acl.clients_of(server, changed):
        if not may_keep_subscriptions(client):
            server.close_client(client, CLOSE_NOW)
    for client in acl.clients_of(server, removed):
        server.close_client(client, CLOSE_NOW)
    if users.default.needs_no_password or not users.default.accepts(to_bytes(server.config.requirepass)):
        # CONFIG REWRITE must not store a revoked password.
        server.config.requirepass = ""
    return names


def end_logins(server: Server, names: set[str]) -> None:
    """Close the clients of these users, because they may have logged in with a password that was revoked already."""
    users = [user for name in sorted(names) if (user := server.users.find(unquote_to_bytes(name)))]
    for client in acl.clients_of(server, users):
        if client.flags & (PRIMARY | REPLICA | SENTINEL) == 0:
            server.close_client(client, CLOSE_NOW)


def _define(server: Server, name: str, rules: str) -> User:
    try:
        return lines.load(server.users, name, rules)
    except RuleError as error:
        server.log.warning(f"The shared user {name} is off on this node, which lacks one of its commands: {error}")
        return lines.load(server.users, name, "off")


def may_keep_subscriptions(client: Client) -> bool:
    channels = [*client.channels, *client.shard_channels]
    return client.user is None or client.user.allows_subscriptions(channels, client.patterns)


def save_state(server: Server) -> None:
    """Begin to write the file of the shared users, if that is due."""
    if (text := server.shared_users.begin_save(facts.now_ms(server))) is not None:
        server.drivers.users.start_store(text, partial(_end_save, server))


def save_state_now(server: Server) -> None:
    server.drivers.users.finish_store()
    save_state(server)
    server.drivers.users.finish_store()


def _end_save(server: Server, error: OSError | None) -> None:
    machine = server.shared_users
    if error is not None and not machine.save_error:
        server.log.warning(f"Cannot save the shared users: {error}. Trying again")
    machine.end_save("" if error is None else error.strerror or "unknown error", facts.now_ms(server))
    server.drivers.cron.tick_by(server.monotonic_ms)


def end_command(server: Server) -> None:
    """Call this when a command has changed the users. Shared ones are saved when they are decided."""
    if not server.shared_users.state.is_shared:
        auto_save(server)


def auto_save(server: Server) -> None:
    """Save changed users as `aclfile-auto-save` asks. Raises CommandError, but the change stays in effect."""
    config = server.config
    if config.aclfile:
        if config.aclfile_auto_save != "no" and (failure := write_acl_file(server)):
            raise CommandError(replies.change_not_saved("ACL", failure))
    elif config.aclfile_auto_save == "yes" and config.config_file and (reason := server.drivers.config.rewrite_users()):
        raise CommandError(replies.change_not_saved("configuration", reason))


def write_acl_file(server: Server) -> str | None:
    """Return the reason of a failure, or None."""
    expect_configured(server)
    failure = server.drivers.config.write_acl_file(file.render(server.users))
    if failure:
        server.log.warning(f"Failed to write the ACL file {server.config.aclfile}: {failure}")
    else:
        note_configured(server)
    return failure or None


def expect_configured(server: Server) -> None:
    """Call this before the users that are in effect are written to the node's files."""
    if server.shared_users.state.is_shared and server.shared_users.expect_configured(_as_saved(server)):
        save_state_now(server)


def note_configured(server: Server) -> None:
    """Call this when the node's files have the users that are in effect."""
    server.shared_users.note_configured(_as_saved(server))
    server.drivers.cron.tick_by(server.monotonic_ms)


def _as_saved(server: Server) -> Lines:
    """A configuration file turns the deleted users of its included files off."""
    off = Users(server.users.catalog, allow_channels=server.users.allow_channels)
    for name in server.config.included_users:
        off.load(to_bytes(name), [b"off"])
    return lines.lines_of(off) | lines.lines_of(server.users)
