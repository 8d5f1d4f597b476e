"""The failover of one group, with one function for each state.

    WAIT_START            wait for the votes (election.py); the winner, the leader, goes on
    SELECT_REPLICA        choose the replica to promote (selection.py)
    SEND_PROMOTION        send it SLAVEOF NO ONE, or CLUSTER FAILOVER TAKEOVER if it is a cluster's node
    WAIT_PROMOTION        ask for its INFO every 50 ms until it reports the role of a primary
    RECONFIGURE_REPLICAS  make the other replicas follow it, some at a time; clients get the new address from here on
    UPDATE_CONFIG         make it the group's primary (+switch-master)

If the primary works, the nodes change roles themselves in place of the promotion (handover.py). If they have done so
before, the failover only confirms that (successors.py).

The other sentinels learn the new address from our hello messages, which contain the failover's epoch.
(Redis Sentinel documentation, "Configuration propagation" and "Replica selection and priority".)
"""

from collections.abc import Callable
from typing import Final

from trivet_sentinel.machine import (
    copies,
    detection,
    election,
    groups,
    handover,
    hello,
    orders,
    record,
    shards,
    successors,
)
from trivet_sentinel.machine.events import Reply
from trivet_sentinel.machine.selection import explain_wait, log_refusals, select_replica, synchronizes_soon
from trivet_sentinel.machine.state import (
    Failover,
    FailoverState,
    Group,
    Handover,
    Node,
    Reconfiguration,
    Sentinel,
    SimulatedFailure,
)
from trivet_wire.host.steps import declare_step
from trivet_wire.promotion import STEPPED_DOWN, Copy
from trivet_wire.record.messages import members_of

PROMOTION_RESEND_MS: Final = 1000
PROMOTION_TIMEOUT_MS: Final = 5000
HANDOVER_RECHECK_MS: Final = 50
INFO_RECHECK_MS: Final = 10
RETRY_DELAY_MS: Final = (100, 500)
# For how long a requested failover waits for a replica that synchronizes.
SYNC_WAIT_MS: Final = 15_000
NO_GOOD_REPLICA_RECHECK_MS: Final = 500
RETURN_DELAY_MS: Final = 1000
EARLY_PROMOTION_MS: Final = 300

_PRIMARY_AND_REPLICA: Final = 2
_SAVE_ROLE: Final = ("CONFIG", "REWRITE")

_LEADER_ELECTED: Final = declare_step("sentinel failover: the leader is elected")
_REPLICA_SELECTED: Final = declare_step("sentinel failover: the leader has selected a replica")
_PROMOTION_SENT: Final = declare_step("sentinel failover: the leader has sent the promotion")
_PROMOTION_SEEN: Final = declare_step("sentinel failover: the leader has seen and saved the promotion")
_EARLY_PROMOTION_SENT: Final = declare_step("sentinel failover: a sentinel has sent a promotion without an election")


def promote_member_early(sentinel: Sentinel, group: Group) -> None:
    """With synchronous replication, promote a member as soon as the primary is down for a majority.

    If sentinels choose different members, the record lets one win. An election follows if this attempt fails.
    """
    since_ms = group.objectively_down_since_ms
    if since_ms in (None, group.promoted_early_for_ms) or not record.is_primary(sentinel, group, group.primary):
        return
    if detection.count_agreeing(sentinel, group) < group.majority() or (group.failover and group.failover.promoted):
        return
    member = select_replica(sentinel, group)
    # PINGs would wait behind the order, so a busy member would seem down. It refuses INFO, so wait for a new one.
    if (
        member is None
        or member.is_busy
        or _lacks_fresh_info(group, member)
        or _may_return_soon(sentinel, group, member)
    ):
        return
    request = ("CLUSTER", "FAILOVER", "TAKEOVER") if group.cluster else ("SLAVEOF", "NO", "ONE")
    is_chosen = orders.while_chosen(group, member)
    requests = [*orders.describe(sentinel, group, member), request]
    if orders.send(sentinel, member.link, requests, lambda: group.objectively_down_since_ms == since_ms or is_chosen()):
        group.promoted_early_for_ms = since_ms
        sentinel.announce_instance("+selected-slave", group, member)
        sentinel.reach(_EARLY_PROMOTION_SENT)


