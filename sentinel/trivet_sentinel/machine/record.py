"""Synchronous replication: the sentinel votes on the record of each group, and follows it.

vote      Only nodes propose (trivet_wire/record/). The sentinel saves its vote, then reports it to all the group's
          nodes. Votes are kept apart from the groups, so they survive SENTINEL RESET and REMOVE.
remember  The sentinel keeps the latest watermark of each record, and reports it. By that, a restarted node knows
          whether it lacks acknowledged writes.
select    Only a member is asked to become the primary (selection.py). The node then changes the record itself.
check     When a member misses its primary, the sentinel sends that primary a PING. The alert alone decides nothing.
follow    When the record's primary reports that role, it becomes the group's primary, with or without an election.
          Hello messages and CLUSTER SHARDS do not replace it while it works, and no node is told to follow another.
replace   A primary that answers, but is not the record's, counts as down. For example, it has lost its files.
"""

from typing import Final

from trivet_sentinel.machine import election, groups, links, orders
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.state import Group, Link, Node, Sentinel
from trivet_wire.addresses import Address, parse_address
from trivet_wire.host.steps import declare_step
from trivet_wire.record import acceptor
from trivet_wire.record.messages import Record, Report, Vote, encode, later, parse_request, version_of

_RETRY_MS: Final = 500
# A report is repeated after this time. Otherwise the loss of the right to send it would show only at the next vote.
_REPEAT_MS: Final = 5000
# For how long after a change of the record its primary is asked for its role often.
_PROMOTION_MS: Final = 5000
# Within this time after a switch, other sentinels learn it from the record or from the leader.
_SPREAD_MS: Final = 1000
# A client that has asked for the primary connects to it within this time.
_CONNECT_MS: Final = 1000
_NO_VOTE: Final = Vote()

_PROMISE_SAVED: Final = declare_step("shard configuration: a sentinel has saved a promise")
_ACCEPTANCE_SAVED: Final = declare_step("shard configuration: a sentinel has saved an acceptance")
_DECISION_SAVED: Final = declare_step("shard configuration: a sentinel has saved a decided version")


def decided(sentinel: Sentinel, group: Group) -> Record | None:
    """Return the latest record of the group that is known to be decided."""
    return sentinel.votes.get(group.name, _NO_VOTE).decided


def active(sentinel: Sentinel, group: Group) -> Record | None:
    """Return the record that failovers must obey; None if the group replicates asynchronously."""
    record = decided(sentinel, group)
    return record if record is not None and record.members else None


def is_cluster_synchronous(sentinel: Sentinel, cluster: str) -> bool:
    """Return whether a shard of the cluster with this name has members. False for an empty name."""
    groups_with_votes = (sentinel.groups.get(name) for name in sentinel.votes if cluster)
    return any(one is not None and one.cluster == cluster and active(sentinel, one) for one in groups_with_votes)


def voter(sentinel: Sentinel) -> str:
    """Return this sentinel's name among voters. It changes if the file is lost, even if a template sets `myid`."""
    if not sentinel.vote_token:
        sentinel.vote_token = f"{sentinel.random.getrandbits(32):08x}"
    return f"{sentinel.my_id}-{sentinel.vote_token}"


def receive(sentinel: Sentinel, link: Link, name: str, payload: bytes) -> None:
    """Handle a request that a node has pushed for the group `name`."""
    group = sentinel.groups.get(name)
    senders = [] if group is None else [node for node in group.nodes() if node.link is link]
    if group is None or not senders:
        return
    try:
        request = parse_request(payload)
    except ValueError as error:
        sentinel.log(f"Ignoring a request of {link.address} about the record of '{name}': {error}")
        return
    if request.decided is not None and not _bind(sentinel, group, request.decided):
        return
    if request.decided is not None and (
        watermark := later(sentinel.watermarks.get(request.decided.id), request.watermark)
    ):
        sentinel.watermarks[request.decided.id] = watermark
    before = sentinel.votes.get(name, _NO_VOTE)
    vote = acceptor.answer(before, request)
    if vote != before:
        step = _step_between(before, vote)
        store(sentinel, group, vote)
        sentinel.reach(step)
    if request.misses_primary:
        links.ping_now(sentinel, group)
    if request.ballot.round:
        # The node may have missed the answer.
        senders[0].report = None
        senders[0].report_due_ms = 0
        sentinel.request_review(group)


