"""Chooses the node for each call, and decides whether to retry it after an error from the server.

After an error such as MOVED, CLUSTERDOWN or LOADING a retry is safe, because the command has not run.
(Redis Cluster specification, "Redirection and resharding".)

MOVED to a node that the topology lacks waits for the next search. The sender may have joined another cluster since the
last one, and would lead the call there.
"""

import random
from collections.abc import Callable
from functools import cache
from typing import Final

from trivet_client.core.calls import RETRY_CODES, Call, Decision
from trivet_client.options import Options
from trivet_client.slots import SLOT_COUNT
from trivet_client.topology import Topology
from trivet_wire.addresses import Address, parse_address
from trivet_wire.reply_reader import ErrorReply

BACKOFF_FIRST_S: Final = 0.008
# Ten or twenty retries a second find a restarted server soon, with little load. `discovery` finds a new primary.
BACKOFF_MAX_S: Final = 0.1
# After this many redirections of a call, wait: two nodes may redirect to each other.
REDIRECTIONS_AT_ONCE: Final = 5
# A cursor is valid only on the node that has sent it, so all steps of a scan go to the primary.
_CURSOR_COMMANDS: Final = frozenset({"SCAN", "HSCAN", "SSCAN", "ZSCAN"})


class Router:
    """The fetched topology, and the slots that MOVED errors have changed since."""

    def __init__(self, topology: Topology, options: Options, rng: random.Random, clustered: bool = True) -> None:
        self._options = options
        self._rng = rng
        self.clustered = clustered
        # The sender and the target of each slot's MOVED that waits for a search, and the targets that have passed one.
        self._unconfirmed: dict[int, tuple[Address, Address]] = {}
        self._confirmed: set[Address] = set()
        # `shards` knows which primaries would make a call wait.
        self.is_working: Callable[[Address], bool] = lambda _: True
        self.fetched = topology
        self.use_topology(topology)

    def use_topology(self, topology: Topology) -> None:
        if topology != self.fetched:
            self._confirmed = set()
        self.fetched = topology
        # A redirection changes one entry here. Making a new `Topology` for each would take a millisecond.
        self.moves: dict[int, Address] = {}
        self._moved: tuple[Topology, dict[int, Address], Topology] = topology, {}, topology
        # The primary of each slot, or None if no live one is known.
        self.primary_of: list[Address | None] = []
        self._remap = cache(self._options.remap)
        ends = [first for first, _ in topology.ranges[1:]] + [SLOT_COUNT]
        for (first, shard), end in zip(topology.ranges, ends, strict=True):
            primary = None if shard is None or shard.primary in topology.failed else shard.primary
            slots = [primary] * (end - first)
            # One server has one range. Each new client would pay for a copy of it.
            if first:
                self.primary_of += slots
            else:
                self.primary_of = slots

    def confirm_moves(self) -> bool:
        """After a search, follow each waiting MOVED whose sender still has the slot. Return whether any has waited."""
        waiting, self._unconfirmed = self._unconfirmed, {}
        for slot, (sender, target) in waiting.items():
            shard = self.fetched.owners[slot]
            primary = None if shard is None or shard.primary in self.fetched.failed else shard.primary
            if self._is_known(sender):
                self._confirmed.add(target)
            if primary == sender:
                self.moves[slot] = target
            self.primary_of[slot] = self.moves.get(slot, primary)
        return bool(waiting)

    @property
    def topology(self) -> Topology:
        # Threads read this without the lock, so one may store a result that a newer topology has outdated.
        fetched, moves, moved = self._moved
        if fetched is not self.fetched or moves != self.moves:
            fetched, moves = self.fetched, self.moves.copy()
            moved = fetched.with_moves(moves)
            self._moved = fetched, moves, moved
        return moved

    @property
    def live_primaries(self) -> list[Address]:
        return [address for address in self.fetched.primaries if address not in self.fetched.failed]

    def target(self, call: Call) -> Address | None:
        """Return the node for `call`, or None if no live node is known to serve its slot."""
        named = call.asking_at or call.node
        if named is not None:
            return named
        if call.slot is not None:
            return self.primary_of[call.slot]
        alive = list(filter(self.is_working, self.live_primaries)) or self.live_primaries
        return self._rng.choice(alive) if alive else None

    def leads_to(self, call: Call, address: Address) -> bool:
        """Return whether another attempt may go to this server."""
        return call.slot is None or self.primary_of[call.slot] == address

    def replicas_for(self, call: Call) -> tuple[Address, ...]:
        """Return the replicas that may run `call`."""
        if call.primary_only or call.node or not call.info.reads_only:
            return ()
        if (call.block_s and not call.waits_for_index) or call.name in _CURSOR_COMMANDS:
            return ()
        slot = call.slot if self.clustered else 0
        shard = None if slot is None or slot in self.moves else self.fetched.owners[slot]
        return () if shard is None else shard.replicas

    def handle_error(self, call: Call, error: ErrorReply, asked: Address, may_wait: bool = False) -> Decision:
        """Decide about an error from the server. A redirection updates the slot's primary or the call.

        Unless the call `may_wait` for a search, it follows each redirection at once.
        """
        text = str(error)
        code, _, rest = text.partition(" ")
        if code == "MOVED" and asked in self.replicas_for(call):
            call.primary_only = True
        if code in ("MOVED", "ASK") and self.clustered and call.node is None:
            call.last_cause = text
            return self._redirect(call, code, rest, asked, may_wait)
        if code not in RETRY_CODES or text.endswith("via CLIENT UNBLOCK"):
            return Decision.RETURN
        return retry_later(call, f"{asked} answered {text!r}")

    def backoff_s(self, attempts: int) -> float:
        return backoff_s(attempts, self._rng)

    def _is_known(self, address: Address) -> bool:
        return address in self.fetched.addresses or address in self._confirmed

    def _redirect(self, call: Call, code: str, rest: str, asked: Address, may_wait: bool) -> Decision:
        slot_text, _, target = rest.partition(" ")
        if target.endswith(":0"):
            # The slot's primary has lost its address to a new node. A failover will follow.
            return retry_later(call, call.last_cause)
        try:
            slot = int(slot_text)
            address = self._remap(parse_address(target.removeprefix("?"), asked.host))
        except ValueError:
            return Decision.RETURN
        if not 0 <= slot < SLOT_COUNT:
            return Decision.RETURN
        # The server knows the keys of every command, also if the client has guessed wrong.
        call.slot = slot
        if code == "MOVED" and may_wait and not self._is_known(address):
            self._unconfirmed[slot], self.primary_of[slot] = (asked, address), None
            return retry_later(call, call.last_cause)
        call.redirections += 1
        if code == "ASK":
            call.asking_at = address
        else:
            call.asking_at = None
            self.moves[slot] = self.primary_of[slot] = address
        if call.redirections % REDIRECTIONS_AT_ONCE == 0:
            return retry_later(call, call.last_cause)
        call.attempts += 1
        return Decision.RETRY_NOW


def retry_later(call: Call, cause: str) -> Decision:
    call.attempts += 1
    call.asking_at = None
    call.last_cause = cause
    return Decision.RETRY_LATER


def backoff_s(attempts: int, rng: random.Random) -> float:
    """Return the time until the next attempt. It doubles up to a limit, with a random factor from 0.5 to 1."""
    return min(BACKOFF_MAX_S, BACKOFF_FIRST_S * 2.0 ** min(attempts - 1, 20)) * rng.uniform(0.5, 1.0)