def start_if_due(sentinel: Sentinel, group: Group) -> None:
    """Start an election if the primary is objectively down or asks for one, and a replica can be promoted."""
    if _awaits_member(sentinel, group) or not election.should_start(sentinel, group):
        return
    replica = select_replica(sentinel, group)
    if replica is None:
        if group.objectively_down_since_ms is not None:
            _announce_wait(sentinel, group)
        sentinel.wake_at(sentinel.now_ms + NO_GOOD_REPLICA_RECHECK_MS)
        return
    group.wait = None
    if group.primary.down_since_ms is None or not _may_return_soon(sentinel, group, replica):
        election.start(sentinel, group)
        assert group.failover is not None
        group.failover.is_succession = replica is successors.find(sentinel, group)


def _awaits_member(sentinel: Sentinel, group: Group) -> bool:
    """Return whether a member is about to take over without an election, whose saves would delay its ballot."""
    since_ms = group.objectively_down_since_ms
    is_asked = since_ms == group.promoted_early_for_ms or record.is_primary(sentinel, group, group.primary)
    if since_ms is not None and is_asked and not sentinel.is_due(since_ms + EARLY_PROMOTION_MS):
        return True
    return record.is_successor_voting(sentinel, group)


def _announce_wait(sentinel: Sentinel, group: Group) -> None:
    if group.wait is None:
        sentinel.announce_instance("-failover-abort-no-good-slave", group, group.primary)
    wait = explain_wait(sentinel, group)
    if wait != group.wait:
        group.wait = wait
        log_refusals(sentinel, group)
        sentinel.log(str(wait))


def _lacks_fresh_info(group: Group, replica: Node) -> bool:
    return (replica.info_received_ms or 0) < (group.primary.down_since_ms or 0)


def _may_return_soon(sentinel: Sentinel, group: Group, replica: Node) -> bool:
    """Return whether a better node may answer soon, because `replica` has only just returned.

    When a network partition ends, this sentinel reaches either the primary or the replica first. And the files of a
    restarted member can be an older copy, which only the offset of another member shows.
    """
    has_rivals = len(members_of(record.active(sentinel, group))) > _PRIMARY_AND_REPLICA
    times_ms = [replica.restarted_ms or 0] if has_rivals and not replica.primary_link_up else []
    if replica.returned_ms is not None and replica.returned_ms >= (group.primary.down_since_ms or 0):
        times_ms.append(replica.returned_ms)
    delay_ms = min(RETURN_DELAY_MS, group.settings.down_after_ms)
    return any(each_ms and not sentinel.is_due(each_ms + delay_ms) for each_ms in times_ms)


def is_stuck_in_election(sentinel: Sentinel, group: Group) -> bool:
    """Return whether SENTINEL FAILOVER may replace the running failover.

    If the other sentinels hang or cannot save their votes, one election follows another. The operator's order, which
    needs no votes, must not be refused for that.
    """
    if group.failover is None or group.failover.is_forced or not election.is_candidate(group):
        return False
    return (
        group.failed_attempts > 0 or sentinel.now_ms - group.failover.started_ms > sentinel.timing.election_timeout_ms
    )


def start_manually(sentinel: Sentinel, group: Group, *, is_coordinated: bool = False) -> None:
    """Start SENTINEL FAILOVER. A coordinated one needs votes: a majority may have replaced the primary already."""
    sentinel.log(f"Executing user requested FAILOVER of '{group.name}'")
    group.wait = None
    if group.failover is not None:
        _abort(sentinel, group, "-failover-abort-not-elected")
    election.start(sentinel, group, is_forced=not is_coordinated)
    assert group.failover is not None
    group.failover.is_coordinated = is_coordinated
    sentinel.request_review(group)


