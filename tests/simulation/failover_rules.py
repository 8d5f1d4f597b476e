"""Clients that write to every primary all the time, and the rules of failovers with asynchronous replication.

They add to trivet_deploy.internal.selftest.rules, which must allow for more kinds of faults:

- No two primaries claim a slot in one epoch, also after a takeover by sentinels or a move of slots.
- No two nodes of a cluster serve a slot for more than two node timeouts.
- A primary that returns acknowledges no write if another node has taken over its slots before.
"""

import contextlib
import itertools
import math
from functools import partial
from typing import NamedTuple

from trivet_deploy.internal.selftest.rules import served, watch_rules
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.slots import key_slot

# Of a cluster without sentinels.
NODE_TIMEOUT_MS = DOWN_AFTER_MS
SLOT_OF = {key: int(key_slot(key)) for key in (b"key:%d" % number for number in range(16))}
_WRITE_PERIOD_MS = 40
_SAMPLE_PERIOD_MS = 20
# An isolated primary notices it within 1.5 times the node timeout.
_SERVED_TWICE_LIMIT_MS = 2 * NODE_TIMEOUT_MS
# A node checks its claim on its slots after a longer pause (cluster/machine.py).
_NOTICED_PAUSE_MS = 500


def voting_cluster(shards=3, replicas=1, appendfsync="everysec", **settings):
    """Return the shape of a cluster that elects new primaries itself."""
    settings = {"cluster-require-full-coverage": "yes", **settings}
    return Deployment(shards, replicas, sentinels=0, mode="async", appendfsync=appendfsync, settings=settings)


def numbers_in(node, key):
    value = node.server.keyspace.database(0).find_raw(key)
    return [] if value is None else [int(number) for number in bytes(value).split(b",")[:-1]]


def data_of(node):
    """Return the numbers of all writes that a node has."""
    return {number for key in SLOT_OF for number in numbers_in(node, key)}


class Write(NamedTuple):
    """An acknowledged write. It has appended its number to a key."""

    number: int
    node: object
    time_ms: float


class Witness:
    """Writes to a formed system, and checks the rules. `allows_ties` is for a takeover without an epoch."""

    def __init__(self, system, *, allows_ties=False):
        self.system, self.world = system, system.world
        self.acknowledged = []
        self._allows_ties = allows_ties
        self._is_writing = True
        self._numbers = itertools.count(1)
        self._random = self.world.random_for("writes")
        # By epoch and node: the slots, and the time of the first claim.
        self._claims = {}
        self._served_twice_since_ms = {}
        # By node: the last sample at which it ran, the last one of an absence, and that of one which has ended.
        self._ran_ms, self._absent_ms, self._returned_ms = (dict.fromkeys(system.nodes, 0) for _ in range(3))
        watch_rules(system)
        for node in system.nodes:
            system.operator.begin(self._write_to(node))
            if system.shape.shards:
                node.watchers.append(partial(self._check_claim, node))
        if system.shape.shards:
            self._sample()

    async def _write_to(self, node):
        client = self.system.operator
        while True:
            await client.sleep(_WRITE_PERIOD_MS)
            if self._keys_of(node):
                with contextlib.suppress(OSError, TooSlowError):
                    async with client.connection(node) as connection:
                        while keys := self._keys_of(node):
                            with client.process.fail_after(20):
                                await self._write(node, connection, self._random.choice(keys))
                            await client.sleep(self._random.uniform(0, 2 * _WRITE_PERIOD_MS))

    def _keys_of(self, node):
        return (
            [key for key, slot in SLOT_OF.items() if node.claims(slot)] if self._is_writing and node.is_primary else []
        )

    async def _write(self, node, connection, key):
        number, slot = next(self._numbers), SLOT_OF[key]
        epoch = node.state.myself.config_epoch if self.system.shape.shards else math.inf
        if isinstance(await connection.call("APPEND", key, f"{number},"), int):
            self.acknowledged.append(Write(number, node, self.world.now_ms))
            if self._claims and node.claims(slot):
                epoch = node.state.myself.config_epoch
            for (newer, other), (slots, since_ms) in self._claims.items():
                if newer > epoch and other is not node and slots >> slot & 1:
                    assert since_ms > self._returned_ms[node], f"{node} acknowledges a write after {other} took over"

    def _check_claim(self, node):
        if not node.is_ready:
            return
        if not node.state.in_minority:
            self._returned_ms[node] = self._absent_ms[node]
        myself = node.state.myself
        slots, since_ms = self._claims.get((myself.config_epoch, node), (0, self.world.now_ms))
        if myself.is_primary() and myself.slots & ~slots:
            self._claims[myself.config_epoch, node] = (slots | myself.slots, since_ms)
            for (epoch, other), (others, _) in self._claims.items():
                if epoch == myself.config_epoch and other is not node and others & myself.slots:
                    assert self._allows_ties, f"{node} and {other} claim the same slots in epoch {epoch}"

    def _sample(self):
        now_ms, nodes = self.world.now_ms, self.system.nodes
        for node in nodes:
            if node.is_running:
                self._ran_ms[node] = now_ms
            is_paused = now_ms - self._ran_ms[node] > _NOTICED_PAUSE_MS + _SAMPLE_PERIOD_MS
            if is_paused or not node.is_ready or node.state.in_minority:
                self._absent_ms[node] = now_ms
        serving = {node: slots for node in nodes if (slots := served(node))}
        pairs = [(one, other) for one, other in itertools.combinations(serving, 2) if serving[one] & serving[other]]
        self._served_twice_since_ms = {pair: self._served_twice_since_ms.get(pair, now_ms) for pair in pairs}
        for pair, since_ms in self._served_twice_since_ms.items():
            assert now_ms - since_ms <= _SERVED_TWICE_LIMIT_MS, f"{pair} serve the same slots for too long"
        self.world.after(_SAMPLE_PERIOD_MS, self._sample)

    def settle(self, may_lose=lambda write: False):
        """Wait until the system is whole. Check its data while the clients rest."""
        self.system.wait_until_whole()
        self._is_writing = False
        self.world.run(300)
        self.system.expect(self._has_equal_copies, "the replicas to have the data of their primaries", 7000)
        found = [n for node in self.system.nodes if node.is_primary for key in SLOT_OF for n in numbers_in(node, key)]
        kept = set(found)
        assert len(kept) == len(found), "a write is there twice"
        lost = [write for write in self.acknowledged if write.number not in kept and not may_lose(write)]
        assert not lost, f"{len(lost)} acknowledged writes are lost, such as {lost[0]}"
        assert self.acknowledged
        for node in self.system.nodes:
            node.server.keyspace.check_invariants()
        self.acknowledged = [write for write in self.acknowledged if write.number in kept]
        self._is_writing = True

    def _has_equal_copies(self):
        for key, slot in SLOT_OF.items():
            owner = next((node for node in self.system.nodes if node.claims(slot)), None)
            if owner is None:
                return False
            numbers, shard = numbers_in(owner, key), self.system.shard_of(owner)
            if any(numbers_in(node, key) != (numbers if node in shard else []) for node in self.system.nodes):
                return False
        return True
