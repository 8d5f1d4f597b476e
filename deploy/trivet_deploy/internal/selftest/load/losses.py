"""Which acknowledged writes may be lost without the promise of `replication-mode sync`.

Each lost write to the plain log needs an excuse (excuses.py). Only these events grant one:

    event                                       the writes that it excuses                            reason
    a replica is promoted after a fault of      those that it lacks and that a running replica has    LAG
    the primary, which has not paused for it    missed, unless a settled node has them
                                                those of a replica that the leader does not know      UNKNOWN_REPLICA
                                                the later ones of that primary, until it settles      REPLACED
                                                those while it reached no sentinel, no cluster        REPLACED
    an operator forces a promotion              all of these                                          FORCED
    a promoted node is replaced after a fault,  its own                                               UNHEARD
    and the others have never heard of it
    such a node has missed a slot move          its own and the target's, while both claim the slot   UNHEARD
    a replaced primary restarts, no cluster     its own, until it settles                             RETURNED
    a node restarts without writes that its     those that no other node has                          UNSAVED
    disk did not need to have yet               those that only nodes with a fault have               OLDER_PRIMARY
    a node of a shard without files is          those that only stopped nodes have had                UNSAVED
    promoted, and is empty since its start
    a node loses its files or leaves its shard  those that no other node has                          LOST_DISK
    a primary restarts empty, no cluster        its own of ten seconds, until its shard has settled   EMPTY_PRIMARY
    one of the first two events, or such a      those to that slot until the move has ended           KEY_MOVE
    restart of a primary, in a move by keys

Nothing else excuses what a promoted node lacks because it was down, is empty or has the data of another shard, and
nothing excuses what a handover loses, or the writes of a replaced node that takes its role back by itself. A paused
replica is down once the sentinels must have noticed that.
conditions.py says what a fault is, and when a node is settled. seeds/idle_shard.py checks the converse.

An excuse is granted at its event, and not when check() finds the loss. By then all nodes have the same data, and
nothing shows whether a better replica was passed over. Each write appends a value of its own, so the code works with
sets of values: if the primary had {1, 2, 3} and its successor has {1, 2}, the promotion can excuse at most {3}.
"""

import itertools
import math
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

import attrs

from trivet_deploy.histories.operations import Operation
from trivet_deploy.internal.selftest.excuses import Excuse, Reason
from trivet_deploy.internal.selftest.load.conditions import SETTLED_MS, Conditions
from trivet_deploy.internal.selftest.load.copies import log_in
from trivet_deploy.internal.selftest.load.history import describe, entries
from trivet_deploy.internal.selftest.moves import Move, Moves
from trivet_deploy.internal.selftest.rules import served
from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_node.replication.role import Cause
from trivet_node.server.failover.roles import PROMOTED
from trivet_node.server.state import Server
from trivet_wire.units import MS_PER_S

_SAMPLE_MS: Final = 50
_REPLICATION_LAG_MS: Final = 500
# An election, or an operator's command, can take effect this long after its cause.
_AFTERMATH_MS: Final = 8000
# What `appendfsync everysec` may lose on a disk that works.
_UNSYNCED_MS: Final = 2000
# After this time, an empty primary no longer gives up its own writes for those of a replica.
_EMPTY_SERVICE_MS: Final = 10_000
# A manual failover ends within this time.
_HANDOVER_MS: Final = 5000
_CAUGHT_UP: Final = "manual failover: the replica has all writes"
_LOSSES: Final = frozenset(Reason) - {Reason.OPEN_IMPORT, Reason.SHARED_EPOCH}


@attrs.define
class _Life:
    """The last process of a node that has loaded its data. `seen_ms` is when it was last seen running."""

    server: Server
    boot_id: str
    seen_ms: float
    # False after the loss of the files, and while the node has the data of a shard that it has left.
    has_files: bool = True
    has_had_bad_disk: bool = False


@attrs.define
class _Replacement:
    """Since `time_ms`, another node has the shard's data. At that time, this one had the process `host`."""

    reason: Reason | None
    time_ms: float
    host: object
    excuse: Excuse | None = None


