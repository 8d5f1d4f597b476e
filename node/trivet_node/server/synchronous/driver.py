"""Gives events to the machine of synchronous replication, and carries out its effects in the running node.

start()            the data is loaded
advance()          a setting or the role has changed
receive_*()        a voter has reported, or another node asks for this node's vote
tick()             time has passed
report_watermark() the node ends

Each effect is complete before the next one begins: machine/machine.py explains their order. While the node loads data
or runs a long script, the voting goes on, and all effects wait.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, TypeVar

from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, CLOSING, IN_TRANSACTION, SENTINEL, SILENT, Client
from trivet_node.cluster import slot_ledger, timeline
from trivet_node.cluster.messages import Message
from trivet_node.cluster.state import SAVE_DURABLY
from trivet_node.replication.member_messages import Farewell
from trivet_node.replication.primary_link import HANDSHAKE
from trivet_node.replication.role import Cause
from trivet_node.server import cluster
from trivet_node.server.connections.pause import PausedWait
from trivet_node.server.execution import receipts
from trivet_node.server.failover import failover, recovery, roles
from trivet_node.server.shutdown_state import FINISHED
from trivet_node.server.state import CHECK_BUSY, CHECK_LOADING, Server
from trivet_node.server.synchronous import (
    bus,
    facts,
    mode,
    output_commit,
    own_votes,
    questions,
    role_waits,
    state_file,
    timing,
    watch,
)
from trivet_node.server.synchronous.machine import effects
from trivet_node.server.synchronous.machine.effects import Action, Effect
from trivet_node.server.synchronous.machine.identity import Start
from trivet_node.server.synchronous.machine.in_sync_set import State, member_name
from trivet_node.server.synchronous.machine.voter import MEMBER_LINK, OWN_LINK
from trivet_node.server.synchronous.shard_claim import claim_shard
from trivet_wire import errors
from trivet_wire.addresses import host_and_port, parse_address
from trivet_wire.host.steps import declare_step
from trivet_wire.pushes import encode_message
from trivet_wire.record.messages import PUSH, Record, Report, Request, encode, parse_report, parse_request

_T = TypeVar("_T")
# A sentinel sends something each second. If its host has vanished, TCP would keep the connection for minutes.
_VOTER_SILENCE_MS: Final = 15_000
_ASKS_TO_ACCEPT: Final = declare_step("sync: a node asks a sentinel to accept its proposal")


def start(server: Server, found: Start) -> bool:
    """Return whether the voters decide when this node serves. Raises OSError if the state file cannot be written."""
    if found.saved.node_id:
        state_file.restore(server, found)
    if server.keyspace.size() != 0:
        server.shared_users.note_own_data()
    server.synchronous.start(server.stopwatch.clock.monotonic_ms(), has_files=found.has_files)
    advance(server)
    return bool(server.synchronous.in_sync.members())


def advance(server: Server) -> None:
    """Do all that follows from the present configuration, settings and acknowledgements."""
    machine, now_ms = server.synchronous, facts.now_ms(server)
    machine.skip_step()
    if server.cluster is not None or machine.voting.links() or machine.voting.decided() is not None:
        own_votes.report_to_myself(server)
        _observe_voters(server)
    mode.adopt(server, now_ms)
    may_act = server.checks & (CHECK_LOADING | CHECK_BUSY) == 0 and server.shutdown.state != FINISHED
    if may_act and machine.rests(server.config.replication_mode == "sync"):
        # Each tick of most nodes comes here.
        _forget_ledger(server)
        may_act = False
    if may_act:
        cluster.carry_out_deferred(server)
        machine.observe(facts.collect(server))
        for effect in machine.effects():
            _carry_out(server, effect)
        server.changes.report()
        _assert_rules(server)
        role_waits.end_waits(server)
    has_news = _push_requests(server)
    if may_act:
        machine.end_step(server.changes.count, is_waiting=has_news or machine.absences.awaits_reports(now_ms))
        if (due_ms := machine.due_ms()) is not None:
            server.drivers.cron.tick_by(due_ms)


def receive_report(server: Server, client: Client, report: Report) -> None:
    """The reply to the report must be complete, because requests may follow it."""
    client.flags |= SENTINEL
    _observe_voters(server)
    server.synchronous.receive(client.id, report, facts.now_ms(server))
    advance(server)


def receive_from_bus(server: Server, has_saved: bool) -> None:
    """Take the messages in the cluster's inbox. `has_saved`: a save has ended, perhaps that of the votes."""
    assert server.cluster is not None
    inbox = server.cluster.state.record_inbox
    is_concerned = any(link > 0 or message.sender.shard_id == facts.shard_id(server) for link, message in inbox)
    vote_for_others(server)
    while inbox:
        link, message = inbox.popleft()
        if (report := _parse(server, parse_report, message)) is not None:
            server.synchronous.receive(-link, report, facts.now_ms(server))
    if is_concerned or (has_saved and server.synchronous.voting.may_push()):
        own_votes.report_to_myself(server)
        _take_over_if_due(server)
        advance(server)


