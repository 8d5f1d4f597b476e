"""What must hold at every moment of a simulated system, whatever fails.

- A primary votes once in an epoch.
- No two nodes claim a slot in one epoch, unless one of them has got that epoch without votes, by a takeover, the
  end of an import or a dispute, or the slot is moving to or from their shards.
- No two nodes of a cluster serve a slot for long if they reach each other, or if one of them reaches no node.
- The sentinels elect one leader for a group in an epoch. It promotes one node, which they all name for that epoch.
- A sentinel takes a node for ended only if the node has not listened, or a fault has come between the two.
"""

import itertools
import re
from functools import partial
from typing import Final

from trivet_deploy.internal.selftest.excuses import Excuse, Reason
from trivet_deploy.internal.selftest.moves import Moves
from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_deploy.servers.simulated_host.servers import BUS_PORT, SimulatedNode, SimulatedSentinel
from trivet_deploy.servers.simulated_host.sockets import Listener
from trivet_node.server.failover import recovery
from trivet_sentinel.machine.state import FailoverState, Link, Port

_SAMPLE_MS: Final = 100
# After a cut, TCP needs up to this time to repeat what it has lost.
_REPEAT_MS: Final = 2000
# The claims on a slot may take so long to agree after its move.
_AFTER_MOVE_MS: Final = 5000
_VOTE: Final = re.compile(r"Voted for (\w+) in epoch (\d+)")
_UNVOTED_EPOCH: Final = re.compile(r"The config epoch is now (\d+)\. Cause: (?:import|operator|dispute)")


def watch_rules(system: System) -> None:
    """Let a broken rule end the run from now on."""
    _Rules(system).sample()


def served(node: SimulatedNode) -> int:
    """Return the slots whose writes a node runs, as bits."""
    if not (node.is_running and node.is_primary):
        return 0
    if node.server.cluster is None:
        return 0 if recovery.is_under_way(node.server) else -1
    # An invariant of the node checks that it holds the requests on the slots that it has offered to a target.
    slots = node.state.myself.slots & ~sum(node.state.table.offers.values())
    return slots if node.state.healthy and not node.state.must_hold_writes() else 0


