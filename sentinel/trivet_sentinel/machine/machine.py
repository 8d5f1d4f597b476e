"""The sentinel machine: events and time in, effects out. No sockets, no clock, no files.

    step(event, now_ms)       take an event and return the effects, in order
    run(operation, now_ms)    the same for a client's command, which calls the functions of this package directly
    excuse(begin_ms, end_ms)  a save has taken this time
    next_tick_ms()            the time of the next Tick
    check_invariants()        for tests and simulations, between two steps

A Tick reviews all groups. A condition that depends on time asks for its next Tick by `Sentinel.is_due` during the
review. Other events review only the groups that they concern.

TILT: if a step comes more than two seconds too late, this process was suspended. Then other servers only seem to be
silent. For five seconds the sentinel decides nothing about them, but sends requests and answers them as always.
`now_ms` is monotonic, so a change of the system's clock does not cause TILT.
"""

from collections.abc import Callable
from typing import Final

from trivet_sentinel.machine import (
    clusters,
    detection,
    expiry,
    failover,
    hello,
    invariants,
    links,
    nodes,
    orders,
    record,
    scripts,
    users,
    voters,
)
from trivet_sentinel.machine.events import (
    Effect,
    Event,
    LinkLost,
    LinkOpened,
    PortProbed,
    Received,
    SaveState,
    ScriptEnded,
    ScriptStarted,
    Tick,
)
from trivet_sentinel.machine.state import NEVER_DUE_MS, Group, Node, Peer, Sentinel
from trivet_wire.record.messages import PUSH, USERS

# A Tick can come this late on a machine that has nothing else to do.
_USUAL_DELAY_MS: Final = 10


