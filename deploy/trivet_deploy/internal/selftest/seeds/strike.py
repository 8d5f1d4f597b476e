"""What one fault works with.

Faults have a limit: the data of one member of each shard, and the votes of most voters, must survive.
The voters may all be lost if all members survive.
"""

from collections.abc import Callable, Set
from random import Random
from typing import Final

import attrs

from trivet_deploy.internal.selftest.load import Load
from trivet_deploy.internal.selftest.load.conditions import Conditions
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.machine import Machine
from trivet_deploy.servers.simulated_host.scheduler import Timer
from trivet_deploy.servers.simulated_host.servers import SimulatedNode, SimulatedSentinel, SimulatedServer
from trivet_wire.record.messages import Record, Vote, members_of, version_of
from trivet_wire.record.proposer import is_majority

# The kinds of faults that take the data of its shard from a node.
LOST_FILES: Final = ("lost files", "empty disk", "empty replica", "other shard")
# A fault ends soon, at about the time when others react to it, or late.
_DURATIONS_MS: Final = ((5, 400), (900, 1600), (1600, 4000))
# A server that stays away can also outlast the time for which others wait for it.
_LONG_DURATIONS_MS: Final = ((1600, 4000), (7000, 9000), (9000, 16_000))

# It begins a fault, and returns a function that ends it.
Imposition = Callable[[], Callable[[], object]]


