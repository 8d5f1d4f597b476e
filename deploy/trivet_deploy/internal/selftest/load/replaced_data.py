"""Checks that no node destroys the last copy of an acknowledged write to the plain log.

losses.py lets a shard stop serving a write for many reasons. None of them counts here: the write must still be on some
node, or in a file that a node has set aside. Only three events may end its last copy:

    a node restarts without it                  losses.py checks that it did not need to be saved yet
    a node loses its disk, or is removed
    a node deletes a file, and still has as many as `replica-replaced-files` says. That may be the new file

A cache without files is exempt.
"""

import io
from collections.abc import Iterable
from functools import partial
from typing import Final

import attrs

from trivet_deploy.histories.operations import Operation
from trivet_deploy.internal.selftest.load.copies import log_in
from trivet_deploy.internal.selftest.load.history import describe, entries
from trivet_deploy.internal.selftest.system import System
from trivet_deploy.servers.simulated_host.disk import HOME
from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_node.keyspace.databases import new_staging_keyspace
from trivet_node.persistence.rdb_reader import KEEP_EXPIRED, RdbReader
from trivet_node.server.state import Server
from trivet_node.values.strings import string_bytes
from trivet_wire.replaced_files import Replaced, kind_of

_PREFIXES: Final = ("replaced-", "foreign-")
_KEYS_PER_STEP: Final = 1000


@attrs.define
class _Holdings:
    """What a node had when it was last seen: its logs by key, and the values in each file that it has set aside."""

    server: Server | None = None
    dirty: int = -1
    logs: dict[str, str] = attrs.field(factory=dict)
    directory: object = None
    files: dict[str, set[str]] = attrs.field(factory=dict)

    def values(self) -> set[str]:
        return _values(self.logs.values()).union(*self.files.values())


class ReplacedData:
    def __init__(self, system: System) -> None:
        self._system = system
        self._writes: list[Operation] = []
        self._keys: set[str] = set()
        self._holdings: dict[SimulatedNode, _Holdings] = {}
        # For each value whose last copy has ended without an excuse: the node and the time.
        self._destroyed: dict[str, tuple[SimulatedNode, float]] = {}
        # Of those, the values that a node still tries to write to its failed disk.
        self._unsaved: dict[SimulatedNode, set[str]] = {}
        self._restarted_without: set[str] = set()
        if system.shape.has_files:
            system.world.step_watchers.append(self._note_step)

    def add(self, write: Operation) -> None:
        """Let check() demand a copy of a write to a plain log, if it gets acknowledged."""
        if self._system.shape.has_files:
            self._writes.append(write)
            self._keys.add(write.key)
            self._watch_new_nodes()

    def check(self) -> None:
        """Raises BrokenRule."""
        for node in self._holdings:
            self._look_at(node)
            self._look_at_files(node)
        kept = self._kept().union(*(values for node, values in self._unsaved.items() if _still_writes(node)))
        for write in self._writes:
            if write.succeeded and write.argument not in kept and str(write.argument) in self._destroyed:
                node, time_ms = self._destroyed[str(write.argument)]
                raise BrokenRule(f"not set aside: {node} has destroyed {describe(write)} at {time_ms:.0f} ms")

    def _watch_new_nodes(self) -> None:
        for node in self._system.nodes:
            if node not in self._holdings:
                self._holdings[node] = _Holdings()
                node.watchers.append(partial(self._look_at, node))

    def _note_step(self, node: Machine, _: str) -> None:
        """A crash at a step must not look as if the restart had lost the data."""
        self._watch_new_nodes()
        if isinstance(node, SimulatedNode) and node in self._holdings:
            self._look_at(node)

    def _look_at(self, node: SimulatedNode) -> None:
        held = self._holdings[node]
        if not node.is_ready or (held.server is node.server and held.dirty == node.server.keyspace.dirty):
            return
        before, has_restarted = held.logs, held.server is not node.server
        held.server, held.logs = node.server, {key: log_in(node.server, key) for key in self._keys}
        # A snapshot that fills an empty node counts as no change.
        held.dirty = int(node.server.keyspace.dirty) if any(held.logs.values()) else -1
        if self._restarted_without and node.is_primary:
            self._restarted_without -= _values(held.logs.values())
        if has_restarted:
            for value in self._unsaved.pop(node, ()):
                self._destroyed.pop(value, None)
            self._look_at_files(node)
            self._note_restart(node, _values(before.values()))
        elif changed := [log for key, log in before.items() if not held.logs[key].startswith(log)]:
            older = set(held.files)
            self._look_at_files(node)
            lost = set() if _is_at_limit(node, older & set(held.files)) else self._note_end(node, _values(changed))
            if _still_writes(node):
                self._unsaved.setdefault(node, set()).update(lost)

    def _note_restart(self, node: SimulatedNode, values: set[str]) -> None:
        """Keys that have moved here can still be on a replica of their source, which must apply their deletion."""
        shard = self._system.shard_of(node) if node in self._system.nodes else []
        keepers = [held for each, held in self._holdings.items() if each in shard or each.is_primary]
        self._restarted_without |= values.difference(*(held.values() for held in keepers))

    def _look_at_files(self, node: SimulatedNode) -> None:
        held, directory = self._holdings[node], node.storage.find(HOME)
        before = held.files if directory is held.directory else {}
        files = {name: data for name, data in node.storage.files().items() if name.startswith(_PREFIXES)}
        held.directory = directory
        held.files = {name: before.get(name) or self._read(node.server, data) for name, data in files.items()}
        for value in set[str]().union(*held.files.values()) & self._unsaved.get(node, set()):
            self._destroyed.pop(value, None)
        for name in before.keys() - files.keys():
            if len(files) < node.server.config.replica_replaced_files:
                self._note_end(node, before[name])

    def _note_end(self, node: SimulatedNode, values: set[str]) -> set[str]:
        """A node no longer has some values in one place. Return those that are nowhere else."""
        lost = values - self._restarted_without - self._kept() if node in self._system.nodes else set()
        self._destroyed |= dict.fromkeys(lost, (node, self._system.world.now_ms))
        return lost

    def _kept(self) -> set[str]:
        """Nodes that are down count with what they had last."""
        running = [node.server for node in self._holdings if node.is_ready]
        current = _values(log_in(server, key) for server in running for key in self._keys)
        return current.union(*(held.values() for held in self._holdings.values()))

    def _read(self, server: Server, data: bytes) -> set[str]:
        keyspace = new_staging_keyspace(server.keyspace)
        reader = RdbReader(io.BytesIO(data).read, keyspace, server.encoding_limits, KEEP_EXPIRED)
        while reader.step(_KEYS_PER_STEP):
            pass
        logs = (string_bytes(keyspace.database(0).find_raw(key.encode())) for key in self._keys)
        return _values(log.decode() for log in logs if log)


def _is_at_limit(node: SimulatedNode, names: set[str]) -> bool:
    """Return whether earlier files with lost writes leave no room. A new one with fewer writes then goes at once."""
    kinds = [kind_of(name) for name in names if name.startswith("replaced-")]
    return 0 < node.server.config.replica_replaced_files <= kinds.count(Replaced.WRITES)


def _still_writes(node: SimulatedNode) -> bool:
    """Return whether a primary holds the keys of lost slots in memory, because its disk has refused them."""
    return node.server.drivers.replaced_data.has_unwritten_slots()


def _values(logs: Iterable[str]) -> set[str]:
    return {value for log in logs for value in entries(log)}