def _step_between(before: Vote, after: Vote) -> str:
    """Return the step that has changed a vote, and assert that the sentinel has kept its word."""
    if after.decided != before.decided:
        assert version_of(after.decided) > version_of(before.decided), "a decision is final"
        return _DECISION_SAVED
    assert after.promised >= before.promised, "a promise is never taken back"
    if (after.accepted_in, after.accepted) == (before.accepted_in, before.accepted):
        return _PROMISE_SAVED
    assert after.accepted is not None and after.accepted_in == after.promised, "only the promised ballot is accepted"
    return _ACCEPTANCE_SAVED


def _bind(sentinel: Sentinel, group: Group, record: Record) -> bool:
    """Return whether `record` is the group's. If the group was monitored under another name, take that vote."""
    own = decided(sentinel, group)
    if own is not None:
        return own.id == record.id
    for name, vote in list(sentinel.votes.items()):
        if vote.decided is not None and vote.decided.id == record.id:
            if name in sentinel.groups:
                return False
            store(sentinel, group, sentinel.votes.pop(name))
    return True


def store(sentinel: Sentinel, group: Group, vote: Vote) -> None:
    """Save the group's vote, and have it reported."""
    before = sentinel.votes.get(group.name, _NO_VOTE)
    sentinel.votes[group.name] = vote
    sentinel.save()
    sentinel.request_review(group)
    group.voted_ms = sentinel.now_ms if vote.promised.round else None
    record = vote.decided
    if record is None or record.version == version_of(before.decided):
        return
    group.record_changed_ms = sentinel.now_ms
    if before.decided is None or before.decided.voters != record.voters:
        group.wanted_voters = ()
    for node in group.nodes():
        node.info_sent_ms = None
    members = ",".join(member.address for member in record.members) or "none"
    text = f" #version {record.version} primary {record.primary.address} members {members} voters {len(record.voters)}"
    sentinel.announce_instance("+record", group, group.primary, text)