class SentinelMachine:
    """One sentinel. Its state, `sentinel`, changes only within step() or run()."""

    def __init__(self, sentinel: Sentinel) -> None:
        self.sentinel = sentinel
        self._saved = invariants.commitments(sentinel)

    def check_invariants(self) -> None:
        """Raise AssertionError if the state breaks a rule of invariants.py."""
        invariants.check(self.sentinel, self._saved)

    def next_tick_ms(self) -> int:
        return self.sentinel.next_tick_ms

    def excuse(self, begin_ms: int, end_ms: int) -> None:
        """Note that the driver has waited for its disk. That time is neither silence of other servers nor TILT."""
        sentinel = self.sentinel
        for link in sentinel.links.values():
            if link.waiting_since_ms is not None:
                link.waiting_since_ms += end_ms - begin_ms
        if sentinel.next_tick_ms < end_ms:
            sentinel.next_tick_ms = min(end_ms, sentinel.next_tick_ms + end_ms - begin_ms)

    def step(self, event: Event, now_ms: int) -> list[Effect]:
        """Take one event at `now_ms` and return the effects, in order."""
        return self.run(lambda: self._handle(event), now_ms)

    def run(self, operation: Callable[[], None], now_ms: int) -> list[Effect]:
        """Run `operation` at `now_ms`, review the groups that it concerns, and return the effects, in order."""
        sentinel = self.sentinel
        self._excuse_delay(now_ms)
        self._check_for_tilt(now_ms)
        sentinel.now_ms = max(now_ms, sentinel.now_ms)
        operation()
        self._review_groups()
        scripts.run_due(sentinel)
        if sentinel.topology_changed:
            links.collect_garbage(sentinel)
        if sentinel.orders:
            orders.withdraw_unwanted(sentinel)
        effects, sentinel.effects = sentinel.effects, []
        if effects and SaveState() in effects:
            self._saved = invariants.commitments(sentinel)
        return effects

    def _handle(self, event: Event) -> None:
        sentinel = self.sentinel
        if isinstance(event, Received):
            self._receive(event)
        elif isinstance(event, LinkOpened):
            links.opened(sentinel, event.link_id, event.local_host, event.peer_host)
        elif isinstance(event, LinkLost):
            links.lost(sentinel, event.link_id)
        elif isinstance(event, PortProbed):
            links.probed(sentinel, event)
        elif isinstance(event, ScriptStarted):
            scripts.started(sentinel, event)
        elif isinstance(event, ScriptEnded):
            scripts.ended(sentinel, event)
        elif isinstance(event, Tick):
            self._tick()

    def _receive(self, event: Received) -> None:
        sentinel = self.sentinel
        match event.reply:
            case [bytes(kind), bytes(name), bytes(request)] if kind == PUSH and event.link_id in sentinel.links_by_id:
                record.receive(sentinel, sentinel.links_by_id[event.link_id], name.decode(errors="replace"), request)
            case [bytes(kind), _, bytes(request)] if kind == USERS and event.link_id in sentinel.links_by_id:
                users.receive(sentinel, sentinel.links_by_id[event.link_id], request)
            case _:
                payload = links.received(sentinel, event.link_id, event.reply)
                if payload is not None:
                    hello.receive(sentinel, payload)

    def _tick(self) -> None:
        sentinel = self.sentinel
        sentinel.next_tick_ms = NEVER_DUE_MS
        if sentinel.tilt_since_ms is not None:
            self._leave_tilt_if_over()
        if sentinel.now_ms >= sentinel.save_at_ms:
            sentinel.save()
        sentinel.wake_at(sentinel.save_at_ms)
        for cluster in list(sentinel.clusters.values()):
            clusters.poll_if_due(sentinel, cluster)
        sentinel.groups_to_review.update(dict.fromkeys(sentinel.groups))

    def _review_groups(self) -> None:
        sentinel = self.sentinel
        while sentinel.groups_to_review:
            group = sentinel.groups.get(sentinel.groups_to_review.popitem()[0])
            if group is not None:
                _review(sentinel, group)

    def _excuse_delay(self, now_ms: int) -> None:
        """With derived limits, the time for which this process has been waiting for a CPU is no silence of others."""
        sentinel = self.sentinel
        delay_ms = now_ms - max(sentinel.next_tick_ms, sentinel.now_ms)
        if delay_ms > _USUAL_DELAY_MS:
            groups = [group for group in sentinel.groups.values() if group.primary.link.derives_limit]
            of_peers = {peer.link.id for group in groups for peer in group.peers.values()}
            for link in sentinel.links.values():
                if (link.derives_limit or link.id in of_peers) and link.waiting_since_ms is not None:
                    link.waiting_since_ms = min(now_ms, link.waiting_since_ms + delay_ms)

    def _check_for_tilt(self, now_ms: int) -> None:
        sentinel = self.sentinel
        if sentinel.next_tick_ms == NEVER_DUE_MS or now_ms <= sentinel.next_tick_ms + sentinel.timing.tilt_trigger_ms:
            return
        if sentinel.tilt_since_ms is None:
            sentinel.tilt_since_ms = now_ms
            sentinel.announce("+tilt", "#tilt mode entered")
        sentinel.tilt_until_ms = now_ms + sentinel.timing.tilt_period_ms
        sentinel.next_tick_ms = now_ms

    def _leave_tilt_if_over(self) -> None:
        sentinel = self.sentinel
        if not sentinel.is_due(sentinel.tilt_until_ms):
            return
        sentinel.tilt_since_ms = None
        sentinel.announce("-tilt", "#tilt mode exited")
        for link in sentinel.links.values():
            if link.waiting_since_ms is not None:
                link.waiting_since_ms = sentinel.now_ms


def _review(sentinel: Sentinel, group: Group) -> None:
    """Do all that is due for one group."""
    was_down = group.primary.down_since_ms is not None
    is_synchronous = record.active(sentinel, group) is not None
    for instance in (*group.nodes(), *group.peers.values()):
        links.maintain(sentinel, group, instance, is_synchronous=is_synchronous)
        if isinstance(instance, Node):
            record.report_if_due(sentinel, group, instance)
            record.expect_late_clients(sentinel, group, instance)
            nodes.ask_info_if_due(sentinel, group, instance)
        elif isinstance(instance, Peer):
            voters.identify(sentinel, group, instance)
        hello.publish_if_due(sentinel, group, instance)
        if not sentinel.in_tilt:
            detection.check_subjectively_down(sentinel, group, instance)
    if sentinel.in_tilt:
        return
    if group.primary.down_since_ms is not None and not was_down:
        nodes.refresh_replicas(sentinel, group)
        detection.forget_answers(sentinel, group)
    record.discover_members(sentinel, group)
    detection.check_objectively_down(sentinel, group)
    expiry.remove_stale(sentinel, group)
    voters.replace_lost(sentinel, group)
    failover.promote_member_early(sentinel, group)
    failover.start_if_due(sentinel, group)
    failover.run(sentinel, group)
    detection.ask_peers(sentinel, group)
