"""The state of each shard, its one probe, its queue of waiting calls, and its outages.

state     since                                    new calls       until
well                                               are sent
suspect   the primary has owed a reply for 0.5 s   wait unsent     any bytes arrive; it is down if the link fails
down      the client has lost the primary          wait unsent     the probe has opened a link
down      the primary refuses, as with LOADING     wait if their   the probe gets another answer
                                                   kind is refused
down      a link with a session has broken         wait unsent     its receipts have come, and then the probe's link

A new primary ends each state but the last. The calls then leave in the order in which they began. No tick visits a
waiting call before its deadline. A long queue leaves in portions, so that other shards are served in between.

A state outlasts its queue, so that calls with a choice keep avoiding the shard. The probe then slows down.

A call can also be refused by a shard that is well, as with TRYAGAIN for the keys of a moving slot. Such calls must not
stop others, so they share one further queue, which they leave together after a pause.
"""

import enum
import itertools
import math
from collections import deque
from collections.abc import Callable, Container, Iterable, Sequence
from typing import Final, Protocol

from attrs import define

from trivet_client.arguments import pack_command
from trivet_client.core.calls import RETRY_CODES, Call, Decision
from trivet_client.core.discovery import Discovery
from trivet_client.core.link import PING, WINDOW, Exchange, Host, Link
from trivet_client.core.nodes import Nodes
from trivet_client.core.router import BACKOFF_MAX_S, Router
from trivet_client.errors import ConnectionRejected, describe
from trivet_client.events import ShardFailed, ShardRecovered
from trivet_client.topology import NOWHERE
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply

# These say that the server is not the primary for the command.
NOT_PRIMARY_CODES: Final = frozenset({"READONLY", "MASTERDOWN", "MOVED"})
_DOWN_CODES: Final = frozenset({"CLUSTERDOWN", "LOADING", "MASTERDOWN", "READONLY"})
# A server refuses this script whenever it refuses writes, but it changes nothing.
_EMPTY_WRITE: Final = "#!lua\nreturn 1"
# This many refused commands cost no more than a probe, so they are sent in its place.
_FEW_COMMANDS: Final = 8
# In a busy event loop, ticks are rare. So a portion grows with the time since the last one, up to a link's WINDOW.
_SMALLEST_PORTION: Final = 100
_RESUMED_PER_S: Final = 10_000
_SHORTEST_IDLE_PAUSE_S: Final = 1.0
_LONGEST_IDLE_PAUSE_S: Final = 15.0
# A replica can refuse reads too, as with CLUSTERDOWN. So the waiting reads try it only this often.
_READERS_PAUSE_S: Final = 1.0
_LAST_REPLIES_S: Final = 1.0
_LASTING_S: Final = 1.0
# A silent shard has failed up to this long before the client suspects it.
_UNNOTICED_S: Final = 1.0
_REMEMBERED_OUTAGES: Final = 64


class State(enum.Enum):
    WELL = enum.auto()
    SUSPECT = enum.auto()
    DOWN = enum.auto()


class Waiter(Protocol):
    """What a queue needs from a batch. The machine, which parks the batch, keeps its deadline."""

    started_at: float
    calls: Sequence[Call]

    def resume(self) -> None: ...


class ShardState:
    """`primary` is NOWHERE for the calls whose primary the client does not know."""

    def __init__(self, primary: Address, slot: int | None, now: float) -> None:
        self.primary = primary
        # One of its slots, or None if the node is no primary.
        self.slot = slot
        self.state = State.WELL
        self.since = now
        self.cause = ""
        self.queue: dict[Waiter, None] = {}
        # Those of the queue that a replica could serve, and when to look for such a replica again.
        self.readers: dict[Waiter, None] = {}
        self.replicas_at = now
        # Calls that have waited are still leaving, and new ones must not overtake them.
        self.has_backlog = False
        # The code with which the primary refuses commands, and their kinds. Without kinds, all calls wait.
        self.refusal: str | None = None
        self.refused: set[str] = set()
        # A call that has failed. The probe asks whether the primary would accept it now.
        self.sample: Call | None = None
        # The link whose next bytes can end the state, and the probe's request on it, if it has one.
        self.link: Link | None = None
        self.probe: Exchange | None = None
        self.probe_at = now
        self.attempts = 0
        # Until then, calls with `fail_fast` do not wait, and the probe hurries even with an empty queue.
        self.fails_fast_until = -math.inf

    def is_awaited(self, now: float) -> bool:
        return bool(self.queue) or now < self.fails_fast_until

    def idle_pause_s(self, now: float) -> float:
        """Return the pause between probes, and between searches, while no call waits."""
        return min(max(_SHORTEST_IDLE_PAUSE_S, (now - self.since) / 20), _LONGEST_IDLE_PAUSE_S)

    def set_down(self, refusal: str | None) -> None:
        self.stop_probe()
        self.state, self.refusal, self.refused = State.DOWN, refusal, set()

    def probe_on(self, link: Link) -> None:
        self.stop_probe()
        self.link = link
        link.tick_at_news(True)

    def stop_probe(self) -> None:
        if self.link is not None:
            self.link.tick_at_news(False)
            if self.probe is not None:
                self.link.withdraw(self.probe)
        self.link = self.probe = None