class Promise:
    """`holds` says whether acknowledged writes must survive now. `gone` are the machines that will not return."""

    def __init__(self, system: System, conditions: Conditions) -> None:
        self.system = system
        self._conditions = conditions
        self.holds = system.mode == "sync"
        self.has_switched = False
        self.has_lost_sentinel = False
        self.gone: set[Machine] = set()
        # The processes that have got SIGTERM. One that is paused ends only later.
        self.terminated: set[object] = set()
        # The data IDs whose files may lack acknowledged writes.
        self._damaged: set[str] = set()
        self._removed: set[str] = set()
        # The names of the nodes that have voted and will do so no more, and whether all voters were lost.
        self._lost_voters: set[str] = set()
        self._needs_all_members = False

    def allow_damage(self, node: SimulatedNode, *, also_only_copy: bool = False) -> bool:
        """Note that a node's files lose writes, unless a configuration that is or may become valid depends on them."""
        if not (self.holds and node.is_running and node.is_ready) or self._needs_all_members:
            return False
        own = _data_id(node)
        for members in self._possible_members(node):
            if not members - self._damaged - {own} and not (also_only_copy and members == {own}):
                return False
        self._damaged.add(own)
        return True

    def allow_loss_of_files(self, node: SimulatedNode, struck: Set[str]) -> bool:
        """Do the same in any mode, for all of a node's data. `struck` are the kinds of faults so far."""
        if self.system.was_sync:
            # Such a node cannot know that it has had data. It serves until a sentinel tells it (docs/durability.md).
            starts_as_primary = not self.system.shape.shards and (node.is_primary or node is self.system.nodes[0])
            if "shard power failure" in struck or (starts_as_primary and not self.system.shape.names_mode):
                return False
            return self.allow_loss_of_votes(node) and self.allow_damage(node)
        others = [each for each in self.system.shard_of(node) if each is not node]
        return node.is_ready and any(map(self._conditions.has_copy, others))

    def allow_loss_of_votes(self, node: SimulatedNode) -> bool:
        """Note that a node's votes are gone, unless a shard would then lack a majority."""
        if not self.system.has_node_voters:
            return True
        if not node.is_ready or not self._keeps_majorities(node):
            return False
        self._lost_voters.add(_voter_name(node))
        return True

    def allow_loss_of_voters(self) -> bool:
        """Note that all voters are gone, unless a member may be gone too."""
        self._needs_all_members = not (self._damaged or self._removed)
        return self._needs_all_members

    def has_lost_votes(self) -> bool:
        return self.has_lost_sentinel or bool(self._lost_voters)

    def _keeps_majorities(self, node: SimulatedNode) -> bool:
        """Return whether each configuration that is or may become valid has a majority without this node."""
        others = [each for each in self.system.nodes if each is not node and each not in self.gone and each.has_run]
        left = {_voter_name(each) for each in others} - self._lost_voters
        records = [record for shard in self.system.shards for record in self._possible_records(shard[0])]
        return all(is_majority(record, left) for record in records)

    def note_removal(self, node: SimulatedNode) -> None:
        self._removed.add(_data_id(node))

    def has_removed_member(self, node: SimulatedNode) -> bool:
        """Return whether a configuration of a node's shard may still name a replica that was removed."""
        return bool(self._removed) and any(members & self._removed for members in self._possible_members(node))

    def may_lose(self, machine: Machine) -> bool:
        """Return whether the system must serve all slots without this machine, and without those that are gone."""
        system = self.system
        if isinstance(machine, SimulatedSentinel):
            return not self.has_lost_sentinel and self.gone.isdisjoint(system.sentinels)
        assert isinstance(machine, SimulatedNode)
        if self.has_switched or machine not in system.nodes or not (system.shape.shards or system.sentinels):
            return False
        if self.has_lost_sentinel and machine is system.nodes[0]:
            # The new file of that sentinel names only this node. An operator would have to name another one.
            return False
        others = [node for node in system.shard_of(machine) if node is not machine and node not in self.gone]
        if system.mode == "sync":
            if self._needs_all_members or (system.has_node_voters and not self._keeps_majorities(machine)):
                return False
            left = {_data_id(node) for node in others if node.is_ready} - self._damaged
            return not self._has_decided_alone(machine) and all(each & left for each in self._possible_members(machine))
        # A replica that is about to restart will have only the data of its files, which may be old.
        others = [node for node in others if node.host not in self.terminated]
        # Without sentinels, most primaries must be left to vote.
        return self.gone.isdisjoint(system.nodes) and any(map(self._conditions.can_lead, others))

    def _has_decided_alone(self, node: SimulatedNode) -> bool:
        """Return whether no other server has heard of a node's latest version. The only member needs no voters (V6)."""
        system, record = self.system, node.server.synchronous.voting.decided() if node.has_run else None
        votes = [vote for each in system.sentinels for vote in each.state.votes.values()]
        votes += [
            vote for each in system.nodes if each is not node and each.has_run for vote in votes_of(each).values()
        ]
        heard = [
            one for vote in votes for one in (vote.decided, vote.accepted) if one and record and one.id == record.id
        ]
        return record is not None and all(one.version < record.version for one in heard)

    def must_wait_for(self, machine: Machine) -> bool:
        """Return whether a machine is a primary with the only current copy, and an operator could do without it."""
        system, conditions = self.system, self._conditions
        if not isinstance(machine, SimulatedNode) or machine not in system.nodes or not conditions.is_leader(machine):
            return False
        if system.was_sync or self.has_lost_sentinel or not (system.shape.shards or system.sentinels):
            return False
        others = [node for node in system.shard_of(machine) if node is not machine]
        are_replicas = all(node.has_run and node.server.role.is_replica for node in others)
        are_outdated = are_replicas and not any(map(conditions.has_kept_up, others))
        return system.shape.has_files and bool(others) and are_outdated and self.gone.isdisjoint(system.nodes)

    def _possible_members(self, node: SimulatedNode) -> list[set[str]]:
        return [{member.data_id for member in members_of(record)} for record in self._possible_records(node)]

    def _possible_records(self, node: SimulatedNode) -> list[Record | None]:
        """Return the latest decided configuration of a node's shard, and each that may follow it."""
        system = self.system
        proposers = [each.server.synchronous.voting.proposer for each in system.shard_of(node) if each.has_run]
        pairs: list[tuple[Record | None, Record | None]] = [(each.record, each.proposal) for each in proposers]
        ids = {decided.id for decided, _ in pairs if decided}
        votes = [vote for each in system.sentinels for vote in each.state.votes.values()]
        votes += [vote for each in system.nodes if each.has_run for vote in votes_of(each).values()]
        pairs += [(vote.decided, vote.accepted) for vote in votes if vote.decided and vote.decided.id in ids]
        latest = max((decided for decided, _ in pairs), key=version_of)
        return [latest, *(proposed for _, proposed in pairs if version_of(proposed) > version_of(latest))]