def report_if_due(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Send our report to a node if it has changed, or the connection is new."""
    if not node.replication_mode and group.name not in sentinel.votes:
        return
    if node.report_link_id != node.link.id:
        node.report, node.report_link_id, node.report_due_ms = None, node.link.id, 0
    if not sentinel.is_due(node.report_due_ms):
        return
    if node.report_due_ms and not _is_worth_a_retry(group, node):
        return
    record, primary = decided(sentinel, group), group.current_primary()
    report = Report(
        voter(sentinel),
        sentinel.votes.get(group.name, _NO_VOTE),
        group.name,
        group.shard_id,
        tuple(group.peers),
        group.settings.down_after_ms,
        group.wanted_voters,
        derives_limits=group.settings.derives_limits,
        replaces_voters=group.settings.replaces_lost_voters,
        is_to_primary=node is primary and group.failover is None,
        is_cluster_synchronous=record is None and is_cluster_synchronous(sentinel, group.cluster),
        working_primary=primary.run_id if node is not primary and has_working_primary(sentinel, group) else "",
        watermark=None if record is None else sentinel.watermarks.get(record.id),
    )

    def answered(reply: Reply) -> None:
        refusal = "" if reply == b"OK" else str(reply)
        if refusal:
            node.report, node.report_due_ms = None, sentinel.now_ms + _RETRY_MS
            sentinel.wake_at(node.report_due_ms)
        if refusal.startswith("NOPERM") and refusal != node.report_refusal:
            sentinel.log(f"{node.address} refuses REPLCONF, which protects its data. Give auth-user +replconf")
        node.report_refusal = refusal

    is_old = active(sentinel, group) is not None and sentinel.now_ms - node.report_sent_ms >= _REPEAT_MS
    if (report != node.report or is_old) and links.send(
        sentinel, node.link, ("REPLCONF", "RECORD", encode(report)), answered, is_vote=True
    ):
        node.report, node.report_sent_ms = report, sentinel.now_ms


def refusing_nodes(group: Group) -> str:
    """Return the addresses of the synchronous nodes on which this sentinel's user lacks the right to vote."""
    nodes = [node for node in group.nodes() if node.member.node and node.link.is_open]
    return " ".join(str(node.address) for node in nodes if node.report_refusal.startswith("NOPERM"))


def _is_worth_a_retry(group: Group, node: Node) -> bool:
    """Return False if `node` lacks the command, or if retries would only fill the ACL log of an asynchronous group."""
    if node.report_refusal.startswith("NOPERM"):
        return any(one.member.node for one in group.nodes())
    return not node.report_refusal.startswith("ERR")


def may_be_primary(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether `node` is the record's primary, or there is no record to obey."""
    record = active(sentinel, group)
    return record is None or record.primary.node == node.member.node


def is_primary(sentinel: Sentinel, group: Group, node: Node) -> bool:
    return active(sentinel, group) is not None and may_be_primary(sentinel, group, node)


def may_have_joined(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether `node` is a member in the version that this sentinel has accepted, which may be decided."""
    accepted = sentinel.votes.get(group.name, _NO_VOTE).accepted
    return active(sentinel, group) is not None and accepted is not None and node.member in accepted.members


def gives_way_to(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether the working primary would end its mode for FAILOVER to `node`, which cannot be a member."""
    is_asynchronous = node.replication_mode != "sync" and node.role == "slave" and node.primary_link_up
    may_end = not group.cluster and not group.primary.is_mode_chosen and has_working_primary(sentinel, group)
    return is_asynchronous and may_end


def is_being_promoted(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether the record has just made `node` the primary, and clients do not get its address yet."""
    is_recent = sentinel.now_ms - group.record_changed_ms < _PROMOTION_MS
    return is_recent and node is not group.current_primary() and is_primary(sentinel, group, node)


def is_successor_voting(sentinel: Sentinel, group: Group) -> bool:
    """Return whether a ballot is open that has begun after the primary's failure, and no replica has failed since."""
    voted_ms, down_ms = group.voted_ms, group.primary.down_since_ms
    if voted_ms is None or down_ms is None or voted_ms < down_ms:
        return False
    has_failed = any((node.down_since_ms or 0) >= voted_ms for node in group.replicas.values())
    return not has_failed and not sentinel.is_due(voted_ms + _PROMOTION_MS)


def has_working_primary(sentinel: Sentinel, group: Group) -> bool:
    """Return whether the group's primary is the record's, answers, and reports that role."""
    node = group.current_primary()
    return _works_as_primary(node) and is_primary(sentinel, group, node)


def _works_as_primary(node: Node | None) -> bool:
    return node is not None and node.link.is_open and node.down_since_ms is None and node.role == "master"


def is_primary_replaced(sentinel: Sentinel, group: Group) -> bool:
    """Return whether the group's primary is not the record's, and that one is not about to take over."""
    primary = group.primary
    # After a restart of this sentinel, only the node's first INFO tells who it is. A busy node refuses that.
    is_known = primary.info_received_ms is not None and primary.info_received_ms >= group.record_changed_ms
    if not is_known or may_be_primary(sentinel, group, primary):
        return False
    return not any(is_primary(sentinel, group, node) and node.down_since_ms is None for node in group.nodes())


def follow(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Switch to the record's primary, if the new INFO of `node` allows that."""
    if active(sentinel, group) is None:
        return
    if node is group.primary and is_primary_replaced(sentinel, group):
        sentinel.request_review(group)
    is_ours = group.failover is not None and group.failover.promoted is node
    if is_ours or node.role != "master" or not is_primary(sentinel, group, node):
        return
    if not is_primary(sentinel, group, group.current_primary()) or (
        node is not group.current_primary() and not has_working_primary(sentinel, group)
    ):
        group.failover = None
        groups.switch_primary(sentinel, group, node)


def close_stray_clients(sentinel: Sentinel, group: Group, former_primary: Node) -> None:
    """Close the clients that this sentinel has sent to a node between its demotion and the switch.

    The node has closed its clients when it became a replica. But those that asked us again at once got its address
    again, and a client that only reads would never learn that. In a cluster, MOVED tells them.
    """
    if former_primary.role == "slave" and _guards_readers(sentinel, group):
        orders.send(
            sentinel, former_primary.link, orders.CLOSE_CLIENTS, lambda: former_primary is not group.current_primary()
        )


def expect_late_clients(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Have close_stray_clients() repeated once, for the clients that had the address but no connection yet."""
    if node.replaced_ms is None or not _guards_readers(sentinel, group):
        node.replaced_ms = None
    elif sentinel.is_due(node.replaced_ms + _CONNECT_MS):
        node.replaced_ms, node.may_have_clients, node.info_sent_ms = None, True, None


def _guards_readers(sentinel: Sentinel, group: Group) -> bool:
    """A record without members counts too: the mode may only have given way to an operator, and then begins anew."""
    return not group.cluster and decided(sentinel, group) is not None


def discover_members(sentinel: Sentinel, group: Group) -> None:
    """Monitor unknown members, which need our vote. The primary does not list them while it is down, or waits.

    It waits if all sentinels have lost their files. It may have been replaced before that, and only a member knows.
    """
    vote = sentinel.votes.get(group.name, _NO_VOTE)
    is_new_here = vote.decided is not None and voter(sentinel) not in vote.decided.voters and not group.cluster
    if group.primary.down_since_ms is None and not (is_new_here and not group.replicas):
        return
    known = {node.member.node for node in group.nodes()}
    if active(sentinel, group) is not None and not group.cluster and group.primary.role == "slave":
        # It follows the record's primary, whose recorded address may be outdated.
        address = Address(group.primary.primary_host, group.primary.primary_port)
        if address.host and address.port and sentinel.find_node(group, address) is None:
            groups.add_replica(sentinel, group, address)
    for member in (one for record in (vote.decided, vote.accepted) if record is not None for one in record.members):
        try:
            address = parse_address(member.address)
        except ValueError:
            continue
        if member.node not in known and address.port and sentinel.find_node(group, address) is None:
            groups.add_replica(sentinel, group, address)


def knows_better(sentinel: Sentinel, group: Group, other: Address, config_epoch: int) -> bool:
    """Return whether a sentinel that names the primary `other` is wrong.

    follow() raises no epoch. So after the mode has ended, a sentinel with our epoch may still have missed a switch.
    Without a record, two failovers can share an epoch, because SENTINEL FAILOVER asks for no votes.
    """
    record, node = decided(sentinel, group), sentinel.find_node(group, other)
    if record is not None and record.members:
        return has_working_primary(sentinel, group)
    if record is None and (group.cluster or node is None or node.role != "slave"):
        # An unknown address may be another one of our primary.
        return False
    return _works_as_primary(group.primary) and not _works_as_primary(node) and config_epoch == group.config_epoch


def overrule(sentinel: Sentinel, group: Group, config_epoch: int) -> None:
    """Announce our primary in a later epoch than that of a sentinel that is wrong about it.

    That sentinel may be one of Redis, or may not reach the nodes.
    """
    is_settled = group.failover is None and sentinel.now_ms - group.primary.role_since_ms >= _SPREAD_MS
    if is_settled and config_epoch >= group.config_epoch:
        election.raise_epoch(sentinel, max(sentinel.current_epoch, config_epoch) + 1, group)
        group.config_epoch = sentinel.current_epoch