class Shards:
    """`troubled` has only the shards with a fault, so that an ordinary call need not look for its own."""

    def __init__(self, host: Host, router: Router, nodes: Nodes, discovery: Discovery) -> None:
        self._host = host
        self._router = router
        self._nodes = nodes
        self._discovery = discovery
        self._resumed_at = 0.0
        self.outages = Outages(host, self.primary_at)
        router.is_working = self.is_working
        self.clear()

    def clear(self) -> None:
        self.troubled: dict[Address, ShardState] = {}
        # A pipeline can wait for several shards. The first of them that recovers resumes it.
        self.awaited: dict[Waiter, list[ShardState]] = {}
        self._pausing = ShardState(NOWHERE, None, 0.0)
        self._backlog: list[Waiter] = []
        self._is_resuming = False
        # For each job or link that waits for the outcomes of sent calls, a slot of its shard.
        self._unsettled: dict[object, int] = {}
        self._last_replies_until: dict[Link, float] = {}

    def primary_of(self, call: Call) -> Address:
        """Return the primary of the call's shard, also if it has failed."""
        slot = call.slot if self._router.clustered else 0
        return NOWHERE if slot is None else self.primary_at(slot)

    def primary_at(self, slot: int) -> Address:
        shard = self._router.fetched.owners[slot]
        return self._router.moves.get(slot, NOWHERE if shard is None else shard.primary)

    def state_of(self, primary: Address) -> ShardState:
        if primary not in self.troubled:
            slots = itertools.chain((first for first, _ in self._router.fetched.ranges), self._router.moves)
            slot = next((slot for slot in slots if self.primary_at(slot) == primary), None)
            self.troubled[primary] = ShardState(primary, slot, self._host.now())
            self._host.tick_by(self._host.now())
        return self.troubled[primary]

    def is_working(self, primary: Address) -> bool:
        """Return whether the client knows of no fault."""
        is_well = primary not in self.troubled or self.troubled[primary].state is State.WELL
        return is_well and primary != NOWHERE and primary not in self._router.fetched.failed

    def obstacle(self, call: Call) -> ShardState | None:
        """Return the shard for which the call must wait, or None."""
        shard = self.troubled.get(self.primary_of(call))
        if shard is None or call.node is not None:
            return None
        if shard.primary == NOWHERE and self._router.target(call) is not None:
            return None
        if shard.has_backlog and not self._is_resuming:
            return shard
        if shard.state is State.WELL:
            return None
        if shard.state is State.SUSPECT and call.block_s and call.info.reads_only:
            # It has a link of its own, which works if the node only holds back writes.
            return None
        return shard if not shard.refused or _kind(call) in shard.refused else None

    # What batches report.

    def note_unreachable(self, call: Call, address: Address | None) -> None:
        """The call's link to `address` has failed, or the topology has no address for it."""
        primary = self.primary_of(call)
        if call.slot is None and call.node is None and address in self._router.fetched.primaries:
            primary = address
        if address is None:
            is_down = primary == NOWHERE or primary in self._router.fetched.failed
        else:
            # A node at its `maxclients` refuses further links, but serves the shared one.
            is_down = address == primary and not self._nodes.at(address).is_connected
        if is_down:
            self._set_down(primary, call, None)

    def note_refusal(self, call: Call, address: Address, error: ErrorReply) -> None:
        # A replica refuses a script or a transaction that writes, but runs others of the same name.
        is_particular = "slot not served" in str(error) or (error.code == "READONLY" and call.may_run_long)
        if error.code in _DOWN_CODES and not is_particular and call.node is None and address == self.primary_of(call):
            self._set_down(address, call, error.code).refused.add(_kind(call))

    def _set_down(self, primary: Address, call: Call, refusal: str | None) -> ShardState:
        shard, now = self.state_of(primary), self._host.now()
        if shard.state is not State.DOWN or shard.refusal != refusal:
            shard.set_down(refusal)
            shard.attempts, shard.probe_at = call.attempts, now + self._router.backoff_s(call.attempts)
            if now >= shard.fails_fast_until:
                shard.sample = call
        self._note_fault(shard, call.last_cause, now)
        return shard

    def _note_fault(self, shard: ShardState, cause: str, now: float) -> None:
        shard.cause = cause
        if shard.slot is not None:
            self.outages.note_fault(shard.slot, cause, now)

    def note_unsettled(self, job: object, slot: int) -> None:
        """Keep a shard down until note_settled(). Later calls would otherwise overtake those that are sent again."""
        shard = self.state_of(self.primary_at(self._unsettled.setdefault(job, slot)))
        shard.set_down(None)
        self._note_fault(shard, shard.cause or "no primary has told the outcome of earlier calls", self._host.now())

    def note_settled(self, job: object) -> None:
        self._unsettled.pop(job, None)
        self._host.tick_by(self._host.now())

    def await_last_replies(self, former_primary: Address, slot: int) -> None:
        """Hold a shard's new calls for a moment, until its former primary has redirected earlier ones or has failed."""
        link = self._nodes.at(former_primary).plain_link
        if link is not None and link.expects_replies and link.session is not None:
            self._last_replies_until[link] = self._host.now() + _LAST_REPLIES_S
            self.note_unsettled(link, slot)

    def _may_probe(self, shard: ShardState) -> bool:
        return not shard.has_backlog and shard.primary not in map(self.primary_at, self._unsettled.values())

    # The queues.

    def join(self, waiter: Waiter, calls: Sequence[Call], reads: Iterable[Call] = (), limit: float = math.inf) -> bool:
        """Let a batch wait until some of its calls can be sent. Return False if a queue has `limit` waiters.

        `reads` are those of the calls that a replica may run.
        """
        shards = list(dict.fromkeys(filter(None, map(self.obstacle, calls))))
        primaries = [shard.primary for shard in shards]
        if not shards or (len(calls) > 1 and any(self.primary_of(call) not in primaries for call in calls)):
            shards.append(self._pausing)
            if not self._pausing.queue:
                pause_s = self._router.backoff_s(max(call.attempts for call in calls))
                self._pausing.probe_at = self._host.now() + pause_s
        # Calls that only pause belong to any shard, and their shards may be well.
        if any(len(shard.queue) >= limit for shard in shards if shard is not self._pausing):
            return False
        self.awaited[waiter] = shards
        for shard in shards:
            if not shard.queue:
                if shard.probe_at > (now := self._host.now()) + BACKOFF_MAX_S:
                    shard.probe_at = now
                self._host.tick_by(shard.probe_at)
            shard.queue[waiter] = None
        for shard in filter(None, map(self.obstacle, reads)):
            shard.readers[waiter] = None
        return True

    def leave(self, waiter: Waiter) -> None:
        for shard in self.awaited.pop(waiter, ()):
            del shard.queue[waiter]
            shard.readers.pop(waiter, None)

    def topology_changed(self, has_new_primaries: bool) -> None:
        now = self._host.now()
        for shard in list(self.troubled.values()):
            shard.probe_at = now
            self._host.tick_by(now)
            if has_new_primaries and shard.primary not in self._router.fetched.primaries:
                self._forget(shard)
        if has_new_primaries:
            for job, slot in self._unsettled.items():
                self.note_unsettled(job, slot)
            self._release(self.awaited)
        else:
            self._resume(self._pausing.queue)

    def _release(self, waiters: Iterable[Waiter]) -> None:
        self._backlog = sorted(dict.fromkeys([*self._backlog, *waiters]), key=lambda waiter: waiter.started_at)
        later = (call for waiter in self._backlog[_SMALLEST_PORTION:] for call in waiter.calls)
        for primary in dict.fromkeys(self.primary_of(call) for call in later if call.decision is not Decision.RETURN):
            shard = self.state_of(primary)
            shard.has_backlog, shard.cause = True, shard.cause or "earlier calls were still waiting"
        self._resume_portion(_SMALLEST_PORTION)

    def _resume_portion(self, size: int) -> None:
        portion, self._backlog = self._backlog[:size], self._backlog[size:]
        self._resume(portion)
        self._resumed_at = self._host.now()
        for shard in list(self.troubled.values()):
            if shard.has_backlog and not self._backlog:
                # The newcomers leave at once. In portions, busy callers could refill the queue for ever.
                shard.has_backlog = False
                self._resume([waiter for waiter in shard.queue if not all(map(self.obstacle, waiter.calls))])

    def _resume(self, waiters: Iterable[Waiter]) -> None:
        self._is_resuming = True
        for waiter in sorted(waiters, key=lambda waiter: waiter.started_at):
            if waiter in self.awaited:
                waiter.resume()
        self._is_resuming = False

    def _forget(self, shard: ShardState) -> None:
        shard.stop_probe()
        shard.fails_fast_until = -math.inf
        del self.troubled[shard.primary]

    # Time.

    def tick(self, now: float) -> float:
        """Return the time of the next tick. The links have read, so a stall of this process is no silence."""
        for link in self._nodes.silent_links(now):
            shard = self.state_of(link.address)
            shard.refused.clear()
            if shard.state is State.WELL:
                shard.state, shard.cause = State.SUSPECT, f"{link.address}: no reply in time"
                shard.probe_on(link)
        for link, until in list(self._last_replies_until.items()):
            if now >= until or not link.expects_replies:
                del self._last_replies_until[link]
                self.note_settled(link)
        if self._backlog:
            self._resume_portion(min(max(_SMALLEST_PORTION, int((now - self._resumed_at) * _RESUMED_PER_S)), WINDOW))
        for shard in list(self.troubled.values()):
            if self._may_probe(shard) and self._is_over(shard, now):
                self._forget(shard)
                self._release(shard.queue)
            else:
                self._look_elsewhere(shard, now)
        if now >= self._pausing.probe_at:
            self._resume(self._pausing.queue)
        times = [now if self._backlog else math.inf, self.outages.tick(now, self.troubled)]
        times += [shard.probe_at for shard in self.troubled.values() if shard.link is None and self._may_probe(shard)]
        times.append(self._pausing.probe_at if self._pausing.queue else math.inf)
        return min(times)

    def _look_elsewhere(self, shard: ShardState, now: float) -> None:
        """Look for a new primary, and for a replica that serves the waiting reads."""
        is_urgent = shard.is_awaited(now) or shard.state is State.SUSPECT or not self._may_probe(shard)
        if is_urgent and shard.state is not State.WELL:
            self._note_fault(shard, shard.cause, now)
        if is_urgent:
            self._discovery.hurry(max(now - shard.since, 0.0 if shard.link is None else shard.link.late_s(now)))
        else:
            self._discovery.request(shard.idle_pause_s(now))
        owner = None if shard.slot is None else self._router.fetched.owners[shard.slot]
        if owner is not None and shard.readers and now >= shard.replicas_at:
            shard.replicas_at = now + BACKOFF_MAX_S
            replicas = list(map(self._nodes.at, owner.replicas))
            for replica in replicas:
                replica.shared_link(replica_reads=True)
            if any(replica.serves_reads(now) for replica in replicas):
                shard.replicas_at = now + _READERS_PAUSE_S
                self._resume(shard.readers)

    def _is_over(self, shard: ShardState, now: float) -> bool:
        """Take the next step of the probe. Return whether calls may try the shard again."""
        link, probe = shard.link, shard.probe
        if link is not None and shard.state is State.SUSPECT and not link.is_closed:
            if not link.is_silent(now):
                self.outages.note_late_reply(shard.primary)
            return not link.is_silent(now)
        if shard.slot is None and not shard.is_awaited(now):
            return True
        if link is None:
            return now >= shard.probe_at and not self._start_probe(shard, now)
        if probe is not None and len(probe.replies) == probe.count:
            return self._read_probe(shard, link, probe, now)
        if link.failure is None or isinstance(link.failure, ConnectionRejected):
            # After a rejection, each call gets that error from an attempt of its own.
            return link.is_closed or (link.is_ready and probe is None)
        shard.set_down(None)
        self._pause(shard, f"{link.address}: {describe(link.failure)}", now)
        return False

    def _start_probe(self, shard: ShardState, now: float) -> bool:
        """Return False if the waiting calls are sent in its place."""
        sample, fails_fast = shard.sample, now < shard.fails_fast_until
        sizes = (len(waiter.calls) for waiter in itertools.islice(shard.queue, _FEW_COMMANDS + 1))
        if shard.refusal and not fails_fast and 0 < sum(sizes) <= _FEW_COMMANDS:
            return False
        address = self._router.target(sample) if sample and shard.primary == NOWHERE else shard.primary
        if address is None or address in self._router.fetched.failed:
            self._pause(shard, shard.cause, now)
            return True
        shard.probe_on(link := self._nodes.at(address).shared_link())
        if sample is not None and (shard.refusal or fails_fast):
            shard.probe = _harmless_twin(sample)
            link.submit(shard.probe)
        return shard.probe is not None or not link.is_ready

    def _read_probe(self, shard: ShardState, link: Link, probe: Exchange, now: float) -> bool:
        error = next((each for each in probe.replies if type(each) is ErrorReply and each.code in RETRY_CODES), None)
        if error is None:
            return True
        if error.code in NOT_PRIMARY_CODES and shard.is_awaited(now):
            self._nodes.retire(link)
        self._pause(shard, f"{link.address} answered {str(error)!r}", now)
        if error.code != shard.refusal or not shard.refused:
            # Some of the calls may run now, as reads do on a node that has loaded its data and is a replica.
            shard.state = State.WELL
            self._release(shard.queue)
        return False

    def _pause(self, shard: ShardState, cause: str, now: float) -> None:
        shard.stop_probe()
        shard.attempts += 1
        self._note_fault(shard, cause, now)
        if shard.is_awaited(now):
            shard.probe_at = now + self._router.backoff_s(shard.attempts)
        else:
            shard.probe_at = now + shard.idle_pause_s(now)


