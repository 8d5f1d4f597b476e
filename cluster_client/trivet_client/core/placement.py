"""Chooses the link of each call, unless a watch has pinned one.

The promise: the commands of one caller on one key run in the caller's order, whatever links they take.

P1. A caller's next batch begins after the last one has ended. If that was cancelled or has met its deadline, its sent
    writes can still run. The release of a lock could then overtake the acquisition, and the lock would stay held by
    nobody. So later calls on the keys of such a write wait for its reply, unless they follow on the same link. The keys
    stand for the caller, because a clean-up often runs in another task.
P2. The calls of a round that go to one node take one link. A call whose key has an earlier call for another node stays
    for a later round, and a replica gets no read in a slot that the batch writes.
P3. If a call must wait for its shard, so do all of the batch's calls for that shard.
P4. No retry overtakes a later call (`order`).
P5. Across keys, a push or a message waits for the earlier writes of its pipeline (`stages`).

link          for
pinned        the calls of a watch
borrowed      calls that block, and WATCH. Also calls that have broken two links, as a reply beyond the server's output
              limit does
large         requests above 1 MB, which the server may refuse by closing the link. Each power of two has its own
committing    a write that replicas must confirm (`group_commit`)
repetitions   reads that have lost one link
shared        all others
"""

from collections.abc import Callable, Sequence
from typing import Final, Protocol

from trivet_client.core import order
from trivet_client.core.calls import Call, WaitCall
from trivet_client.core.link import Link
from trivet_client.core.machine import Machine
from trivet_client.core.nodes import AbandonedWrite, Node
from trivet_client.options import Options
from trivet_wire.addresses import Address

# A server closes the connection at a request beyond its limit, which is at least this size.
_LARGE_BYTES: Final = 1 << 20
_LONGEST_PATIENCE_S: Final = 60.0


class Pin(Protocol):
    held: Link | None


def usual_link(machine: Machine, address: Address, calls: Sequence[Call]) -> Link | None:
    """Return the primary's shared link, or None if link_for() must look closer. Each plain call passes here."""
    for call in calls:
        if call.block_s or call.breaks or call.borrows or call.confirmation or len(call.request) > _LARGE_BYTES:
            return None
    return machine.nodes.at(address).shared_link()


def link_for(node: Node, calls: Sequence[Call], options: Options, borrow: Callable[[Node], Link]) -> Link:
    first = calls[0]
    if first.confirmation is not None and len(first.request) <= _LARGE_BYTES:
        return _committing_link(node, first.confirmation.replicas)
    if first.borrows or any(call.block_s for call in calls):
        return borrow(node)
    broken = [call for call in calls if call.breaks and call.sent_to == node.address]
    is_repeated = any(call.breaks > 1 for call in broken)
    replicas = 0 if first.confirmation is None else first.confirmation.replicas
    link = None
    if (size := max(len(call.request) for call in calls)) > _LARGE_BYTES:
        # A link for each caller would fill the server's memory with buffers. Its limit is mostly a power of two.
        if not is_repeated and (shared := node.link_for_writes(replicas, (size - 1).bit_length())):
            return shared
        if not broken:
            # Borrowers may block for ever. So at the limit, a large request gets one attempt on a link of others.
            return _committing_link(node, replicas) if replicas else node.shared_link()
        link = borrow(node)
    elif is_repeated and node.has_room(2):
        link = borrow(node)
    elif is_repeated or any(call.info.reads_only for call in broken):
        link = node.link_for_repetitions()
    if link is not None and broken:
        node.retired.add(link)
        if any(call.link is not None and isinstance(call.link.failure, TimeoutError) for call in broken):
            # The node has answered the probe, so it was only slow. The same timeout would strike again.
            link.allow_silence(min(options.retry_timeout_s / 2, _LONGEST_PATIENCE_S))
    return link or node.shared_link()


def _committing_link(node: Node, replicas: int) -> Link:
    """At the limit, a confirmed write takes the link for another number of replicas, or else the shared one."""
    return node.link_for_writes(replicas, 0) or next(iter(node.links_for_writes(1)), None) or node.shared_link()