def vote_for_others(server: Server) -> None:
    """Take only the requests, which come on the links that other nodes have opened. This is safe during a command."""
    assert server.cluster is not None
    inbox = server.cluster.state.record_inbox
    for link, message in [inbox.popleft() for _ in range(len(inbox))]:
        if link > 0:
            inbox.append((link, message))
        elif (request := _parse(server, parse_request, message)) is not None:
            shard_id = message.payload[0].decode(errors="replace")
            own_votes.receive(server, link, shard_id, request, message.sender.primary_id)
    _save_votes(server)


def _parse(server: Server, parse: Callable[[bytes], _T], message: Message) -> _T | None:
    try:
        return parse(message.payload[1])
    except ValueError as error:
        server.log.warning(f"Ignoring a message of node {message.sender.id} about a shard configuration: {error}")
        return None


def receive_from_primary(server: Server, request: Request) -> None:
    """Take a request on the link of shell/vote_link.py."""
    if request.decided is not None and server.synchronous.voting.proposer.concerns(request.decided):
        own_votes.receive(server, MEMBER_LINK, "", request)
        advance(server)


def tick(server: Server) -> None:
    if timing.is_step_due(server):
        advance(server)
    _save_votes(server)
    if server.held_replies.is_on:
        questions.schedule_heartbeat(server)
        watch.probe_silent_members(server)
        if server.monotonic_ms >= server.synchronous.watermark_due_ms:
            report_watermark(server)
    elif server.synchronous.in_sync.state is State.FOLLOWS:
        has_nodes = server.cluster is not None and server.synchronous.voting.has_node_voters()
        if watch.alert_nodes(server) if has_nodes else watch.alert_sentinels(server):
            _push_requests(server)


def _take_over_if_due(server: Server) -> None:
    if watch.has_primary_failed(server, facts.now_ms(server)):
        if not server.synchronous.in_sync.is_member():
            server.synchronous.voting.learn_addition()
        else:
            server.log.notice("The primary does not answer most voters either. Taking over")
            server.synchronous.in_sync.request_promotion()


def report_watermark(server: Server) -> None:
    """Tell the voters how far the shard has come, if that has changed."""
    history = server.replication.history
    if timing.is_watermark_due(server) and (offset := server.held_replies.stored_write_end(history.last_write)) >= 0:
        server.synchronous.note_stored(offset, history.lineage(history.offset), server.monotonic_ms)
        _push_requests(server)


def receive_farewell(server: Server, farewell: Farewell) -> None:
    """Handle the last message of the primary at the other end of the link, which has stopped serving."""
    in_sync = server.synchronous.in_sync
    if in_sync.has_source():
        # If this node waited for the end of its leases after its vote, the former primary would already send its
        # clients away, and no node would take their writes.
        server.local_member.forget_leases()
        if farewell is Farewell.HANDS_OVER and in_sync.may_acknowledge():
            in_sync.request_promotion()
        advance(server)


def leave_former_primary(server: Server, former: Record | None) -> bool:
    """Follow the configured primary, if this replica's link goes to the other one of `former`. Return whether it did.

    Call this when the node at the end of the link has said that it does not lead. No sentinel may know this replica.
    """
    current, link = server.synchronous.in_sync.configuration, server.role.link
    if server.cluster is not None or link is None or former is None or current is None or not current.members:
        return False
    is_replaced = current.primary not in (former.primary, server.synchronous.in_sync.myself)
    if is_replaced and former.primary.address == host_and_port(link.host, link.port):
        _follow(server, current.primary.address)
    return server.role.link is not link


def follow_configured_primary(server: Server, address: str) -> None:
    """Call this with the present address of the configured primary. It can differ from the recorded one."""
    if server.cluster is None and server.synchronous.in_sync.state is State.FOLLOWS:
        _follow(server, address)


def check_invariants(server: Server) -> None:
    """Raise AssertionError if a rule is broken. This holds between any two bursts."""
    server.held_replies.check_invariants()
    if server.checks & (CHECK_LOADING | CHECK_BUSY) == 0:
        _assert_rules(server)