def _kind(call: Call) -> str:
    """A server that refuses one write to a key refuses all. Other commands differ: it runs INFO while it loads."""
    return call.name if call.info.reads_only or call.may_run_long or not call.keys else "write"


def _harmless_twin(call: Call) -> Exchange:
    """Return requests that change nothing, and that a server refuses if it would refuse the call."""
    keys = (call.keys or ())[:1]
    requests = [pack_command(("EXISTS", *keys)) if keys else PING]
    if keys and not call.info.reads_only:
        requests.append(pack_command(("EVAL", _EMPTY_WRITE, 1, *keys)))
    return Exchange(b"".join(requests), len(requests), None)


@define(eq=False)
class _Outage:
    """`slot` leads to the shard's primary also after a failover."""

    # None if the client has not known it.
    primary: Address | None
    slot: int
    began_at: float
    # The last time at which the shard was not well, and the last at which the client has met its fault.
    seen_at: float
    faulted_at: float
    watched_s: float = 0.0
    is_reported: bool = False


class Outages:
    """The recent outages of shards, and the two events that tell of each: `ShardFailed` and `ShardRecovered`.

    In one outage, a shard can change its state many times: it refuses connections, accepts the probe, answers LOADING,
    and gets a new primary. So an outage ends only when the shard has been well for a second. A fault of less than a
    second, such as one broken connection, causes no event.
    """

    def __init__(self, host: Host, primary_at: Callable[[int], Address]) -> None:
        self._primary_at = primary_at
        self._host = host
        self._current: list[_Outage] = []
        self._past: deque[_Outage] = deque(maxlen=_REMEMBERED_OUTAGES)

    def note_fault(self, slot: int, cause: str, now: float) -> None:
        primary = self._primary_at(slot)
        if (outage := self._current_at(primary)) is None:
            self._current.append(outage := _Outage(None if primary == NOWHERE else primary, slot, now, now, now))
        # Between two calls of a blocking client, the shard may long have been well. So one pause is never enough.
        outage.watched_s += min(now - outage.faulted_at, _LASTING_S / 2)
        outage.seen_at = outage.faulted_at = now
        if outage.watched_s >= _LASTING_S and not outage.is_reported:
            outage.is_reported = True
            self._host.report(ShardFailed(outage.primary, cause))

    def note_late_reply(self, primary: Address) -> None:
        """The shard was only slow. The silences of a distant server must not add up to an outage."""
        outage = self._current_at(primary)
        if outage is not None and not outage.is_reported:
            self._current.remove(outage)

    def lost_s(self, slot: int, since: float) -> float:
        """Return for how long the slot's shard may have been unavailable after `since`."""
        primary = self._primary_at(slot)
        total_s = 0.0
        for outage in (*self._past, *self._current):
            if outage.seen_at > since and self._primary_at(outage.slot) == primary:
                total_s += outage.seen_at - max(since, outage.began_at - _UNNOTICED_S)
                since = outage.seen_at
        return total_s

    def tick(self, now: float, troubled: Container[Address]) -> float:
        """Return the time of the next tick."""
        due_at = math.inf
        for outage in list(self._current):
            primary = self._primary_at(outage.slot)
            if primary in troubled:
                outage.seen_at = now
            elif now < outage.seen_at + _LASTING_S:
                due_at = min(due_at, outage.seen_at + _LASTING_S)
            else:
                self._current.remove(outage)
                self._past.append(outage)
                if outage.is_reported:
                    self._host.report(ShardRecovered(primary, outage.primary, outage.seen_at - outage.began_at))
        return due_at

    def _current_at(self, primary: Address) -> _Outage | None:
        return next((each for each in self._current if self._primary_at(each.slot) == primary), None)