def _data_id(node: SimulatedNode) -> str:
    return node.server.synchronous.in_sync.myself.data_id


def _voter_name(node: SimulatedNode) -> str:
    return node.server.synchronous.voter.name(node.state.myself.id)


def votes_of(node: SimulatedNode) -> dict[str, Vote]:
    return node.server.synchronous.voter.state.votes


@attrs.define
class Scene:
    """What the faults of a run share. `timers` are cancelled when the faults end."""

    system: System
    load: Load
    operator: Operator
    promise: Promise
    # The files of each node when the load had begun.
    backups: dict[SimulatedNode, dict[str, bytes]]
    timers: list[Timer] = attrs.field(factory=list)
    # The kinds of faults that have struck.
    struck: set[str] = attrs.field(factory=set)
    # The machines of faults that need not end.
    unhealed: list[Machine] = attrs.field(factory=list)
    # The faults that leave a node running, and that no operator ends before all slots are served.
    handicaps: list[tuple[SimulatedNode, Imposition]] = attrs.field(factory=list)
    # When the faults end.
    end_ms: float = 0
    # The time of one step of each kind that is slow.
    slow_steps_ms: int = 0


@attrs.frozen
class Strike:
    """`victim` is a node or a sentinel. `node` is the victim, or some node if that is a sentinel."""

    scene: Scene
    random: Random
    victim: SimulatedServer
    node: SimulatedNode
    is_permanent: bool

    @property
    def system(self) -> System:
        return self.scene.system

    @property
    def peers(self) -> list[SimulatedNode]:
        """The other nodes in the shard of `node`."""
        return [each for each in self.system.shard_of(self.node) if each is not self.node]

    def tell(self, text: str, machine: Machine | None = None) -> None:
        self.system.world.note(text, (machine or self.victim).name, "fault")

    def later(self, delay_ms: float, action: Callable[[], object]) -> None:
        self.scene.timers.append(self.system.world.after(delay_ms, action))

    def duration_ms(self) -> int:
        return self.random.randint(*self.random.choice(_DURATIONS_MS)) * self.system.shape.time_scale

    def lasts(self, text: str, end: Callable[[], object], machine: Machine | None = None, duration_ms: int = 0) -> bool:
        """Record a fault, and call `end` after some time. Return True."""
        duration_ms = duration_ms or self.duration_ms()
        self.tell(f"{text}, for {duration_ms} ms", machine)
        self.later(duration_ms, end)
        return True

    def lasts_long(self, text: str, end: Callable[[], object], machine: Machine) -> bool:
        """Do the same for a fault that may need more time than the plan has."""
        duration_ms = self.random.randint(*self.random.choice(_LONG_DURATIONS_MS))
        self.scene.end_ms = max(self.scene.end_ms, self.system.world.now_ms + duration_ms)
        return self.lasts(text, end, machine, duration_ms)

    def stays(self, node: SimulatedNode, impose: Imposition) -> None:
        self.scene.handicaps.append((node, impose))

    def handicap(self, text: str, node: SimulatedNode, impose: Imposition) -> bool:
        """Begin a fault that leaves a node running. The system must serve all slots in spite of a permanent one."""
        end = impose()
        if not self.is_permanent:
            return self.lasts_long(text, end, node)
        self.tell(f"{text}, for good", node)
        self.stays(node, impose)
        return True

    def may_last_for_ever(self, text: str, end: Callable[[], object]) -> bool:
        """Do the same for a fault that takes the victim away. A permanent one ends only if the others need it."""
        if not self.is_permanent:
            return self.lasts(text, end)
        self.tell(f"{text}, for good")
        self.scene.unhealed.append(self.victim)
        return True