def run(sentinel: Sentinel, group: Group) -> None:
    """Advance the group's failover as far as possible now."""
    if group.failover is not None and misses_successor(sentinel, group, group.failover):
        _abort(sentinel, group, "-failover-abort-no-good-slave")
    while group.failover is not None:
        state = group.failover.state
        _STATES[state](sentinel, group, group.failover)
        if group.failover is None or group.failover.state is state:
            return


def misses_successor(sentinel: Sentinel, group: Group, failover: Failover) -> bool:
    """Return whether the successor is gone, or is another node than the one that this failover is about to promote."""
    if failover.is_promoted():
        return False
    successor = successors.find(sentinel, group)
    if successor is None:
        return failover.is_succession
    has_promoted = failover.state is FailoverState.WAIT_PROMOTION and failover.handover is None
    return failover.promoted not in (None, successor) and (failover.is_succession or not has_promoted)


def _set_state(group: Group, state: FailoverState) -> None:
    """Go to the next state. A failover omits no state, and never goes back."""
    order = list(FailoverState)
    assert group.failover is not None and order.index(state) == order.index(group.failover.state) + 1
    group.failover.state = state


def _enter(sentinel: Sentinel, group: Group, state: FailoverState, instance: Node) -> None:
    _set_state(group, state)
    sentinel.announce_instance(f"+failover-state-{state.value.replace('_', '-')}", group, instance)


def _abort(sentinel: Sentinel, group: Group, event: str) -> None:
    """End the failover without a result. The sentinel soon tries again if the primary is still down."""
    sentinel.announce_instance(event, group, group.primary)
    election.abort_failover(sentinel, group, sentinel.random.randint(*RETRY_DELAY_MS))


