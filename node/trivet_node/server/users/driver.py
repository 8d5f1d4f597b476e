"""Gives messages and facts to the machine of shared users, and carries out what it decides.

All of that happens in a tick, so never in the middle of a command. A message only asks for the next tick.
"""

from functools import partial
from typing import Final

from trivet_node.clients.client import CLOSING, IN_TRANSACTION, Client
from trivet_node.cluster import messages, versions
from trivet_node.command import CommandError
from trivet_node.config.settings import Config
from trivet_node.replication import member_messages
from trivet_node.replication.member_messages import ASYNC, CONFLICT
from trivet_node.server.state import CHECK_BUSY, CHECK_LOADING, Server
from trivet_node.server.synchronous import bus, facts, own_votes
from trivet_node.server.synchronous.machine.in_sync_set import State
from trivet_node.server.users import lines, local, orders
from trivet_node.server.users.machine import Facts
from trivet_wire.config_text import to_bytes, words_of
from trivet_wire.pushes import encode_message
from trivet_wire.record.messages import USERS, UsersMessage, encode, parse_users_message

_REMEDY: Final = "To give all nodes the users of one node, send it ACL SHARE"


def load(server: Server) -> None:
    """Put the saved version into effect, with the edits since the last start. Raises OSError and ValueError."""
    machine, config = server.shared_users, server.config
    if text := server.drivers.users.load():
        machine.restore(text)
    machine.follow_settings(orders.may_share(server))
    machine.start(lines.lines_of(server.users), _options(config), config.saved_users_version)
    if machine.state.is_shared:
        local.put_into_effect(server, machine.effective())
        server.changes.report()


def _options(config: Config) -> dict[str, str]:
    """Return a digest of the command line's options for each user that they define."""
    found = {}
    for line in config.user_options:
        name, *values = words_of(line) or [""]
        if name.lower() == "user":
            found[lines.quoted(to_bytes(values[0]))] = lines.digest([line])
        elif not config.aclfile and all(user[0] != "default" for user in config.users):
            found["default"] = lines.digest([line])
    return found


def receive(server: Server, sender: str, text: bytes) -> None:
    """Take a message. `sender` is a node ID on the bus, and otherwise the result of peer_of()."""
    try:
        message = parse_users_message(text)
    except ValueError as error:
        server.log.warning(f"Ignoring a message about shared users: {error}")
        return
    server.shared_users.receive(sender, message, facts.now_ms(server))
    server.drivers.cron.tick_by(server.monotonic_ms)


def peer_of(client: Client) -> str:
    return f"client {client.id}"


def tick(server: Server) -> None:
    if server.checks & (CHECK_LOADING | CHECK_BUSY) != 0 or server.call_depth != 0:
        return
    machine, now_ms = server.shared_users, facts.now_ms(server)
    is_due = machine.due_ms is not None and now_ms >= machine.due_ms
    is_concerned = bool(server.synchronous.in_sync.members()) or machine.state.is_shared
    if is_due or (is_concerned and server.changes.count != machine.seen_changes):
        _step(server)
    if machine.due_ms is not None:
        server.drivers.cron.tick_by(machine.due_ms)


def finish(server: Server) -> None:
    """Save the state, because the node ends."""
    local.save_state_now(server)


def _step(server: Server) -> None:
    machine, obstacle = server.shared_users, server.shared_users.obstacle
    was_behind, clients = machine.is_behind, _clients(server)
    was_outdated = was_behind or not machine.state.is_shared
    outgoing = machine.step(_facts(server, clients), partial(lines.lines_of, server.users))
    changed = local.put_into_effect(server, machine.effective()) if machine.take_news() else set()
    if changed:
        server.log.notice("The shared users have changed")
    if was_outdated:
        # A change that this node has run meanwhile can hide what it had missed.
        local.end_logins(server, changed | (machine.take_missed_users() if was_behind else set()))
    for peer, message in outgoing:
        _send(server, clients.get(peer), peer, message)
    local.save_state(server)
    if machine.take_auto_save():
        try:
            local.auto_save(server)
        except CommandError as error:
            server.log.warning(f"The shared users are safe, but `aclfile-auto-save` has failed: {error}")
    orders.end_waits(server)
    if machine.obstacle not in ("", obstacle):
        server.log.warning(f"This node does not share its users, because {machine.obstacle}. {_REMEDY}")
    if machine.is_behind != was_behind:
        server.tick_soon()
    machine.note_changes(server.changes.count)


def _clients(server: Server) -> dict[str, Client]:
    """Return the connections of the sentinels that vote, and outside a cluster the links of synchronous replication."""
    found = [server.clients.get(link) for link in server.synchronous.voting.sentinel_links()]
    link = server.role.link
    if server.cluster is None and link is None:
        replicas = server.replication.replicas.with_handshakes()
        found += [one.client for one in replicas if one.knows_who_leads and one.readiness not in (ASYNC, CONFLICT)]
    elif server.cluster is None and link is not None and link.is_recent and server.local_member.name:
        found.append(link.client)
    return {peer_of(client): client for client in found if client is not None and client.flags & CLOSING == 0}


def _facts(server: Server, clients: dict[str, Client]) -> Facts:
    synchronous, link = server.synchronous, server.role.link
    record, leads = synchronous.in_sync.configuration, synchronous.in_sync.state is State.LEADS
    sentinel_links = synchronous.voting.sentinel_links()
    sentinels = [peer for peer, client in clients.items() if client.id in sentinel_links]
    acknowledged = link.client if link is not None and server.local_member.name else None
    if server.cluster is None:
        deployment, cluster_id = "" if record is None else record.id, ""
        # A replica speaks first, because one of 0.11 must get no such message.
        others = [peer for peer in clients if peer not in sentinels]
        neighbors = {peer: link is not None or server.shared_users.has_heard(peer) for peer in others}
        primary = "" if acknowledged is None else peer_of(acknowledged)
    else:
        state = server.cluster.state
        neighbors = {
            one.id: one.link_is_up and versions.understands(one, messages.RECORD) for one in state.other_nodes()
        }
        deployment, cluster_id = state.myself.id, min([state.myself.id, *neighbors])
        primary = "" if acknowledged is None else state.myself.primary_id
    return Facts(
        facts.now_ms(server),
        deployment,
        own_votes.own_name(server),
        record.voters if record is not None and record.members else (),
        may_share=orders.may_share(server),
        neighbors=neighbors,
        sentinels=sentinels,
        primary=primary,
        leads=leads and all(report.replaces_voters is not None for report in synchronous.voting.sentinels()),
        leads_alone=leads and synchronous.voting.lacks_voters(),
        cluster_id=cluster_id,
    )


def _send(server: Server, client: Client | None, peer: str, message: UsersMessage) -> None:
    """A message that cannot leave now is dropped. Whoever needs an answer asks again."""
    text = encode(message).encode()
    if client is None:
        node = None if server.cluster is None else server.cluster.state.nodes.get(peer)
        if node is not None and node.link_is_up:
            bus.send(server, node.link, USERS.decode(), message)
        return
    replica = server.replication.replicas.find(client)
    if server.role.link is not None and client is server.role.link.client:
        client.reply.raw(member_messages.users_to_primary(text))
    elif replica is not None and replica.is_member_link():
        client.reply.raw(member_messages.AboutUsers(text).encode())
    elif replica is None and client.unsent_bytes == 0 and client.flags & IN_TRANSACTION == 0:
        client.reply.push_encoded(encode_message([USERS, b"", text]))
    server.mark_pending(client)