def _assert_rules(server: Server) -> None:
    """Assert that what the node does in each burst agrees with the configuration and the proposal."""
    machine, held, local = server.synchronous, server.held_replies, server.local_member
    in_sync = machine.in_sync
    decided = in_sync.configuration
    if decided is None or not decided.members:
        return
    myself, proposal = in_sync.myself, machine.voting.proposer.proposal
    versions = [decided] if proposal is None else [decided, proposal]
    is_alone = any(one.members == (myself,) for one in versions)
    assert server.aof.are_syncs_required or not is_alone, "one copy: it syncs each burst"
    assert not local.name or decided.primary != myself, "fence: a promoted node acknowledges nothing"
    assert held.is_on or server.role.is_replica, "stored: a primary holds its output"
    if held.is_serving:
        assert in_sync.state is State.LEADS, "resume: only a confirmed primary serves"
        saved = None if machine.saved_state is None else machine.saved_state.record
        assert saved is None or saved.primary == myself, "save: a configuration with this primary is on disk"
        assert server.stopwatch.clock.monotonic_ms() >= local.granted_until_ms, "lease: all granted leases have ended"
        others = {member_name(member) for one in versions for member in one.members if member != myself}
        assert others <= set(held.acknowledgements.awaited), "remove late, add early: all possible members are awaited"


def _observe_voters(server: Server) -> None:
    """Forget the reports on closed links, and ask the nodes whose reports are missing."""
    machine, voting, now_ms = server.synchronous, server.synchronous.voting, facts.now_ms(server)
    clients = [server.clients.get(link) for link in voting.links() if link > 0]
    for client in clients if machine.in_sync.members() else ():
        if client is not None and now_ms - client.last_active_ms > _VOTER_SILENCE_MS:
            server.close_client(client, CLOSE_NOW)
    links = [one.id for one in clients if one is not None and one.flags & CLOSING == 0]
    voting.note_shard(facts.shard_id(server))
    if machine.belongs_to(facts.shard_id(server)):
        links += [] if server.cluster is None else bus.ask_voters(server, server.cluster.state, now_ms)
        if machine.needs_own_vote():
            links.append(OWN_LINK)
            if OWN_LINK not in voting.reporting_links():
                voting.ask(OWN_LINK)
    voting.observe(links, now_ms)
    if server.cluster is None:
        link = server.role.link
        is_needed = link is not None and link.is_recent and voting.lacks_voters() and machine.in_sync.is_listed()
        server.drivers.vote_link.connect((link.host, link.port) if link is not None and is_needed else None)


def _push_requests(server: Server) -> bool:
    """Send the requests that are due. Return whether this node's own vote has changed what it knows."""
    machine, now_ms, shard_id = server.synchronous, facts.now_ms(server), facts.shard_id(server)
    before = machine.voting.decided()
    while machine.voting.may_push() and (pushes := machine.voting.take_pushes(now_ms, machine.may_ask_to_accept())):
        for link, group, request in pushes:
            if link > 0:
                _push_to_client(server, server.clients.get(link), group, request)
            elif not machine.belongs_to(shard_id):
                continue
            elif link == OWN_LINK:
                primary_id = "" if server.cluster is None else server.cluster.state.myself.primary_id
                own_votes.receive(server, OWN_LINK, shard_id, request, primary_id)
            else:
                bus.send(server, -link, shard_id, request)
            if request.proposal is not None and link != OWN_LINK:
                server.reach(_ASKS_TO_ACCEPT)
    _save_votes(server)
    return machine.voting.decided() is not before


def _push_to_client(server: Server, client: Client | None, group: str, request: Request) -> None:
    # The sentinel may not read, or the request could become a part of the reply to EXEC. The proposer repeats it.
    if client is not None and client.unsent_bytes == 0 and client.flags & IN_TRANSACTION == 0:
        client.reply.push_encoded(encode_message([PUSH, group.encode(), encode(request).encode()]))
        server.mark_pending(client)


def _save_votes(server: Server) -> None:
    # In a cluster, a save can end in the middle of a command. The bus calls receive_from_bus() afterwards.
    own_votes.save_if_due(server, partial(advance, server) if server.cluster is None else lambda: None)


def _carry_out(server: Server, effect: Effect) -> None:
    match effect:
        case Action():
            _ACTIONS[effect](server)
        case effects.Log(level, text):
            server.log.write(level, text)
        case effects.Reach(step):
            server.reach(step)
        case effects.ChangePrimary(configuration):
            _change_primary(server, configuration)
        case effects.TakeRole(leads, has_members):
            _take_role(server, leads, has_members)
        case effects.Acknowledge(name):
            output_commit.acknowledge_as(server, name)
        case effects.Serve(awaited, timeout_ms):
            output_commit.serve(server, awaited, timeout_ms)
        case effects.Suspend(reason):
            output_commit.suspend(server, reason)