def note_abandoned(machine: Machine, write: AbandonedWrite, calls: Sequence[Call]) -> None:
    """An exchange that blocks does not count. Its link must close at once, or its BLPOP could take an element."""
    if write.exchange.is_sent and not write.exchange.block_s and write.is_pending:
        for key in (key for call in calls if not call.info.reads_only for key in call.keys_or_all):
            machine.nodes.abandoned.setdefault(write.link, {})[key] = write


def earlier_writes(machine: Machine, calls: Sequence[Call], pin: Pin | None) -> list[AbandonedWrite]:
    """Return the abandoned writes for which a new batch must wait (P1)."""
    keys = {key for call in calls for key in call.keys_or_all}
    earlier: list[AbandonedWrite] = []
    for link, writes in machine.nodes.abandoned.items() if keys else ():
        related = writes.values() if None in keys else filter(None, map(writes.get, [None, *keys]))
        pending = [write for write in related if write.is_pending]
        if pending and (pin is not None or usual_link(machine, link.address, calls) is not link):
            earlier += pending
    return earlier


def in_order(machine: Machine, calls: Sequence[Call], is_first_round: bool) -> Sequence[Call]:
    """Return the calls of a pipeline that can be sent at the same time without overtaking each other (P2)."""
    for call in calls:
        if call.script is not None:
            # After NOSCRIPT it would be too late: the following commands would have run.
            call.send_source()
    if is_first_round or not any(call.asking_at for call in calls):
        return calls
    target = machine.router.target
    later: set[Call] = set()
    for group in order.related(calls):
        others = (index for index, call in enumerate(group) if index and target(call) != target(group[0]))
        later.update(group[next(others, len(group)) :])
    if isinstance(calls[-1], WaitCall) and len({target(call) for call in calls}) > 1:
        order.give_up_wait(calls[-1])
        later.add(calls[-1])
    return [call for call in calls if call not in later]


def by_replica(machine: Machine, calls: Sequence[Call], is_first_round: bool) -> dict[Address | None, list[Call]]:
    """Give one replica of each shard the calls in slots that the batch only reads (P2). None gets the others."""
    candidates = [machine.router.replicas_for(call) for call in calls]
    on_primary = {call.slot for call, replicas in zip(calls, candidates, strict=True) if not replicas}
    needs_primary = None in on_primary or bool(on_primary and not machine.clustered)
    chosen: dict[tuple[Address, ...], Address | None] = {}
    groups: dict[Address | None, list[Call]] = {}
    for call, replicas in zip(calls, candidates, strict=True):
        # The call keeps this mark, because the write that it must see can be missing from a later round.
        call.primary_only = needs_primary or call.slot in on_primary
        if not call.primary_only and replicas not in chosen:
            chosen[replicas] = _choose_replica(machine, call, replicas, is_first_round)
        groups.setdefault(None if call.primary_only else chosen[replicas], []).append(call)
    return groups


def link_to_replica(node: Node, calls: Sequence[Call], borrow: Callable[[Node, bool], Link]) -> Link:
    return borrow(node, True) if any(call.block_s for call in calls) else node.shared_link(replica_reads=True)


def _choose_replica(machine: Machine, call: Call, replicas: Sequence[Address], is_first_round: bool) -> Address | None:
    """A repeated read goes to the primary, unless it would have to wait there."""
    now = machine.host.now()
    usable = [each for each in replicas if is_first_round and not machine.nodes.is_suspect(each, now)]
    if not usable and machine.shards.obstacle(call):
        usable = [each for each in replicas if machine.nodes.at(each).serves_reads(now)]
    return machine.rng.choice(usable) if usable else None


def held_back(machine: Machine, calls: Sequence[Call]) -> set[Call]:
    """Return the calls that must wait for their shard (P3)."""
    shards = machine.shards
    causes = {shard.primary: shard.cause for shard in map(shards.obstacle, calls) if shard is not None}
    held = {call for call in calls if shards.primary_of(call) in causes} if causes else set()
    if any(call.block_s for call in calls if call not in held):
        # The next round would begin only after that block.
        return set()
    for call in held:
        call.last_cause = call.last_cause or causes[shards.primary_of(call)]
    return held
