"""The part of the handshake in which a replica and its primary compare their shard configurations."""

from typing import Final

from trivet_node.config.settings import logins_of
from trivet_node.replication.failover import IN_PROGRESS
from trivet_node.replication.handshake import (
    FAILOVER,
    RECOVERY,
    TORN,
    WRONG_NODE,
    Handshake,
    HandshakeError,
    ReplicaIdentity,
)
from trivet_node.replication.member_messages import Farewell
from trivet_node.replication.replicas import Replica
from trivet_node.server.failover import failover, recovery
from trivet_node.server.state import Server
from trivet_node.server.synchronous import driver, mode, state_file
from trivet_node.server.synchronous.machine.handshake import HandshakeMessage, encode_message, parse_message
from trivet_node.server.synchronous.machine.in_sync_set import State
from trivet_wire.addresses import host_and_port
from trivet_wire.host.steps import declare_step
from trivet_wire.record.messages import Record

_SOURCE_CHOSEN: Final = declare_step("sync: a replica has accepted its primary, and has copied nothing yet")


def new_handshake(server: Server) -> Handshake:
    """Return the handshake for a new link to this node's primary."""
    config = server.config
    replication_id, next_offset = recovery.resume_point(server)
    identity = ReplicaIdentity(
        logins_of(config),
        config.replica_announce_port or (config.tls_replication and config.tls_port) or config.port,
        config.replica_announce_ip,
        "" if server.cluster is None else server.cluster.state.myself.primary_id,
    )
    purpose = FAILOVER if failover.is_under_way(server) else b""
    if recovery.is_copying(server):
        purpose = RECOVERY
    if not purpose and server.replication.history.torn_id():
        purpose = TORN
    handshake = Handshake(identity, replication_id, next_offset, purpose)
    if not purpose or purpose == TORN:
        recovery.mention_own_data(server, handshake)
    machine = server.synchronous
    message = HandshakeMessage(
        machine.voting.decided(), replication_id.decode(errors="replace"), next_offset, machine.in_sync.myself.node
    )
    handshake.add_exchange(encode_message(message), lambda line: check_answer(server, line, message.record))
    return handshake


def answer(server: Server, replica: Replica, text: bytes) -> bytes:
    """Return the answer to a replica's message. Raises ValueError."""
    message = parse_message(text)
    machine, replication = server.synchronous, server.replication
    # A node without a configuration cannot tell whether the replica comes from another shard.
    if message.record is not None and machine.voting.decided() is not None:
        machine.voting.learn(message.record)
        driver.advance(server)
    in_sync = machine.in_sync
    primary = "" if in_sync.configuration is None else in_sync.configuration.primary.node
    if primary and primary == message.node and (server.role.link is None or server.role.link.client is None):
        # The two have exchanged their roles, and have then started again with their first configuration files.
        driver.follow_configured_primary(server, replica.name())
    replica.knows_who_leads = True
    is_primary = server.role.is_primary
    leads = is_primary and in_sync.state is State.LEADS
    continues = replication.history.can_continue(message.history_id.encode(errors="replace"), message.next_offset)
    is_behind = not continues and message.next_offset > in_sync.loaded_offset + 1
    if not is_behind and message.record == in_sync.configuration:
        machine.note_lesser_node(message.node)
    hands_over = leads and replication.failover.state == IN_PROGRESS and replication.failover.is_target(replica)
    follows = "" if server.role.link is None else host_and_port(server.role.link.host, server.role.link.port)
    return encode_message(
        HandshakeMessage(
            in_sync.configuration,
            leads=leads,
            continues=continues,
            hands_over=hands_over,
            lacks_data=is_primary and (is_behind or in_sync.state is State.FOLLOWS),
            waits=not leads and server.held_replies.is_on and not server.held_replies.is_serving,
            former_members="" if continues else machine.former_members,
            watermark=machine.voting.watermark,
            is_duplicate=_is_duplicate(server, replica, message.node),
            is_mode_chosen=mode.is_chosen(server),
            follows="" if follows == replica.name() or primary == in_sync.myself.node else follows,
        )
    )


def _is_duplicate(server: Server, replica: Replica, node_id: str) -> bool:
    """Return whether a replica at another address has this node ID, because someone has copied a directory."""
    others = [one for one in server.replication.replicas.with_handshakes() if one.name() != replica.name()]
    is_taken = any(node_id == (one.member.partition(".")[0] or one.node_id) for one in others)
    replica.node_id = "" if is_taken else node_id
    return is_taken and node_id != ""


def check_answer(server: Server, line: bytes, known: Record | None) -> None:
    """Take the primary's answer, or its WRONGNODE. Raises HandshakeError if no data may be copied.

    `known` is the configuration with which the handshake has begun.
    """
    machine = server.synchronous
    try:
        message = parse_message(line[1:])
    except ValueError:
        message = HandshakeMessage()
    is_gone = line.startswith(b"-" + WRONG_NODE)
    if server.role.link is not None:
        server.role.link.is_recent = message.is_mode_chosen is not None
    driver.advance(server)
    machine.learn_from_primary(message, is_gone)
    driver.advance(server)
    if not message.leads and driver.leave_former_primary(server, known):
        raise HandshakeError("That node is not the primary of the in-sync set any more. Following its successor")
    if message.follows and machine.in_sync.is_listed() and message.record == machine.in_sync.configuration:
        # A member copies only the primary, and no sentinel may know this one.
        driver.follow_configured_primary(server, message.follows)
    refusal = machine.choose_source(message, is_gone, server.config.replica_priority != 0)
    if not refusal and not is_gone and machine.in_sync.members():
        state_file.save(server, waits=True, expects_snapshot=not message.continues)
        if machine.save_error:
            raise HandshakeError("This replica cannot synchronize without its state file")
        server.reach(_SOURCE_CHOSEN)
        if message.hands_over:
            driver.receive_farewell(server, Farewell.HANDS_OVER)
    driver.advance(server)
    if refusal:
        raise HandshakeError(refusal)
