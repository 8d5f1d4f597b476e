"""The commands that change users. Each runs on this node at once, and its reply waits until all nodes have the change.

If the voters do not decide the change in time, the node takes it back, and replies with an error.
"""

from collections.abc import Callable
from typing import Final

from trivet_node.clients.blocking import FOREVER, Wait
from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, IN_TRANSACTION, Client
from trivet_node.cluster.options import IN_SYNC
from trivet_node.command import CommandError
from trivet_node.config.in_sync import sync_conflict
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.server.synchronous import facts
from trivet_node.server.synchronous.output_commit import let_pass
from trivet_node.server.users import lines
from trivet_node.server.users.lines import Edit
from trivet_node.server.users.machine import SIZE_MAX_BYTES, Change, Outcome
from trivet_wire import errors

_REPAIR: Final = b"If they are gone for good, set acl-shared no, change the users, set it to yes, and send ACL SHARE"
_NO_MAJORITY: Final = b"ERR The users are unchanged, because this node does not reach most voters. " + _REPAIR
_UNCONFIRMED: Final = (
    b"ERR The voters have not confirmed this change of the users, but it may still take effect. Repeat the command. "
    + _REPAIR
)
_TOO_LARGE: Final = (
    b"ERR The users are unchanged, because nodes share at most %d bytes of rules. For more, set acl-shared no on all"
    % SIZE_MAX_BYTES
)


class _UsersWait(Wait):
    """A client whose `output` is held until its changes have ended. A transaction has more than one reply in it."""

    def __init__(self, client: Client, changes: list[Change], output: bytes, *, is_transaction: bool) -> None:
        super().__init__(client, FOREVER)
        self.can_be_unblocked = False
        self.changes, self.output, self.is_transaction = changes, output, is_transaction
        # The client has deleted its own user.
        self.closing = client.flags & CLOSE_AFTER_REPLY


def may_share(server: Server) -> bool:
    """Return whether the settings permit shared users. The shard must be synchronous, too."""
    return server.config.acl_shared and server.config.replication_mode != "async" and not sync_conflict(server.config)


def change(server: Server, client: Client, run: Callable[[], object], edit: Edit, command: str = "") -> Change | None:
    """Call `run`, which changes this node's users and replies, and share `edit`. Raises CommandError.

    Return None if the users are not shared. If `command` names the latest change, a program sends it to one node after
    the other, and it is not run again.
    """
    machine, size = server.shared_users, len(client.reply)
    if _is_changing_shards(server):
        raise CommandError(_NO_MAJORITY)
    if not machine.state.is_shared:
        run()
        return None
    _require_voters(server)
    before = machine.effective()
    if lines.size_of(edit(before)) > max(lines.size_of(before), SIZE_MAX_BYTES):
        raise CommandError(_TOO_LARGE)
    if command and machine.is_latest_change(command):
        client.reply.ok()
    else:
        run()
    added = machine.add(edit, command, facts.now_ms(server))
    added.client_id = client.id
    hold(server, client, size)
    return added


def _is_changing_shards(server: Server) -> bool:
    """Return whether this replica has shared its users, and does not know the voters of its new shard yet."""
    state = server.shared_users.state
    if server.cluster is None or server.synchronous.in_sync.configuration is not None or state.configured is None:
        return False
    primary = server.cluster.state.primary_of(server.cluster.state.myself)
    return primary is not None and IN_SYNC in primary.metadata and may_share(server)


def _require_voters(server: Server) -> None:
    if server.checks & CHECK_LOADING != 0:
        raise CommandError(errors.LOADING)
    if not server.synchronous.voting.has_majority():
        raise CommandError(_NO_MAJORITY)


def declare(server: Server, client: Client) -> None:
    """Give all nodes the users of this one, without a vote. Raises CommandError."""
    machine, size = server.shared_users, len(client.reply)
    if not machine.may_share():
        raise CommandError(b"ERR ACL SHARE needs a node with synchronous replication and acl-shared yes")
    own = lines.lines_of(server.users)
    if lines.size_of(own) > SIZE_MAX_BYTES:
        raise CommandError(_TOO_LARGE)
    server.log.warning("ACL SHARE: the users of this node replace those of all other nodes")
    machine.declare(own, facts.now_ms(server)).client_id = client.id
    server.changes.report()
    client.reply.ok()
    hold(server, client, size)


def hold(server: Server, client: Client, size: int, *, is_transaction: bool = False) -> None:
    """Hold the client's output after the first `size` bytes until its changes have ended. EXEC does that for all."""
    changes = [one for one in server.shared_users.changes if one.client_id == client.id]
    reply = client.reply
    server.drivers.cron.tick_by(server.monotonic_ms)
    if not changes or client.flags & (IN_TRANSACTION | CLOSE_NOW) != 0 or reply.is_muted():
        return
    output = reply.copy(reply.position() - len(reply) + size, reply.position())
    assert output is not None, "the output of a running command stays in the buffer"
    reply.truncate(size)
    server.blocking.block(_UsersWait(client, changes, output, is_transaction=is_transaction))
    client.flags &= ~CLOSE_AFTER_REPLY


def end_waits(server: Server) -> None:
    for wait in server.blocking.keyless_waits():
        if isinstance(wait, _UsersWait) and all(one.outcome is not Outcome.OPEN for one in wait.changes):
            _end(server, wait)


def _end(server: Server, wait: _UsersWait) -> None:
    client, size = wait.client, len(wait.client.reply)
    if all(one.outcome is Outcome.DONE for one in wait.changes):
        client.reply.raw(wait.output)
    elif wait.is_transaction:
        # Its other commands have run, so no error would be true.
        server.close_client(client, CLOSE_NOW)
        return
    else:
        client.reply.error(_UNCONFIRMED)
    if not wait.is_transaction:
        let_pass(client, size)
    server.blocking.release(wait, size)
    if wait.closing:
        server.close_client(client, CLOSE_AFTER_REPLY)
