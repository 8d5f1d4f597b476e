"""What clients have seen, and the checks of that alone.

No two writes have the same value. In any mode, a write that got an error has not run, and none has run twice or in
part. With the promise of `replication-mode sync`, each key also passes one of the public checks of this file.
"""

from collections.abc import Callable
from copy import copy
from typing import Final

from trivet_deploy.histories import appends, linearizability, removals
from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.servers.simulated_host.machine import BrokenRule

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
            if appends.doubled_values(found):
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
    if found := removals.returned_value(_writes(operations), _reads(operations)):
        value, gone, back = found
        raise BrokenRule(f"expired data returns: {value} in {describe(back)} after {describe(gone)}")


def check_queue(operations: list[Operation]) -> None:
    """A read removes the oldest value. Each value goes to one read, which may be one without a reply."""
    pops = _reads(operations)
    if pop := removals.repeated_pop(pops):
        raise BrokenRule(f"popped twice: {describe(pop)}")
    unanswered = sum(each.kind not in WRITES and not (each.succeeded or _is_refused(each)) for each in operations)
    if push := removals.lost_push(_writes(operations), pops, unanswered):
        raise BrokenRule(f"lost write: {describe(push)}")


def check_log(operations: list[Operation]) -> None:
    """Each write appends its value.

    A read has each append that was acknowledged, or was read, before the read began. All reads agree on the order, and
    an append is where its reply said.
    """
    found = appends.check_list([each for each in _writes(operations) if each.succeeded], _reads(operations), _length)
    if found.lost:
        raise BrokenRule(f"lost write: {describe(found.lost[0])}")
    if found.diverged:
        raise BrokenRule(f"read of a lost write: {describe(found.diverged[0])}")
    if found.outdated:
        later, earlier = found.outdated[0]
        raise BrokenRule(f"old data: {describe(later)} after {describe(earlier)}")


def _writes(operations: list[Operation]) -> list[Operation]:
    return [each for each in operations if each.kind in WRITES]


def _reads(operations: list[Operation]) -> list[appends.Read]:
    return [(each, entries(each.result)) for each in operations if each.kind not in WRITES and each.succeeded]


def _length(append: Operation) -> float | None:
    return append.result / ENTRY_LENGTH if isinstance(append.result, int) else None