def _change_primary(server: Server, configuration: Record) -> None:
    is_myself = configuration.primary == server.synchronous.in_sync.myself
    if server.cluster is not None:
        view = server.cluster.state
        if is_myself and view.myself.is_replica():
            view.record(
                view.primary_of(view.myself), timeline.RECORDED, view.myself, f"version {configuration.version}"
            )
    elif not is_myself and (server.role.link is None or server.role.link.state != HANDSHAKE):
        # A handshake may be with the new primary, under another name: its answer decides.
        _follow(server, configuration.primary.address)
        server.synchronous.observe(facts.collect(server))


def _take_role(server: Server, leads: bool, has_members: bool) -> None:
    if leads and recovery.is_under_way(server):
        # This primary has restarted without knowing of the configuration. It must not copy a replica any more.
        recovery.end(server)
    if server.cluster is not None:
        view = server.cluster.state
        has_switched = has_members != view.follows_record
        view.follows_record = has_members
        view.may_renew_claim = leads or not has_members
        view.is_in_record = server.synchronous.in_sync.is_listed()
        view.is_record_candidate = server.synchronous.in_sync.state is State.PROMOTING
        if not (leads and claim_shard(view)) and not has_switched:
            return
        view.todo |= SAVE_DURABLY
        cluster.apply_settings(server)
    elif leads and server.role.is_replica:
        roles.become_primary(server, Cause.RECORD)
        if failover.is_under_way(server):
            # This node has stepped down while the voters decided its first configuration.
            failover.abort(server, "Synchronous replication has begun with this node as the primary")
        _store_role(server)
    else:
        return
    server.synchronous.observe(facts.collect(server))


def _follow(server: Server, primary: str) -> None:
    """Replicate a new primary outside a cluster. If its address has changed meanwhile, the sentinels correct that."""
    try:
        address = parse_address(primary)
    except ValueError:
        return
    link = server.replication.primary_link
    if link is not None and (link.host, link.port) == (address.host, address.port):
        return
    if server.role.is_primary:
        _refuse_waiting_requests(server)
    roles.become_replica(server, address.host, address.port, Cause.RECORD)
    failover.replaced(server)
    _store_role(server)


def _refuse_waiting_requests(server: Server) -> None:
    """Tell the clients whose requests wait that these have not run. Their connections close next.

    A session with the option ORDERED gets no error: its client resumes at the new primary, and sends them again.
    """
    for wait in server.blocking.keyless_waits():
        is_told = isinstance(wait, PausedWait) and wait.client.flags & (SILENT | SENTINEL) == 0
        if is_told and not receipts.closes_instead(server, wait.client, errors.READ_ONLY):
            size = len(wait.client.reply)
            wait.client.reply.error(errors.READ_ONLY)
            output_commit.let_pass(wait.client, size)
            server.close_client(wait.client, CLOSE_AFTER_REPLY)


def _store_role(server: Server) -> None:
    failure = server.drivers.config.rewrite_file() if server.config.config_file else ""
    if failure:
        server.log.warning(f"The configuration file lacks the new role: {failure}")


def _repeat_handshakes(server: Server) -> None:
    for replica in server.replication.replicas.with_handshakes():
        if replica.knows_who_leads:
            replica.knows_who_leads = False
            if replica.client.flags & CLOSING == 0:
                server.close_client(replica.client, CLOSE_NOW)


def _abort_handover(server: Server) -> None:
    failover.abort(server, "The voters have not recorded the target as the primary")
    server.synchronous.observe(facts.collect(server))


def _sync_each_burst(server: Server, is_on: bool) -> None:
    server.synchronous.data_stored(server.aof.require_syncs(is_on))


def _forget_ledger(server: Server) -> None:
    if server.cluster is not None and slot_ledger.forget(server.cluster.state):
        cluster.commit(server)


_ACTIONS: Final[dict[Action, Callable[[Server], None]]] = {
    Action.FENCE: lambda server: server.local_member.fence(),
    Action.SAVE_STATE: state_file.save,
    Action.CLOSE_HELD: output_commit.close_held,
    Action.GIVE_UP_LEASES: questions.give_up,
    Action.REPEAT_HANDSHAKES: _repeat_handshakes,
    Action.ABORT_HANDOVER: _abort_handover,
    Action.SWITCH_OFF: output_commit.switch_off,
    Action.SYNC_EACH_BURST: lambda server: _sync_each_burst(server, True),
    Action.SYNC_AS_CONFIGURED: lambda server: _sync_each_burst(server, False),
    Action.FORGET_LEDGER: _forget_ledger,
}
