"""What the commands of operators and sentinels do in a synchronous shard."""

from collections.abc import Callable
from typing import Final

from trivet_node.clients.client import Client
from trivet_node.cluster.nodes import new_id
from trivet_node.command import CommandError
from trivet_node.config.in_sync import sync_conflict
from trivet_node.replication.member_messages import END_REQUEST
from trivet_node.server.persistence import full_disk
from trivet_node.server.state import Server
from trivet_node.server.synchronous import bus, driver, facts, mode, own_votes, role_waits
from trivet_node.server.synchronous.machine.in_sync_set import State
from trivet_node.server.synchronous.role_waits import RoleWait
from trivet_wire.record.messages import VOTERS_MIN

_NO_MAJORITY: Final = (
    b"ERR The voters of this shard have not agreed yet, and this node keeps asking them. If most of them are gone for "
    b"good, FAILOVER ACCEPT-LOSS makes this node the only member, and loses what another primary has acknowledged since"
)
_OTHER_WINNER: Final = b"ERR The voters of this shard have decided against this node. ROLE shows its primary"
_NOT_ENDED: Final = (
    b"ERR The command has not run, because the members and voters of this primary have not agreed to end synchronous "
    b"replication. Try again when they run. If they are gone for good, first send FAILOVER ACCEPT-LOSS"
)
_PRIMARY_GOES_ON: Final = (
    b"ERR The command has not run, because the primary of this shard has not ended synchronous replication. Try again "
    b"when it serves, or set replication-mode async on all nodes of the shard"
)


def promote(server: Server, client: Client) -> bool:
    """Ask the voters for the primary's role, and reply. Return False if the mode is off. Raises CommandError."""
    in_sync = server.synchronous.in_sync
    driver.advance(server)
    if not in_sync.members():
        return False
    require_member(server)
    _require_disk(server)
    if client.is_sentinel():
        in_sync.request_promotion()
    else:
        server.synchronous.promote_by_hand()
    driver.advance(server)

    def reply() -> None:
        if server.role.is_primary and in_sync.state is not State.FOLLOWS:
            client.reply.ok()
        else:
            client.reply.error(_OTHER_WINNER)

    if in_sync.state is State.PROMOTING and role_waits.may_wait(server, client):
        wait = RoleWait(server, client, lambda: in_sync.state is not State.PROMOTING, reply, _NO_MAJORITY)
        server.blocking.block(wait)
    else:
        client.reply.ok()
    return True


def accept_loss(server: Server) -> None:
    """Make this node the primary and the only member, without a vote. Raises CommandError."""
    driver.advance(server)
    if not server.synchronous.in_sync.members():
        raise CommandError(b"ERR FAILOVER ACCEPT-LOSS needs a shard with synchronous replication.")
    if conflict := sync_conflict(server.config):
        raise CommandError(f"ERR This node cannot be a member, because {conflict}".encode())
    _require_disk(server)
    server.synchronous.accept_loss()
    driver.advance(server)


def _require_disk(server: Server) -> None:
    if server.role.is_replica and (reason := full_disk.disk_error(server)):
        # This node could not lead, and without its answers the primary could not even serve reads.
        raise CommandError(f"MISCONF This node cannot write its files: {reason}".encode())


def end_unchosen_mode(server: Server, client: Client, finish: Callable[[], None]) -> bool:
    """Have the shard end its mode, and then call `finish`, which replies. Return False if the caller must go on."""
    machine = server.synchronous
    if not (mode.may_give_way(server) and machine.is_shard_synchronous() and role_waits.may_wait(server, client)):
        return False
    has_led = machine.in_sync.state is State.LEADS

    def is_over() -> bool:
        return not machine.is_shard_synchronous() or (has_led and machine.in_sync.state is not State.LEADS)

    def reply() -> None:
        mode.adopt(server, facts.now_ms(server))
        try:
            finish()
        except CommandError as error:
            client.reply.error(error.text)

    link = server.role.link
    if link is None:
        give_way(server)
    elif link.client is not None and link.is_recent:
        link.client.reply.raw(END_REQUEST)
        server.mark_pending(link.client)
    server.blocking.block(RoleWait(server, client, is_over, reply, _NOT_ENDED if link is None else _PRIMARY_GOES_ON))
    return True


def give_way(server: Server) -> None:
    """End the mode of this primary for a moment, unless a user has chosen it."""
    server.synchronous.give_way(facts.now_ms(server) + role_waits.WAIT_MS)
    server.tick_soon()


def leave_cluster(server: Server) -> None:
    """Call this after CLUSTER RESET."""
    assert server.cluster is not None
    if server.synchronous.voting.has_node_voters():
        # Its voters are no nodes of its cluster any more, so it must begin another shard.
        state = server.cluster.state
        state.myself.shard_id = new_id(state.random)
    own_votes.reset(server)
    server.shared_users.forget()
    server.tick_soon()


def require_member(server: Server) -> None:
    """Raise CommandError if the shard has an in-sync set without this node."""
    in_sync = server.synchronous.in_sync
    if in_sync.members() and not in_sync.is_member():
        server.synchronous.voting.learn_addition()
        driver.advance(server)
    if in_sync.members() and not in_sync.is_member():
        raise CommandError(
            b"ERR This node is no member of the in-sync set, and may lack acknowledged writes. "
            b"While its primary works, wait until INFO shows sync_is_member:1. "
            b"If all members have lost their data, FAILOVER ACCEPT-LOSS replaces the data of the whole shard by its own"
        )


def missing_sentinels(server: Server) -> str:
    """Return why this primary cannot switch the mode on; empty if it can, and on nodes that sentinels need not know."""
    count = len(server.synchronous.voting.sentinels())
    may_nodes_vote = server.cluster is not None and not bus.obstacle(server)
    if count >= VOTERS_MIN or may_nodes_vote or server.role.is_replica or facts.lacks_slots(server):
        return ""
    return f"synchronous replication needs {VOTERS_MIN} sentinels of Trivet, and {count} monitor this node"


def note_named_mode(server: Server) -> None:
    """Call this when the user has set `replication-mode`: the node no longer follows its shard's mode."""
    server.synchronous.adopt_mode(False)
