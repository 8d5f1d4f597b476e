"""What clients have seen, and the checks of that alone.

No two writes have the same value. In any mode, a write that got an error has not run, and none has run twice or in
part. With the promise of `replication-mode sync`, each key also passes one of the public checks of this file.
"""

import math
from collections.abc import Callable
from copy import copy
from typing import Final

from trivet_deploy.histories import linearizability
from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.simulation.host.machine import BrokenRule

# A value has six digits. In a log, a comma follows. An append's result is the log's new length in these characters.
FIRST_VALUE: Final = 100_000
ENTRY_LENGTH: Final = 7
WRITES: Final = (Kind.APPEND, Kind.REGISTER_WRITE)

Check = Callable[[list[Operation]], None]


class History:
    """The operations on the keys whose names end with `name`, in the order of their starts.

    An operation with an error and an end was refused. One with an error and no end got no reply, and may have run.
    """

    def __init__(self, name: str, has_promise: bool) -> None:
        self.name = name
        self.has_promise = has_promise
        self.operations: dict[str, list[Operation]] = {}
        self._checks: dict[str, Check] = {}

    def add(self, operation: Operation, check: Check) -> None:
        self.operations.setdefault(operation.key, []).append(operation)
        self._checks[operation.key] = check

    @property
    def acknowledged_writes(self) -> int:
        return sum(each.succeeded and each.kind in WRITES for found in self.operations.values() for each in found)

    def close(self) -> None:
        """Let replies that arrive from now on not count."""
        self.operations = {key: list(map(copy, found)) for key, found in self.operations.items()}

    def check(self) -> None:
        """Check all operations so far. Raises BrokenRule."""
        for key, operations in self.operations.items():
            _check_once(operations)
            if self.has_promise:
                self._checks[key](operations)


def entries(log: object) -> list[str]:
    return str(log or "").removesuffix(",").split(",") if log else []


def describe(operation: Operation) -> str:
    return (
        f"{operation.kind} {operation.key} {operation.argument or ''} on {operation.worker}, "
        f"{operation.started_s:.3f}-{operation.ended_s or 0:.3f} s: {operation.error or str(operation.result)[-30:]}"
    )


def _is_refused(operation: Operation) -> bool:
    return operation.error != "" and operation.ended_s is not None


def _check_once(operations: list[Operation]) -> None:
    seen: set[str] = set()
    for read in operations:
        if read.kind not in WRITES:
            found = entries(read.result)
            if any(len(entry) != ENTRY_LENGTH - 1 for entry in found):
                raise BrokenRule(f"torn script: {describe(read)}")
            if len(set(found)) != len(found):
                raise BrokenRule(f"repeated write: {describe(read)}")
            seen.update(found)
    for write in operations:
        if _is_refused(write) and write.argument in seen:
            raise BrokenRule(f"refused write has run: {describe(write)}")


def check_register(operations: list[Operation]) -> None:
    """Each write replaces the value, or deletes it. The operations are linearizable."""
    result = linearizability.check_register("", [each for each in operations if not _is_refused(each)])
    if not result.is_decided:
        raise BrokenRule(f"undecided: {operations[0].key} has too many possible orders")
    if result.unexplained is not None:
        raise BrokenRule(f"not linearizable: {describe(result.unexplained)}")


def check_expiry(operations: list[Operation]) -> None:
    """Values go away at any time. One that a read has shown as gone does not return."""
    reads = [(each, entries(each.result)) for each in operations if each.kind not in WRITES and each.succeeded]
    known_s = {str(each.argument): each.acknowledged_s for each in operations if each.kind in WRITES}
    last_reads = {}
    for read, values in reads:
        for value in values:
            known_s[value], last_reads[value] = min(known_s[value], read.acknowledged_s), read
    for value, last in last_reads.items():
        for read, values in reads:
            if known_s[value] < read.started_s and read.acknowledged_s < last.started_s and value not in values:
                raise BrokenRule(f"expired data returns: {value} in {describe(last)} after {describe(read)}")


def check_queue(operations: list[Operation]) -> None:
    """A read removes the oldest value. Each value goes to one read, which may be one without a reply."""
    pops = [each for each in operations if each.kind not in WRITES and not _is_refused(each)]
    popped: set[str] = set()
    for pop in pops:
        if not popped.isdisjoint(entries(pop.result)):
            raise BrokenRule(f"popped twice: {describe(pop)}")
        popped.update(entries(pop.result))
    pushes = [each for each in operations if each.kind in WRITES]
    # Each value that was acknowledged before this time has left the queue.
    emptied_s = max(
        [pop.started_s for pop in pops if pop.succeeded and not pop.result]
        + [push.started_s for push in pushes if push.argument in popped],
        default=-math.inf,
    )
    missing = [push for push in pushes if push.acknowledged_s < emptied_s and push.argument not in popped]
    if len(missing) > sum(not pop.succeeded for pop in pops):
        raise BrokenRule(f"lost write: {describe(missing[-1])}")


def check_log(operations: list[Operation]) -> None:
    """Each write appends its value.

    A read has each append that was acknowledged, or was read, before the read began. All reads agree on the order, and
    an append is where its reply said.
    """
    operations = [each for each in operations if each.succeeded]
    reads = [each for each in operations if each.kind == Kind.READ]
    logs = [str(read.result or "") for read in reads]
    longest = max((log for log in logs if log.startswith(logs[-1])), key=len, default="")
    last_read_s = reads[-1].started_s if reads else 0
    # The operations with a known place, each with the length of the log before and after it.
    placed = []
    for each in operations:
        if each.kind == Kind.READ:
            placed.append((each, len(str(each.result or "")), len(str(each.result or ""))))
            continue
        found = longest.find(f"{each.argument},")
        end = each.result if isinstance(each.result, int) else found + ENTRY_LENGTH if found >= 0 else None
        is_covered = each.acknowledged_s < last_read_s or (end is not None and end <= len(longest))
        if is_covered and (found < 0 or found + ENTRY_LENGTH != end):
            raise BrokenRule(f"lost write: {describe(each)}")
        if end is not None:
            placed.append((each, end - ENTRY_LENGTH, end))
    for read, log in zip(reads, logs, strict=True):
        if not longest.startswith(log):
            raise BrokenRule(f"read of a lost write: {describe(read)}")
    ends = [(each.acknowledged_s, after, each) for each, _, after in placed]
    for later, before, _ in placed:
        for ended_s, after, earlier in ends:
            if after > before and ended_s < later.started_s:
                raise BrokenRule(f"old data: {describe(later)} after {describe(earlier)}")
