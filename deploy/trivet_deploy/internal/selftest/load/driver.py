"""Sends the workloads' requests to every node that regards itself as the primary, also to one that was replaced.

After each acknowledged write, the key is read on all other such nodes.
Some clients keep one connection for long, so that failovers and moves of slots happen under it.
"""

import contextlib
import itertools
import math
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from typing import Final

from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.internal.selftest.load.conditions import Conditions
from trivet_deploy.internal.selftest.load.copies import check_copies
from trivet_deploy.internal.selftest.load.history import FIRST_VALUE, WRITES, History, check_expiry, describe
from trivet_deploy.internal.selftest.load.links import Links
from trivet_deploy.internal.selftest.load.losses import Losses
from trivet_deploy.internal.selftest.load.receipts import SessionLinks
from trivet_deploy.internal.selftest.load.replaced_data import ReplacedData
from trivet_deploy.internal.selftest.load.workloads import DELETE, TORN, TTL_MS, WORKLOADS, Workload
from trivet_deploy.internal.selftest.system import GROUP, HEALED_LIMIT_MS, Deployment, System
from trivet_deploy.servers.simulated_host.clients import ClientMachine
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine
from trivet_deploy.servers.simulated_host.scheduler import Timer
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_wire.connection import ErrorReply
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.slots import key_slot
from trivet_wire.units import MS_PER_S

_PAUSE_MS: Final = 100
_WATCH_PAUSES: Final = 15
_WATCH_LIMIT_S: Final = 4
_READ_LIMIT_S: Final = 2
# Sentinels close the clients that connect within a second after their answer (docs/specification/synchronous.md).
_CONNECT_LIMIT_S: Final = 0.6
_RECONNECT_MS: Final = 20
# A sentinel asks each node for its INFO within this time.
_MOVED_LIMIT_MS: Final = 12_000
PERIOD_MS: Final = 25
TIMEOUT_MS: Final = 4000
# For each node: so many reads, and so many writes.
_WAITING_MAX: Final = 8
_ASKS_MAX: Final = 2
# With two or three shards, the first tag belongs to the first shard, and the second one to the second.
_TAGS: Final = {int(key_slot(tag.encode())): tag for tag in ("b", "ac")}
_TICK_S: Final = 1e-9
# The workloads with long connections.
_WATCHER: Final = "long watch"
_READER: Final = "sentinel reader"


def key_in(slot: int, name: str) -> str:
    """Return a key in one of the slots of a load."""
    return f"{{{_TAGS[slot]}}}{name}"


async def watch_missing_key(system: System, links: Links, node: SimulatedNode, key: str) -> bool:
    """Watch a key, and write it later, wherever its slot is then. Return whether EXEC has shown the change.

    A node cannot know of a write on another node while it still claims the slot.
    """
    slot = key_slot(key.encode())
    with contextlib.suppress(OSError, TooSlowError, ErrorReply), links.machine.process.fail_after(_WATCH_LIMIT_S):
        link = await links.connect(node)
        with link.socket:
            await link.call(["WATCH", key])
            for _ in range(_WATCH_PAUSES):
                if node.claims(slot):
                    await link.machine.sleep(_PAUSE_MS)
            owner = next((each for each in (node, *system.nodes) if each.claims(slot)), node)
            if not node.is_primary:
                return False
            async with links.borrow(owner) as other:
                await other.call(["SET", key, "x"], ["DEL", key])
            *_, result = await link.exchange([["MULTI"], ["PING"], ["EXEC"]], 3)
            if isinstance(result, list):
                raise BrokenRule(f"missed change: EXEC has run on {node} after a write to {key} on {owner}")
            return result is None
    return False


class SentinelReader:
    """Reads where a sentinel has sent it, until the connection breaks, as redis-py's master_for() does."""

    def __init__(self, system: System, links: Links, history: Callable[[], History]) -> None:
        self._system = system
        self._links = links
        self._history = history
        # The node that answers its reads, and the history in which it connected.
        self._place: tuple[SimulatedNode, History] | None = None

    async def run(self, random: Random, count: Callable[[], None]) -> None:
        machine = self._links.machine
        while True:
            history, sentinel = self._history(), random.choice(self._system.sentinels)
            reply = await machine.call(sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP, limit_ms=2 * _PAUSE_MS)
            for node in self._system.nodes if isinstance(reply, list) else ():
                if node.address.encode() == reply[0]:
                    with contextlib.suppress(OSError, TooSlowError):
                        await self._read(node, history, count)
            self._place = None
            await machine.sleep(_RECONNECT_MS)

    async def _read(self, node: SimulatedNode, history: History, count: Callable[[], None]) -> None:
        host = self._links.machine.process
        with host.fail_after(_CONNECT_LIMIT_S):
            link = await self._links.connect(node)
        with link.socket:
            while True:
                with host.fail_after(_READ_LIMIT_S):
                    await link.exchange([["GET", "missing"]], 1)
                self._place = node, history
                count()
                # The end of the connection ends the pause.
                with host.cancel_scope(2 * _PAUSE_MS / 1000):
                    await link.exchange([], 1)

    def check(self, without: frozenset[Machine]) -> None:
        """With the promise, a reader leaves a replica. A sentinel that is gone cannot tell it. Raises BrokenRule."""

        def is_stuck() -> bool:
            place = self._place
            return (
                place is not None and place[1] is self._history() and place[1].has_promise and not place[0].is_primary
            )

        if not without and not self._system.world.run_until(lambda: not is_stuck(), _MOVED_LIMIT_MS, _PAUSE_MS):
            raise BrokenRule(
                f"reader on a replica: a client of the sentinels stays on {self._place and self._place[0]}"
            )