def _wait_start(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    primary = group.primary
    if _stays_primary(group, failover):
        # Its next INFO may still report a restart.
        if (primary.info_received_ms or 0) >= primary.link.opened_ms:
            _abort(sentinel, group, "-failover-abort-master-is-back")
    elif election.check_result(sentinel, group, failover):
        sentinel.announce_instance("+elected-leader", group, primary)
        sentinel.crash_if_simulated(SimulatedFailure.CRASH_AFTER_ELECTION)
        sentinel.reach(_LEADER_ELECTED)
        _enter(sentinel, group, FailoverState.SELECT_REPLICA, primary)


def _stays_primary(group: Group, failover: Failover) -> bool:
    """Return whether the primary answers again, and nothing speaks for its replacement.

    After a restart it may lack writes. If another leader has promoted a replica before, that one must win.
    """
    primary = group.primary
    return (
        not failover.is_manual
        and not failover.is_invited
        and not failover.is_succession
        and primary.down_since_ms is None
        and failover.primary_run_id in ("", primary.run_id)
        and not any(node.was_promoted for node in group.replicas.values())
    )


def _select_replica(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    if successors.is_awaited(sentinel, group):
        # The successor runs writes already. The primary counts as down if there is none.
        sentinel.wake_at(sentinel.now_ms + HANDOVER_RECHECK_MS)
        return
    down_since = group.primary.down_since_ms
    # If the primary has failed while the failover waited, the operator did not decide to lose its writes.
    accepts_loss = failover.is_forced and (down_since is None or down_since <= failover.started_ms)
    replica = select_replica(sentinel, group, is_forced=accepts_loss)
    if replica is None:
        deadline = failover.started_ms + min(SYNC_WAIT_MS, group.settings.failover_timeout_ms)
        if failover.is_forced and sentinel.now_ms < deadline and synchronizes_soon(sentinel, group):
            # Each INFO of a replica leads to another call.
            sentinel.wake_at(deadline)
        else:
            _abort(sentinel, group, "-failover-abort-no-good-slave")
        return
    failover.promoted, failover.selected_offset = replica, replica.offset
    failover.selected_copy = copy = copies.judge(sentinel, group, replica)
    failover.is_succession = replica is successors.find(sentinel, group)
    if failover.is_manual:
        # The time for the promotion begins after the wait.
        failover.started_ms = sentinel.now_ms
    sentinel.announce_instance("+selected-slave", group, replica)
    log_refusals(sentinel, group)
    if copy is not Copy.CURRENT and record.gives_way_to(sentinel, group, replica):
        # Only the primary can promote it without a loss.
        failover.is_coordinated = True
    elif copy is not Copy.CURRENT and not record.may_have_joined(sentinel, group, replica):
        assert record.active(sentinel, group) is None, "with synchronous replication only a member is promoted"
        sentinel.log(f"{replica.address} is outdated, but it is the best copy that answers")
    _enter(sentinel, group, FailoverState.SEND_PROMOTION, replica)
    sentinel.reach(_REPLICA_SELECTED)


def _send_promotion(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    if _promotion_failed(sentinel, group, failover):
        return
    replica = failover.replica
    if replica is not group.primary and _lacks_fresh_info(group, replica):
        # This sentinel may be cut off from both nodes. Otherwise the INFO that it has asked for arrives soon.
        sentinel.wake_at(sentinel.now_ms + INFO_RECHECK_MS)
        return
    if failover.is_succession:
        # The INFO that confirms the role comes after this on one connection, so no unsaved role is announced.
        orders.send(sentinel, replica.link, [_SAVE_ROLE], orders.while_chosen(group, replica))
        replica.info_sent_ms = None
        _enter(sentinel, group, FailoverState.WAIT_PROMOTION, replica)
        return
    if failover.is_invited or (failover.is_manual and handover.is_possible(group, replica)):
        failover.handover = Handover(sentinel.now_ms, group.history_id)
    elif failover.is_coordinated:
        _abort(sentinel, group, "-failover-abort-no-good-slave")
        return
    if failover.handover is not None or _promote(sentinel, group, failover, replica):
        failover.promotion_sent_ms = sentinel.now_ms
        replica.info_sent_ms = None
        _enter(sentinel, group, FailoverState.WAIT_PROMOTION, replica)
        if failover.handover is None:
            sentinel.reach(_PROMOTION_SENT)


def _wait_promotion(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Repeat the promotion if the replica's role does not change. nodes.py calls handle_promotion() when it does."""
    if _promotion_failed(sentinel, group, failover) or failover.is_succession:
        return
    if failover.handover is not None and failover.handover.error != STEPPED_DOWN:
        _wait_handover(sentinel, group, failover, failover.handover, failover.replica)
        return
    if sentinel.now_ms - (failover.promotion_sent_ms or 0) >= PROMOTION_RESEND_MS:
        _promote(sentinel, group, failover, failover.replica)
        failover.promotion_sent_ms = sentinel.now_ms
    sentinel.wake_at((failover.promotion_sent_ms or 0) + PROMOTION_RESEND_MS)


def _wait_handover(sentinel: Sentinel, group: Group, failover: Failover, request: Handover, replica: Node) -> None:
    """Continue the handover. If the primary cannot take part, only a forced failover goes on without it."""
    sentinel.wake_at(sentinel.now_ms + HANDOVER_RECHECK_MS)
    timeout_ms = _promotion_timeout_ms(group)
    obstacle = handover.obstacle(sentinel, group, request, failover.started_ms, timeout_ms)
    if not obstacle:
        handover.ask_if_due(sentinel, group, failover, request, failover.started_ms + timeout_ms)
        return
    sentinel.log(f"{group.primary.address} cannot hand over: {obstacle}")
    handover.cancel(sentinel, group, failover)
    if failover.is_forced and not failover.is_coordinated:
        sentinel.log(f"Promoting {replica.address} without a pause: it may lack the latest writes")
        failover.started_ms = failover.promotion_sent_ms = sentinel.now_ms
        _promote(sentinel, group, failover, replica)
    else:
        _abort(sentinel, group, "-failover-abort-slave-timeout")


def _promotion_timeout_ms(group: Group) -> int:
    return min(PROMOTION_TIMEOUT_MS, group.settings.failover_timeout_ms)


def _promotion_failed(sentinel: Sentinel, group: Group, failover: Failover) -> bool:
    """Abort the failover if the replica is down, has lost data, or takes too long. Return whether that happened."""
    replica, deadline = failover.replica, failover.started_ms + _promotion_timeout_ms(group)
    if _has_lost_data(sentinel, group, failover):
        sentinel.log(f"{replica.address} has lost data since it was selected, probably in a restart")
    elif not detection.is_unresponsive(sentinel, group, replica) and not sentinel.is_due(deadline):
        return False
    handover.cancel(sentinel, group, failover)
    _abort(sentinel, group, "-failover-abort-slave-timeout")
    return True


def _has_lost_data(sentinel: Sentinel, group: Group, failover: Failover) -> bool:
    replica = failover.replica
    if replica.role != "slave":
        return False
    if (present := record.active(sentinel, group)) is not None:
        # Such a node refuses its promotion. But after it has joined again, it would replace a primary that works.
        is_member = replica.member in present.members or record.may_have_joined(sentinel, group, replica)
        return replica.member.node != "" and not is_member and not record.gives_way_to(sentinel, group, replica)
    is_worse = copies.judge(sentinel, group, replica) > max(failover.selected_copy, Copy.BEHIND)
    return is_worse or replica.offset < failover.selected_offset or shards.belongs_elsewhere(sentinel, group, replica)


def _depends_on_offset(sentinel: Sentinel, group: Group) -> bool:
    """With synchronous replication, a node that has lost data is no member, and refuses its promotion itself."""
    return record.active(sentinel, group) is None


def _promote(sentinel: Sentinel, group: Group, failover: Failover, replica: Node) -> bool:
    if _depends_on_offset(sentinel, group) and (replica.info_received_ms or 0) < replica.link.opened_ms:
        # The new connection may lead to a process that has restarted with older data. Its INFO will tell.
        sentinel.wake_at(sentinel.now_ms + INFO_RECHECK_MS)
        return False
    if group.cluster:
        return _take_over(sentinel, group, replica, str(failover.epoch))
    return send_replicaof(sentinel, group, replica, None)


def _take_over(sentinel: Sentinel, group: Group, replica: Node, epoch: str) -> bool:
    """Make a cluster's replica take its primary's slots in our epoch. Redis refuses that: it chooses its own."""
    request, is_wanted = ("CLUSTER", "FAILOVER", "TAKEOVER"), orders.while_chosen(group, replica)
    order = orders.describe(sentinel, group, replica)

    def refused(reply: Reply) -> None:
        if isinstance(reply, Exception):
            sentinel.log(f"{replica.address} refuses epoch {epoch}: {reply}")
            orders.send(sentinel, replica.link, [*order, request], is_wanted)

    return orders.send(sentinel, replica.link, [*order, (*request, epoch)], is_wanted, refused)


def send_replicaof(sentinel: Sentinel, group: Group, node: Node, primary: Node | None) -> bool:
    """Make `node` a replica of `primary` (None: a primary), save its configuration and disconnect its clients."""
    target, is_wanted = ("NO", "ONE"), orders.while_chosen(group, primary or node)
    if primary is None and record.active(sentinel, group) is not None:
        # It needs its connections to the sentinels for their votes, and changes its role only after them.
        return orders.send(sentinel, node.link, [("SLAVEOF", *target)], is_wanted)
    if record.is_primary(sentinel, group, node):
        return False
    if primary is not None:
        announced = sentinel.announced_address(primary.address)
        target = (announced.host, str(announced.port))
    order = orders.describe(sentinel, group, node) if primary is None else []
    change = (("SLAVEOF", *target), _SAVE_ROLE, *orders.CLOSE_CLIENTS, ("EXEC",))

    def missed() -> None:
        if primary is not None:
            node.has_missed_order, node.reattached_ms = True, None

    def answered(reply: Reply) -> None:
        if isinstance(reply, Exception):
            missed()
        elif primary is not None and node.was_demoted and _is_refused_by_failover(reply) and is_wanted():
            # When its FAILOVER times out, this replaced primary would accept writes again. Redis and earlier
            # releases refuse so; a current node only after it has stepped down.
            requests = (("MULTI",), ("FAILOVER", "ABORT"), *change)
            if not orders.send(sentinel, node.link, requests, is_wanted, answered, on_loss=missed):
                missed()

    return orders.send(sentinel, node.link, (*order, ("MULTI",), *change), is_wanted, answered, on_loss=missed)


def _is_refused_by_failover(reply: Reply) -> bool:
    """Return whether the first command of a transaction has failed because the node runs FAILOVER."""
    return isinstance(reply, list) and any("while failing over" in str(each) for each in reply[:1])


def handle_promotion(sentinel: Sentinel, group: Group, replica: Node) -> None:
    """Go on with the failover: the promoted replica's INFO says that it is a primary."""
    failover = group.failover
    if failover is None or failover.state is not FailoverState.WAIT_PROMOTION or failover.promoted is not replica:
        return
    if failover.is_succession:
        _settle_former_primary(sentinel, group, replica)
    elif failover.handover is not None and not group.cluster:
        # Both have their roles already. They must still save them, and their clients must look for the primary.
        send_replicaof(sentinel, group, replica, None)
        send_replicaof(sentinel, group, group.primary, replica)
    failover.handover = None
    assert failover.epoch > group.config_epoch, "the configuration epoch only grows"
    group.config_epoch = failover.epoch
    _set_state(group, FailoverState.RECONFIGURE_REPLICAS)
    sentinel.announce_instance("+promoted-slave", group, replica)
    sentinel.save()
    sentinel.crash_if_simulated(SimulatedFailure.CRASH_AFTER_PROMOTION)
    sentinel.reach(_PROMOTION_SEEN)
    sentinel.announce_instance("+failover-state-reconf-slaves", group, group.primary)
    hello.publish_everywhere(sentinel, group)
    sentinel.request_review(group)


def _settle_former_primary(sentinel: Sentinel, group: Group, successor: Node) -> None:
    """Send no role to a node that has it already: the order could undo a second FAILOVER."""
    primary = group.primary
    if primary.role == "slave":
        orders.send(sentinel, primary.link, [_SAVE_ROLE, *orders.CLOSE_CLIENTS], orders.while_chosen(group, successor))
    else:
        send_replicaof(sentinel, group, primary, successor)


def repeat_promotion(sentinel: Sentinel, group: Group, replica: Node) -> None:
    """Promote the promoted replica again: an earlier leader's command has made it a replica after our promotion.

    Our epoch is the later one. Otherwise a hello message would have ended this failover. A replica that has handed
    its role over by FAILOVER stays a replica: the next failover names its successor.
    """
    failover = group.failover
    if failover is None or not failover.is_promoted() or group.cluster:
        return
    if not (failover.is_succession or replica.last_switch == "failover"):
        send_replicaof(sentinel, group, replica, None)
    elif failover.state is FailoverState.RECONFIGURE_REPLICAS:
        _finish(sentinel, group, "+failover-end")
        sentinel.request_review(group)


def _reconfigure_replicas(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Make the other replicas follow the new primary. In a cluster they do so by themselves."""
    if group.cluster:
        _finish(sentinel, group, "+failover-end")
        return
    others = [node for node in group.replicas.values() if node is not failover.promoted]
    waiting = [node for node in others if node.reconfiguration is not Reconfiguration.DONE and _is_reachable(node)]
    deadline = failover.started_ms + group.settings.failover_timeout_ms
    # If the new primary is down, they would never finish, and this sentinel would take no part in its failover.
    if not waiting or not _is_reachable(failover.replica):
        _finish(sentinel, group, "+failover-end")
    elif sentinel.now_ms >= deadline:
        for node in waiting:
            if node.reconfiguration is Reconfiguration.NOT_SENT:
                _reconfigure(sentinel, group, failover, node, "+slave-reconf-sent-be")
        _finish(sentinel, group, "+failover-end-for-timeout")
    else:
        sentinel.wake_at(deadline)
        _reconfigure_some(sentinel, group, failover, waiting)


def _is_reachable(node: Node) -> bool:
    return node.down_since_ms is None


def _reconfigure_some(sentinel: Sentinel, group: Group, failover: Failover, waiting: list[Node]) -> None:
    in_progress = (Reconfiguration.SENT, Reconfiguration.IN_PROGRESS)
    for node in waiting:
        resend_ms = node.reconfiguration_changed_ms + sentinel.timing.slave_reconf_timeout_ms
        if node.reconfiguration is Reconfiguration.SENT and sentinel.now_ms >= resend_ms:
            sentinel.announce_instance("-slave-reconf-sent-timeout", group, node)
            node.reconfiguration = Reconfiguration.NOT_SENT
    busy = sum(1 for node in waiting if node.reconfiguration in in_progress)
    for node in waiting:
        if busy >= group.settings.parallel_syncs:
            return
        if node.reconfiguration is Reconfiguration.NOT_SENT and _reconfigure(sentinel, group, failover, node):
            busy += 1


def _reconfigure(
    sentinel: Sentinel, group: Group, failover: Failover, node: Node, event: str = "+slave-reconf-sent"
) -> bool:
    if not send_replicaof(sentinel, group, node, failover.replica):
        return False
    _set_reconfiguration(sentinel, group, node, Reconfiguration.SENT, event)
    return True


def _set_reconfiguration(sentinel: Sentinel, group: Group, node: Node, value: Reconfiguration, event: str) -> None:
    node.reconfiguration = value
    node.reconfiguration_changed_ms = sentinel.now_ms
    sentinel.announce_instance(event, group, node)


def track_reconfiguration(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Update the progress of a replica that must follow the promoted one, from its new INFO."""
    failover = group.failover
    if failover is None or not failover.is_promoted() or not sentinel.follows(node, failover.replica):
        return
    if node.reconfiguration is Reconfiguration.SENT:
        _set_reconfiguration(sentinel, group, node, Reconfiguration.IN_PROGRESS, "+slave-reconf-inprog")
    if node.reconfiguration is Reconfiguration.IN_PROGRESS and node.primary_link_up:
        _set_reconfiguration(sentinel, group, node, Reconfiguration.DONE, "+slave-reconf-done")
        sentinel.request_review(group)


def _finish(sentinel: Sentinel, group: Group, event: str) -> None:
    sentinel.announce_instance(event, group, group.primary)
    _set_state(group, FailoverState.UPDATE_CONFIG)


def _update_config(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    groups.switch_primary(sentinel, group, failover.replica)
    _log_timeline(sentinel, group, failover)


def _log_timeline(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Log the whole failover in one line: each event with its milliseconds since the first one."""
    record = group.timeline.failovers[0]
    steps = " ".join(f"{step.name}={step.time_ms - record.started_ms}" for step in record.steps)
    sentinel.log(f"Failover of '{group.name}' in epoch {failover.epoch} took {record.duration_ms} ms: {steps}")


_STATES: Final[dict[FailoverState, Callable[[Sentinel, Group, Failover], None]]] = {
    FailoverState.WAIT_START: _wait_start,
    FailoverState.SELECT_REPLICA: _select_replica,
    FailoverState.SEND_PROMOTION: _send_promotion,
    FailoverState.WAIT_PROMOTION: _wait_promotion,
    FailoverState.RECONFIGURE_REPLICAS: _reconfigure_replicas,
    FailoverState.UPDATE_CONFIG: _update_config,
}