class Losses:
    def __init__(self, system: System, conditions: Conditions) -> None:
        self._system = system
        self._world = system.world
        self._excuses = system.excuses
        self._conditions = conditions
        self._moves = Moves(system)
        # For each slot: the writes in the order of their starts, and their keys.
        self._writes: dict[int, list[Operation]] = {}
        self._keys: dict[str, int] = {}
        self._lives: dict[SimulatedNode, _Life] = {}
        self._ended_ms: dict[Server, float] = {}
        self._watched: set[SimulatedNode] = set()
        self._replaced: dict[SimulatedNode, _Replacement] = {}
        # The values that were sent to a node outside a cluster while it was cut off from all sentinels.
        self._unwitnessed: set[str] = set()
        # When each node was promoted, until the others have heard of it.
        self._unheard_ms: dict[SimulatedNode, float] = {}
        # The values that a primary has lost in a restart, until it serves again.
        self._forgotten: dict[SimulatedNode, set[str]] = {}
        self._caught_up_ms: dict[SimulatedNode, float] = {}
        self._empty_ms: dict[SimulatedNode, float] = {}
        self._interrupted: dict[Move, Excuse] = {}
        self._world.step_watchers.append(self._note_promotion)
        self._sample()

    def add(self, write: Operation) -> None:
        """Let check() demand a write to a plain log, if it gets acknowledged."""
        self._writes.setdefault(write.slot, []).append(write)
        self._keys[write.key] = write.slot

    def note_receiver(self, write: Operation, node: SimulatedNode) -> None:
        """A write is sent to this node now."""
        sentinels = () if self._system.shape.shards else self._system.sentinels
        if sentinels and not any(self._world.is_open(node, each) for each in sentinels):
            self._unwitnessed.add(str(write.argument))
        else:
            self._unwitnessed.discard(str(write.argument))
        replaced = self._replaced.get(node)
        if replaced is None or write.argument is None or write.key not in self._keys:
            return
        reason, time_ms = self._reason_of_writes(node, replaced), _start_ms(write)
        if reason is None:
            replaced.excuse = None
            return
        if replaced.excuse is None or replaced.excuse.reason is not reason:
            replaced.excuse = self._excuses.grant(Excuse(reason, frozenset([node.name]), 0, time_ms, time_ms))
        excuse = replaced.excuse
        excuse.slots |= 1 << write.slot
        excuse.start_ms, excuse.end_ms = min(excuse.start_ms, time_ms), max(excuse.end_ms, time_ms)

    def _reason_of_writes(self, node: SimulatedNode, replaced: _Replacement) -> Reason | None:
        """Return why a node may still accept writes that will be lost; None if it must not."""
        now_ms, is_settled = self._world.now_ms, self._conditions.is_settled
        if replaced.reason is Reason.EMPTY_PRIMARY:
            # It learns of its loss only from a replica.
            is_young = now_ms - self._empty_ms[node] < _EMPTY_SERVICE_MS
            return replaced.reason if is_young and not all(map(is_settled, self._system.shard_of(node))) else None
        if is_settled(node) and now_ms > replaced.time_ms + SETTLED_MS:
            return None
        if replaced.host is node.host:
            return replaced.reason
        # In a cluster, a restarted primary must let the others confirm its claim.
        return None if self._system.shape.shards else Reason.RETURNED

    def note_lost_files(self, node: SimulatedNode) -> None:
        """A node no longer has the data of its shard: its files are gone, or it has left for another shard."""
        lost = self._values(node)
        self._lives[node].has_files = False
        self._grant(Reason.LOST_DISK, node, lost - self._values(*self._system.nodes))

    def may_give_up(self, replica: SimulatedNode) -> bool:
        """Excuse the loss of a replica's data, if its primary has started empty and has served alone for long."""
        starts_ms = [self._empty_ms.get(each, math.inf) for each in self._system.shard_of(replica) if each.is_primary]
        if self._world.now_ms - min(starts_ms, default=math.inf) < _EMPTY_SERVICE_MS:
            return False
        self._grant(Reason.FORCED, replica, self._values(replica))
        return True

    def check(self, nodes: list[SimulatedNode]) -> None:
        """Raises BrokenRule."""
        # A restarted primary may have begun to serve since the last sample.
        self._excuse_older_primaries()
        for node in [each for each in self._unheard_ms if each not in nodes]:
            self._excuse_unheard(node)
        for slot, writes in self._writes.items():
            kept = self._values(*(node for node in nodes if node.claims(slot)))
            for write in writes:
                if write.succeeded and write.argument not in kept:
                    if (excuse := self._excuse_of(write)) is None:
                        raise BrokenRule(f"needless loss: nothing excuses {describe(write)}")
                    self._excuses.count(write.argument, excuse)

    def _excuse_of(self, write: Operation) -> Excuse | None:
        return self._excuses.find(write.worker, 1 << write.slot, _start_ms(write), _LOSSES)

    def _values(self, *nodes: SimulatedNode) -> set[str]:
        """Return the values that some nodes have. Those that are down count with what they had last."""
        return self._values_in([life.server for node in nodes if (life := self._lives.get(node)) and life.has_files])

    def _values_in(self, servers: list[Server]) -> set[str]:
        return {value for server in servers for key in self._keys for value in entries(log_in(server, key))}

    def _select(self, condition: Callable[[Operation], object]) -> set[str]:
        return {str(each.argument) for writes in self._writes.values() for each in writes if condition(each)}

    def _grant(self, reason: Reason, node: SimulatedNode, values: set[str]) -> None:
        """Excuse the loss of some values in a node's shard: one excuse for each unbroken run of them."""
        shard = {each.name for each in self._system.shard_of(node)}
        for slot, writes in self._writes.items() if values else ():
            for is_meant, group in itertools.groupby(writes, lambda write: write.argument in values):
                if is_meant:
                    run = list(group)
                    nodes = frozenset(shard | {write.worker for write in run})
                    self._excuses.grant(Excuse(reason, nodes, 1 << slot, _start_ms(run[0]), _start_ms(run[-1])))

    def _sample(self) -> None:
        """Look for the changes that no step of a protocol announces."""
        self._world.after(_SAMPLE_MS, self._sample)
        self._watch_processes()
        self._follow_promotions()
        self._excuse_older_primaries()
        self._end_replacements()
        for node, sent_ms in self._system.forced_ms.items():
            # A stalled node reads an operator's command only when it runs again.
            if self._world.now_ms - sent_ms < 2 * _SAMPLE_MS and self._conditions.is_stalled(node):
                self._system.forced_ms[node] = self._world.now_ms
        if not self._system.shape.has_files:
            self._excuse_empty_caches()
        for move, excuse in self._interrupted.items():
            # The operator repeats an interrupted move, possibly with the successors of its nodes.
            excuse.nodes, excuse.end_ms = move.nodes, max(excuse.end_ms, move.end_ms + SETTLED_MS)

    def _watch_processes(self) -> None:
        for node in self._system.nodes:
            if node not in self._watched:
                self._watched.add(node)
                node.watchers.append(partial(self._note_life, node))
                self._note_life(node)
            if not node.is_up and node in self._lives:
                self._ended_ms[self._lives[node].server] = self._lives[node].seen_ms

    def _follow_promotions(self) -> None:
        """Once the others have heard of a promotion, a later demotion needs an excuse of its own."""
        for node in list(self._unheard_ms):
            self._excuse_missed_moves(node)
            if self._is_heard(node):
                del self._unheard_ms[node]
            elif node.is_ready and not node.is_primary and not node.server.role.is_recovering():
                self._excuse_unheard(node)

    def _excuse_older_primaries(self) -> None:
        """Judge a restarted primary when it serves again, because until then it can still copy from a replica.

        If it has loaded {1}, a settled replica has {1, 2} and a paused one {1, 2, 3}, only 3 may be lost.
        """
        for node in [each for each in self._forgotten if served(each) or _has_handed_over(each)]:
            lost = self._forgotten.pop(node) - self._values(node)
            self._grant(Reason.OLDER_PRIMARY, node, lost - self._values(*self._settled_nodes()))

    def _end_replacements(self) -> None:
        """If the whole shard follows a replaced primary again, its further writes have no excuse."""
        for node in [each for each in self._replaced if each.is_primary and self._conditions.has_copy(each)]:
            if all(each is node or _follows(each, node) for each in self._system.shard_of(node)):
                del self._replaced[node]

    def _excuse_empty_caches(self) -> None:
        """A cache that has restarted empty does not keep a replica waiting that returns too late."""
        for node, start_ms in list(self._empty_ms.items()):
            if self._world.now_ms - start_ms > _EMPTY_SERVICE_MS and not self._conditions.has_copy(node):
                away = self._values(*self._system.nodes) - self._values(node, *self._settled_nodes())
                self._grant(Reason.OLDER_PRIMARY, node, away)
                self._replaced.pop(node, None)
                del self._empty_ms[node]

    def _settled_nodes(self) -> list[SimulatedNode]:
        return [node for node in self._system.nodes if self._conditions.is_settled(node)]

    def _has_failed_primary(self, promoted: SimulatedNode) -> bool:
        """Return whether a primary that a node replaces has had a fault just now."""
        others = [each for each in self._system.shard_of(promoted) if each is not promoted and each in self._lives]
        primaries = [
            each for each in others if self._lives[each].server.role.is_primary or self._conditions.has_led(each)
        ]
        return self._conditions.has_had_fault(primaries, self._world.now_ms - _AFTERMATH_MS)

    def _was_forced(self, node: SimulatedNode, time_ms: float) -> bool:
        return self._system.forced_ms.get(node, -math.inf) > time_ms - _AFTERMATH_MS

    # Promotions.

    def _note_promotion(self, node: Machine, step: str) -> None:
        if not isinstance(node, SimulatedNode) or node not in self._system.nodes:
            return
        now_ms = self._world.now_ms
        if step == _CAUGHT_UP:
            self._caught_up_ms[node] = now_ms
        if step != PROMOTED:
            return
        if node.server.role.cause is Cause.RECOVERY:
            if any(each is not node and self._conditions.is_leader(each) for each in self._system.shard_of(node)):
                # It was a replica when another node was promoted, so it has made itself the second primary.
                self._replaced[node] = _Replacement(None, now_ms, node.host)
            return
        self._note_life(node)
        self._replaced.pop(node, None)
        self._unheard_ms[node] = now_ms
        reason = self._reason_of_promotion(node)
        self._excuse_promotion(node, reason)
        for other in self._system.shard_of(node):
            # A handover from a2 to a3 does not end the excuse of a1, which is still cut off and knows of neither.
            if other is not node and (reason is not None or other not in self._replaced):
                self._replaced[other] = _Replacement(reason, now_ms, other.host)

    def _excuse_promotion(self, node: SimulatedNode, reason: Reason | None) -> None:
        """Excuse what a promoted node lacks. An inherited import loses no write, so even a handover may cause one."""
        now_ms = self._world.now_ms
        known_ms = max(self._conditions.in_step_ms(node), self._conditions.reached_ms(node) - _AFTERMATH_MS)
        for move in self._key_moves(node, known_ms) if self._system.was_async else ():
            self._excuses.grant(Excuse(Reason.OPEN_IMPORT, move.nodes, 1 << move.slot, now_ms, math.inf))
        if reason is Reason.FORCED:
            self._grant(reason, node, self._lacking(node))
        elif reason is Reason.REPLACED:
            self._excuse_lag(node)
        if reason is not None:
            self._interrupt_moves(node, known_ms)
            self._excuse_lost_memory(node)

    def _excuse_lost_memory(self, node: SimulatedNode) -> None:
        """Without files, a stopped primary has lost its data. Its successor may have lost them in a restart, too."""
        if self._system.shape.has_files or self._conditions.has_followed(node) or self._values(node):
            return
        running = [each for each in self._system.nodes if each.is_ready]
        self._grant(Reason.UNSAVED, node, self._values(*self._system.shard_of(node)) - self._values(*running))

    def _reason_of_promotion(self, node: SimulatedNode) -> Reason | None:
        """Return None if the promotion must lose nothing: the primary has paused for it, or has had no fault."""
        now_ms = self._world.now_ms
        if self._was_forced(node, now_ms):
            return Reason.FORCED
        has_caught_up = self._caught_up_ms.pop(node, -math.inf) > now_ms - _HANDOVER_MS
        is_planned = has_caught_up or node.server.role.cause is Cause.FAILOVER
        return Reason.REPLACED if not is_planned and self._has_failed_primary(node) else None

    def _lacking(self, node: SimulatedNode) -> set[str]:
        """Return the values that were written to a node's shard, or have moved there, and that this node lacks."""
        shard = self._system.shard_of(node)
        names, slots = {each.name for each in shard}, 0
        for server in (self._lives[each].server for each in shard if each in self._lives):
            slots |= -1 if server.cluster is None else server.cluster.state.myself.slots
        written = self._select(lambda write: write.worker in names and slots >> write.slot & 1)
        return (written | self._values(*shard)) - self._values(node)

    def _acknowledged_before(self, time_ms: float) -> set[str]:
        """Return the values that a working link has certainly replicated by a time."""
        return self._select(lambda write: write.acknowledged_s * MS_PER_S < time_ms - _REPLICATION_LAG_MS)

    def _lag_of(self, node: SimulatedNode) -> set[str]:
        """Return the values that a replica lacks, and that lag can explain.

        Lag does not explain a value from before the replica was last in step, or one that sentinels have seen it miss.
        Nor does it explain what was written while all replicas were down: then the shard must wait for its primary.
        """
        in_step_ms = self._conditions.in_step_ms(node)
        if self._system.shape.has_files:
            in_step_ms = max(in_step_ms, self._conditions.witnessed_ms(node))
        # An old value of another shard is new to this one when its slot arrives.
        overdue = self._acknowledged_before(in_step_ms) - self._imported_after(node, in_step_ms)
        lacking = self._lacking(node) - overdue
        # A cache does not wait for its primary.
        return lacking & self._missed_by_followers(node) if self._system.shape.has_files else lacking

    def _excuse_lag(self, node: SimulatedNode) -> None:
        """Excuse the lag of a promoted replica, unless a better one was at hand.

        If a2 is promoted with {1} while the settled a3 has {1, 2}, the choice has lost 2, and not the lag.
        """
        lacking = self._lag_of(node)
        # An operator who gives a replica a better priority accepts that it may have less data.
        priority = node.server.config.replica_priority
        rivals = self._settled_nodes()
        settled = [each for each in rivals if each.is_primary or each.server.config.replica_priority <= priority]
        passed_over = self._values(*settled) & self._acknowledged_before(self._world.now_ms)
        self._grant(Reason.LAG, node, lacking - passed_over)
        # Sentinels cannot tell a primary that is cut off from a dead one. Valkey's promote a restarted replica too.
        self._grant(Reason.REPLACED, node, (self._lacking(node) & self._unwitnessed) - lacking - passed_over)
        unknown = self._unknown_to_leader(node, settled)
        known = self._values(*(each for each in settled if each not in unknown))
        self._grant(Reason.UNKNOWN_REPLICA, node, (lacking & passed_over) - known)

    def _imported_after(self, node: SimulatedNode, time_ms: float) -> set[str]:
        """Return the values that an atomic move has brought to a node's shard well after a time."""
        names = {each.name for each in self._system.shard_of(node)}
        moves = [move for move in self._moves.all if move.is_atomic and node.name in move.nodes]
        slots = {move.slot for move in moves if move.end_ms > time_ms + _REPLICATION_LAG_MS}
        return self._select(lambda write: write.slot in slots and write.worker not in names)

    def _missed_by_followers(self, node: SimulatedNode) -> set[str]:
        """Return the values that a replica of a node's shard has missed while it followed the shard and ran."""
        missed: set[str] = set()
        for server in filter(None, map(self._conditions.last_follower, self._system.shard_of(node))):
            end_ms = self._ended_ms.get(server, math.inf)
            sent = {
                str(each.argument) for writes in self._writes.values() for each in writes if _start_ms(each) < end_ms
            }
            missed |= sent - self._values_in([server])
        return missed

    def _unknown_to_leader(self, promoted: SimulatedNode, nodes: Iterable[SimulatedNode]) -> list[SimulatedNode]:
        """Outside a cluster, return those of some nodes that the sentinel which has promoted a node does not know."""
        for group in (group for each in self._system.sentinels for group in each.state.groups.values()):
            choice = group.failover.promoted if group.failover and not group.cluster else None
            if choice is not None and choice.address.host == promoted.address:
                known = {each.address.host for each in group.nodes()}
                return [node for node in nodes if node.address not in known]
        return []

    def _is_heard(self, node: SimulatedNode) -> bool:
        """Return whether enough sentinels or primaries know of a promotion, so that the old primary cannot undo it."""
        system = self._system
        if not system.shape.shards:
            groups = [group for each in system.sentinels for group in each.state.groups.values()]
            return 2 * sum(each.primary.address.host == node.address for each in groups) > len(system.sentinels)
        myself = node.state.myself
        shard = system.shard_of(node)
        others = [each for each in system.nodes if each not in shard or len(system.shards) == 1]
        views = [each.state.nodes.get(myself.id) for each in others if each.has_run and each.server.role.is_primary]
        return myself.slots != 0 and all(
            view and view.slots and view.config_epoch >= myself.config_epoch for view in views
        )

    def _excuse_unheard(self, node: SimulatedNode) -> None:
        time_ms = self._unheard_ms.pop(node)
        if reason := self._reason_of_silence(node, time_ms):
            own = self._select(lambda each: each.worker == node.name and each.acknowledged_s * MS_PER_S >= time_ms)
            self._grant(reason, node, own)

    def _excuse_missed_moves(self, node: SimulatedNode) -> None:
        """An unheard successor and the target of a move both serve its slot, so one of them must lose its writes."""
        time_ms, end_ms = self._unheard_ms[node], self._world.now_ms + _SAMPLE_MS
        if not (self._system.shape.shards and node.is_primary and (reason := self._reason_of_silence(node, time_ms))):
            return
        moved = sum({1 << move.slot for move in self._moves.all if node.name in move.nodes})
        for target in (each for each in self._system.nodes if each not in self._system.shard_of(node)):
            if slots := moved & served(node) & served(target):
                self._excuses.grant(Excuse(reason, frozenset([node.name, target.name]), slots, time_ms, end_ms))

    def _reason_of_silence(self, node: SimulatedNode, time_ms: float) -> Reason | None:
        """Return why the others need not have heard of a promotion at some time; None if they must have."""
        if node not in self._system.nodes:
            return None
        if self._was_forced(node, time_ms):
            return Reason.FORCED
        servers = [*self._system.shard_of(node), *self._system.sentinels]
        return Reason.UNHEARD if self._conditions.has_had_fault(servers, time_ms - SETTLED_MS) else None

    def _key_moves(self, node: SimulatedNode, known_ms: float) -> list[Move]:
        """Return the moves of which a node's shard may have missed a part, if it knows only what was before a time."""
        moves = [move for move in self._moves.all if not move.is_atomic and node.name in move.nodes]
        return [move for move in moves if move.end_ms > known_ms - _REPLICATION_LAG_MS]

    def _interrupt_moves(self, node: SimulatedNode, known_ms: float) -> None:
        """A key moves with all its earlier writes, so the excuse has no beginning."""
        for move in self._key_moves(node, known_ms):
            excuse = Excuse(Reason.KEY_MOVE, move.nodes, 1 << move.slot, 0, self._world.now_ms + SETTLED_MS)
            self._interrupted[move] = self._excuses.grant(excuse)

    # Restarts.

    def _note_life(self, node: SimulatedNode) -> None:
        if not node.is_ready:
            return
        life = self._lives.get(node)
        if life is not None and life.server is node.server:
            self._note_running(node, life)
        else:
            self._note_start(node, life)

    def _note_running(self, node: SimulatedNode, life: _Life) -> None:
        life.seen_ms, disk = self._world.now_ms, node.storage
        life.has_had_bad_disk |= bool(disk.write_error or disk.sync_error or disk.sync_ms)
        # A replica that has joined another shard still has its old keys, but no failover may use them.
        is_foreign = node.server.role.has_foreign_data()
        if is_foreign and life.has_files and node in self._system.nodes:
            self.note_lost_files(node)
        life.has_files = not is_foreign

    def _note_start(self, node: SimulatedNode, life: _Life | None) -> None:
        """`life` is the previous process. Its values must be read before the new one takes its place."""
        before = self._values(node)
        self._lives[node] = _Life(node.server, node.boot_id, self._world.now_ms)
        self._forgotten.setdefault(node, set())
        if life is None or node not in self._system.nodes:
            return
        self._ended_ms[life.server] = life.seen_ms
        if node.is_primary and life.server.role.is_replica and self._system.shape.shards:
            # It has saved its promotion in nodes.conf, and has stopped before it changed its role.
            self._note_promotion(node, PROMOTED)
        self._excuse_restart(node, life, before)

    def _excuse_restart(self, node: SimulatedNode, life: _Life, before: set[str]) -> None:
        """Excuse the values that the disk did not need to have yet, and that no other node has.

        A value that a replica still has is not excused here, because a restarted primary must try to get it back.
        """
        saved_ms = self._saved_ms(node, life)
        lost = (before - self._values(node)) & self._select(lambda write: write.acknowledged_s * MS_PER_S >= saved_ms)
        self._grant(Reason.UNSAVED, node, lost - self._values(*self._system.nodes))
        is_empty = not node.server.keyspace.size() and not self._system.shape.shards
        # A snapshot from before the first write has no keys, but is older data all the same.
        replication = node.server.replication
        if not is_empty or replication.history.is_loaded or replication.recovery.torn_id:
            self._forgotten[node] |= lost
        if is_empty and node.is_primary and (life.server.keyspace.size() or not life.has_files):
            self._conditions.note_lost_files(node)
            self._note_empty(node)
        if node.is_primary and saved_ms != math.inf:
            self._interrupt_moves(node, max(saved_ms, life.seen_ms - _AFTERMATH_MS))

    def _note_empty(self, node: SimulatedNode) -> None:
        self._empty_ms[node] = self._world.now_ms
        self._replaced.setdefault(node, _Replacement(Reason.EMPTY_PRIMARY, self._world.now_ms, None))

    def _saved_ms(self, node: SimulatedNode, life: _Life) -> float:
        """Return the time before which the files of an ended process must have each write that it had."""
        mode = self._system.shape.appendfsync
        if not mode or life.server.role.is_replica or life.server.aof.has_gap():
            return -math.inf
        if mode == "always":
            return math.inf
        if life.has_had_bad_disk:
            return -math.inf
        if life.boot_id == node.boot_id:
            # Only the process has ended, so the kernel still has what was written without an fsync.
            return math.inf
        return life.seen_ms - _UNSYNCED_MS if mode == "everysec" else -math.inf


def _has_handed_over(node: SimulatedNode) -> bool:
    return node.is_ready and not node.is_primary and node.server.role.cause is Cause.FAILOVER


def _follows(replica: SimulatedNode, primary: SimulatedNode) -> bool:
    """A replica that is cut off can still have a link to an earlier process of its primary."""
    link = replica.server.role.link if replica.is_ready else None
    if link is None or link.host != primary.address or link.client is None:
        return False
    return replica.server.replication.history.id == primary.server.replication.history.id


def _start_ms(write: Operation) -> float:
    return write.started_s * MS_PER_S