class _Rules:
    def __init__(self, system: System) -> None:
        self._system = system
        self._world = system.world
        self._watched: list[SimulatedNode] = []
        self._choices: dict[tuple[str, int], str] = {}
        self._claims: dict[int, dict[SimulatedNode, int]] = {}
        # For each node its process, and the number of lines of the timeline that were searched for its votes.
        self._searched: dict[SimulatedNode, tuple[object, int]] = {}
        self._served_twice_since_ms: dict[tuple[SimulatedNode, SimulatedNode], float] = {}
        self._moves = Moves(system)
        # Who has got which epoch without votes, and for each epoch the slots whose two claims are excused.
        self._without_votes: set[tuple[SimulatedNode, int]] = set()
        self._shared: dict[int, int] = {}
        self._sentinel_ids: dict[SimulatedSentinel, str] = {}
        # The groups and epochs of forced failovers, and the last epoch in which a sentinel may vote again.
        self._forced: set[tuple[str, int]] = set()
        self._greatest_epoch = self._forgotten_epoch = 0
        # For each link with a probe: its ID, the listener that it must reach, and the length of the timeline.
        self._probes: dict[Link, tuple[int, Listener | None, int]] = {}
        for sentinel in system.sentinels:
            sentinel.watchers += [partial(self._check_leader, sentinel), partial(self._check_probes, sentinel)]

    def sample(self) -> None:
        self._world.after(_SAMPLE_MS, self.sample)
        if self._system.shape.shards:
            for node in self._system.nodes:
                if node not in self._watched:
                    self._watched.append(node)
                    node.watchers.append(partial(self._check_node, node))
            self._check_service()

    def _fail(self, text: str) -> None:
        self._world.fail(BrokenRule(text))

    def _choose(self, kind: str, what: str, epoch: int, choice: str) -> None:
        first = self._choices.setdefault((f"{kind} {what}", epoch), choice)
        if first != choice:
            self._fail(f"two {kind}: {what} has {first} and {choice} in epoch {epoch}")

    def _check_node(self, node: SimulatedNode) -> None:
        # Nobody has heard of a vote or an epoch that is not saved yet, and a power failure may undo it.
        if not node.is_ready or node.state.is_saving:
            return
        timeline, myself = self._world.timeline, node.state.myself
        host, searched = self._searched.get(node, (None, len(timeline)))
        for line in timeline[searched:]:
            # A process that has ended may not have saved its last vote.
            if line.source == node.name and host is node.host and (vote := _VOTE.fullmatch(line.text)):
                self._choose("votes", myself.id, int(vote[2]), vote[1])
            elif line.source == node.name and (claim := _UNVOTED_EPOCH.fullmatch(line.text)):
                self._without_votes.add((node, int(claim[1])))
        self._searched[node] = node.host, len(timeline)
        claims = self._claims.setdefault(myself.config_epoch, {})
        if self._system.was_sync or not myself.is_voter() or claims.get(node) == myself.slots:
            return
        claims[node], epoch = myself.slots, myself.config_epoch
        if node.state.takeover_epoch == epoch:
            self._without_votes.add((node, epoch))
        for other, slots in claims.items():
            shared = slots & myself.slots & ~self._shared.get(epoch, 0) if other is not node else 0
            if shared and (excuse := self._excuse_claims(node, other, epoch, shared)):
                self._shared[epoch] = self._shared.get(epoch, 0) | shared
                self._system.excuses.count((node, other, epoch), excuse)
            elif shared:
                self._fail(f"two claims: {node} and {other} claim the same slots in epoch {epoch}")

    def _excuse_claims(self, node: SimulatedNode, other: SimulatedNode, epoch: int, shared: int) -> Excuse | None:
        now_ms, names = self._world.now_ms, frozenset([node.name, other.name])
        slots = shared if self._without_votes & {(node, epoch), (other, epoch)} else 0
        for move in self._moves.all:
            if names <= move.nodes and now_ms <= move.end_ms + _AFTER_MOVE_MS:
                slots |= 1 << move.slot
        excuse = Excuse(Reason.SHARED_EPOCH, names, slots, now_ms, now_ms)
        return excuse if excuse.covers(node.name, shared, now_ms) else None

    def _check_service(self) -> None:
        now_ms, before = self._world.now_ms, self._served_twice_since_ms
        # A node steps down when its own clock has measured the timeout. The histories show whether it has replied.
        serving = {node: slots for node in self._system.nodes if not node.clock.has_fault and (slots := served(node))}
        self._served_twice_since_ms = {
            (one, other): before.get((one, other), now_ms)
            for one, other in itertools.combinations(serving, 2)
            if serving[one] & serving[other]
            and (self._meet(one, other) or self._is_alone(one) or self._is_alone(other))
        }
        for pair, since_ms in self._served_twice_since_ms.items():
            if now_ms - since_ms > 2 * pair[0].state.options.node_timeout_ms + _REPEAT_MS:
                self._fail(f"served twice: {pair} serve the same slots since {since_ms:.0f} ms")

    def _meet(self, one: SimulatedNode, other: SimulatedNode) -> bool:
        network, routes = self._world.network, ((one.address, other.address), (other.address, one.address))
        return all(network.is_open(*route) and not network.is_blocked(*route, BUS_PORT) for route in routes)

    def _is_alone(self, node: SimulatedNode) -> bool:
        is_open, others = self._world.network.is_open, [each for each in self._system.nodes if each is not node]
        return self._system.shape.shards > 1 and not any(is_open(each.address, node.address) for each in others)

    def _check_probes(self, sentinel: SimulatedSentinel) -> None:
        for link in sentinel.state.links.values():
            if link.port is Port.PROBING and self._probes.get(link, (None,))[0] != link.probe_id:
                self._probes[link] = link.probe_id, self._reachable_listener(sentinel, link), len(self._world.timeline)
            elif link.port is Port.CLOSED and link in self._probes:
                probe_id, listener, first_line = self._probes.pop(link)
                # A fault may have ended already, or may have reset the probe itself. A pause excuses nothing.
                faults = [line.text for line in self._world.timeline[first_line:] if line.level == "fault"]
                was_reachable = listener is not None and listener is self._reachable_listener(sentinel, link)
                if probe_id == link.probe_id and was_reachable and all(text.startswith("is paused") for text in faults):
                    self._fail(f"needless suspicion: {sentinel} takes {link.address} for ended, although it listens")

    def _reachable_listener(self, sentinel: SimulatedSentinel, link: Link) -> Listener | None:
        network, ends = self._world.network, (sentinel.address, link.peer_host)
        route = (*ends, link.address.port)
        if network.is_blocked(*route) or network.is_filtered(route) or not network.delays_us.keys().isdisjoint(ends):
            return None
        is_open = network.is_open(*ends) and network.is_open(*reversed(ends))
        return self._world.interfaces[link.peer_host].listeners.get(link.address.port) if is_open else None

    def _check_leader(self, sentinel: SimulatedSentinel) -> None:
        """A sentinel that has lost its file votes again, and SENTINEL FAILOVER needs no votes."""
        state = sentinel.state
        if self._sentinel_ids.get(sentinel, state.my_id) != state.my_id:
            self._forgotten_epoch = self._greatest_epoch
        self._sentinel_ids[sentinel] = state.my_id
        self._greatest_epoch = max(self._greatest_epoch, state.current_epoch)

        def choose(kind: str, name: str, epoch: int, choice: str) -> None:
            if epoch > self._forgotten_epoch and (name, epoch) not in self._forced:
                self._choose(kind, name, epoch, choice)

        for name, group in state.groups.items():
            failover = group.failover
            if failover is not None and failover.is_forced:
                self._forced.add((name, failover.epoch))
            if failover is not None and failover.state is not FailoverState.WAIT_START:
                choose("leaders", name, failover.epoch, sentinel.name)
                if failover.promoted is not None and not self._system.was_sync:
                    choose("promotions", name, failover.epoch, failover.promoted.address.host)
            if not group.cluster and not self._system.was_sync:
                choose("primaries", name, group.config_epoch, group.current_primary().address.host)
