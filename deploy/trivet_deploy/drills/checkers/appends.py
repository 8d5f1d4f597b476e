"""Compares lists with the appends of the workers."""

import math
from collections.abc import Sequence

import attrs

from trivet_deploy.drills.recording import Recording
from trivet_deploy.histories.appends import check_list
from trivet_deploy.histories.operations import Kind, Operation


@attrs.frozen
class AppendCheck:
    """One list.

    lost         acknowledged values that are missing
    doubled      values that occur more than once
    reordered    values that stand before another one that had been acknowledged before they were sent
    """

    key: str
    acknowledged: int
    lost: list[str]
    doubled: list[str]
    reordered: list[str]


def check_appends(recording: Recording) -> list[AppendCheck]:
    """Check all lists that could be read at the end."""
    return [
        _check(key, operations, recording.final_values[key] or [])
        for key, operations in recording.operations_by_key(Kind.APPEND).items()
        if key in recording.final_values
    ]


def _check(key: str, operations: Sequence[Operation], final: Sequence[str]) -> AppendCheck:
    read = Operation("final state", Kind.READ, key, operations[0].slot, None, math.inf, math.inf)
    found = check_list(operations, [(read, final)])
    return AppendCheck(
        key,
        sum(operation.succeeded for operation in operations),
        lost=[str(append.argument) for append in found.lost],
        doubled=found.doubled,
        reordered=[str(later.argument) for later, _ in found.outdated],
    )