def choose_workloads(random: Random, shape: Deployment) -> list[str]:
    """Few workloads in a run let each of them meet the faults often. (Swarm testing)"""
    names = [name for name, each in WORKLOADS.items() if name != "log" and (each.fits_cluster or not shape.shards)]
    chosen = ["log", *random.sample(names, random.randint(2, 5))]
    chosen += [_WATCHER] * (random.random() < 0.5)
    return chosen + [_READER] * (shape.sentinels > 0 and not shape.shards)


class Load:
    """Without `workloads`, the seed picks some. `counts` has the successful operations of each.

    With `has_sessions`, most random requests use a session while the promise holds, and have no time limit.
    Others wait for TIMEOUT_MS, and some of them for `patience_ms` more, so that their connections outlast a slow step.
    """

    def __init__(self, system: System, workloads: Sequence[str] = (), *, has_sessions: bool = False) -> None:
        self.system = system
        self.world = system.world
        self.machine = ClientMachine(self.world, "clients", "127.4.0.1", system.password)
        self.slots = list(_TAGS)[: max(1, system.shape.shards)]
        self.counts: Counter[str] = Counter()
        self.patience_ms = 0
        self.histories = [History("0", system.mode == "sync")]
        self._random = self.world.random_for("load")
        names = list(workloads) or choose_workloads(self._random, system.shape)
        self.workloads = [WORKLOADS[name] for name in names if name in WORKLOADS]
        self._links = Links(self.machine)
        self._has_sessions = has_sessions
        self.sessions = SessionLinks(self.machine, system, lambda: self.history)
        self.conditions = Conditions(system)
        self.losses = Losses(system, self.conditions)
        self.replaced_data = ReplacedData(system)
        self._reader = SentinelReader(system, self._links, lambda: self.history)
        if _READER in names:
            self.machine.begin(self._reader.run(self._random, partial(self.counts.update, [_READER])))
        for slot in self.slots if _WATCHER in names else ():
            self.machine.begin(self._watch(slot))
        self._waiting: Counter[tuple[SimulatedNode, bool]] = Counter()
        self._values = itertools.count(FIRST_VALUE)
        self._ticks = itertools.count()
        self._timer: Timer | None = None

    @property
    def history(self) -> History:
        return self.histories[-1]

    def start(self) -> None:
        """Send random requests until stop()."""
        self.stop()
        random = self._random
        self._timer = self.world.after(random.uniform(0, 2 * PERIOD_MS), self.start)
        self._send_to_all(random.choice(self.workloads), random.choice(self.slots), is_write=random.random() < 0.55)

    def _send_to_all(self, workload: Workload, slot: int, *, is_write: bool, but: Machine | None = None) -> None:
        for node in self.primaries(slot) if self._timer is not None else ():
            # After the thaw, such a write would hold the reads of its key, which could show an old value.
            hides_reads = is_write and node.clock.has_fault and not node.is_running
            if node is not but and not hides_reads and self._waiting[node, is_write] < _WAITING_MAX:
                in_session = self._has_sessions and workload.fits_session and self.sessions.should_use()
                self.send(node, workload, slot, is_write=is_write, in_session=in_session)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def void_promise(self) -> None:
        """Allow the loss of acknowledged writes from now on."""
        self._begin_history(has_promise=False)

    def renew_promise(self) -> None:
        """Demand linearizability from now on, with new keys."""
        self._begin_history(has_promise=True)

    def _begin_history(self, *, has_promise: bool) -> None:
        if has_promise != self.history.has_promise:
            self.history.close()
            self.histories.append(History(str(len(self.histories)), has_promise))

    def primaries(self, slot: int) -> list[SimulatedNode]:
        return [node for node in self.system.nodes if node.claims(slot)]

    def request(self, node: SimulatedNode, kind: Kind, slot: int | None = None) -> Operation:
        """Send one request for the plain log or register of a slot. The result gets its reply or an error later."""
        workload = WORKLOADS["log" if kind in (Kind.APPEND, Kind.READ) else "register"]
        return self.send(node, workload, self.slots[0] if slot is None else slot, is_write=kind in WRITES)

    def send(
        self, node: SimulatedNode, workload: Workload, slot: int, *, is_write: bool, in_session: bool = False
    ) -> Operation:
        key = key_in(slot, f"{workload.name}:{self.history.name}")
        kind, value = (workload.write_kind, str(next(self._values))) if is_write else (workload.read_kind, None)
        template = self._random.choice(workload.writes if is_write else workload.reads)
        value = None if template == DELETE else value
        operation = Operation(node.name, kind, key, slot, value, self._now_s())
        self.history.add(operation, workload.check)
        if workload.name == "log" and is_write:
            self.replaced_data.add(operation)
            if not self.history.has_promise:
                self.losses.add(operation)
        self._waiting[node, is_write] += 1
        self.machine.begin(self._run(self.sessions if in_session else self._links, node, workload, operation, template))
        return operation

    def _now_s(self) -> float:
        """A request that follows a reply in the same microsecond is later than it."""
        return self.world.now_ms / MS_PER_S + next(self._ticks) * _TICK_S

    async def _run(
        self, links: Links, node: SimulatedNode, workload: Workload, operation: Operation, template: str
    ) -> None:
        is_write = operation.kind in WRITES
        # If all requests were patient, a few dead connections would end the load on a node.
        limit_ms = TIMEOUT_MS + (self.patience_ms if 2 * self._waiting[node, is_write] <= _WAITING_MAX else 0)
        try:
            with self.machine.process.fail_after(limit_ms / MS_PER_S if links is self._links else math.inf):
                await self._follow_asks(links, node, workload, operation, template)
            operation.ended_s = self._now_s()
        except ErrorReply as error:
            operation.error, operation.ended_s = str(error), self._now_s()
        except TooSlowError:
            operation.error = "timeout"
        except OSError as error:
            operation.error = str(error)
        self._waiting[node, is_write] -= 1
        if operation.succeeded:
            self.counts[workload.name] += 1
            if is_write:
                self._send_to_all(workload, operation.slot, is_write=False, but=node)
            if is_write and workload.check is check_expiry:
                # This read comes before the node's own search finds the expired data.
                self.world.after(TTL_MS + 2, partial(self._send_to_all, workload, operation.slot, is_write=False))

    async def _watch(self, slot: int) -> None:
        while True:
            await self.machine.sleep(2 * PERIOD_MS)
            if self._timer is not None and (nodes := self.primaries(slot)):
                key = key_in(slot, f"missing:{next(self._values)}")
                if await watch_missing_key(self.system, self._links, self._random.choice(nodes), key):
                    self.counts[_WATCHER] += 1

    async def _follow_asks(
        self, links: Links, node: SimulatedNode, workload: Workload, operation: Operation, template: str
    ) -> None:
        for asks in range(_ASKS_MAX + 1):
            async with links.borrow(node) as link:
                link.is_asking, link.value = asks > 0, str(operation.argument or "").encode()
                operation.worker = node.name
                self.losses.note_receiver(operation, node)
                try:
                    operation.result = await workload.run(link, operation, template)
                    return
                except ErrorReply as error:
                    text = str(error)
            address = text.rsplit(maxsplit=1)[-1].rpartition(":")[0] if text.startswith("ASK ") else ""
            node = next((each for each in self.system.nodes if each.address == address), node)
            if node.address != address:
                break
        operation.error = text

    def check(self, without: frozenset[Machine] = frozenset()) -> None:
        """Check a whole system: all keys are served, what clients have seen, and the replicas. Raises BrokenRule."""
        self.stop()
        self.wait_until_served(without)
        self.sessions.check(without)
        self.check_histories()
        nodes = [node for node in self.system.nodes if node not in without]
        check_copies(self.system, nodes)
        self.losses.check(nodes)
        self.replaced_data.check()
        self._reader.check(without)

    def wait_until_served(self, without: frozenset[Machine], meanwhile: Callable[[], object] = lambda: None) -> None:
        """Run until all keys are served. The nodes `without` may still claim slots that another one serves."""
        end_ms = self.world.now_ms + HEALED_LIMIT_MS
        while defect := self._unserved(without):
            if self.world.now_ms > end_ms:
                raise BrokenRule(f"not served: {defect}")
            meanwhile()
            self.world.run(200)

    def check_histories(self) -> None:
        if torn := [line for line in self.world.timeline if TORN in line.text]:
            raise BrokenRule(f"torn script: {torn[0]}")
        for history in self.histories:
            history.check()

    def _unserved(self, without: frozenset[Machine]) -> str:
        """Read, write and read each key. Return what has failed; empty if nothing has."""
        workloads = dict.fromkeys([*self.workloads, WORKLOADS["log"], WORKLOADS["register"]])
        for is_write in (False, True, False):
            sent: list[Operation] = []
            for slot in self.slots:
                nodes = [node for node in self.primaries(slot) if node not in without] or self.primaries(slot)
                if len(nodes) != 1:
                    return f"slot {slot} has the primaries {nodes}"
                sent += [self.send(nodes[0], workload, slot, is_write=is_write) for workload in workloads]
            while not all(each.succeeded or each.error for each in sent):
                self.world.run(2)
            if failed := [each for each in sent if each.error]:
                return describe(failed[0])
        return ""
