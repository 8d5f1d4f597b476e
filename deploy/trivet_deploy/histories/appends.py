"""Checks a list to which clients have appended, against what they have read. No two appends have the same value."""

from collections import Counter
from collections.abc import Callable, Sequence

import attrs

from trivet_deploy.histories.operations import Operation
from trivet_deploy.histories.running_maximum import RunningMaximum

# A read that has succeeded, and the values that it has returned.
Read = tuple[Operation, Sequence[str]]


@attrs.frozen
class ListCheck:
    """All are empty if a single server explains the operations.

    lost        acknowledged appends that the last read lacks, or that are not where their replies said
    doubled     values that a read has more than once
    diverged    reads that are no beginning of the list
    outdated    operations that found the list shorter than another one had left it before they began, with that one
    """

    lost: list[Operation]
    doubled: list[str]
    diverged: list[Operation]
    outdated: list[tuple[Operation, Operation]]


def check_list(
    appends: Sequence[Operation], reads: Sequence[Read], length_after: Callable[[Operation], float | None] | None = None
) -> ListCheck:
    """`reads` are in the order of their starts. `length_after` returns the length that a reply has named, if any."""
    last_read_s, last = (reads[-1][0].started_s, list(reads[-1][1])) if reads else (0, [])
    whole = max((list(values) for _, values in reads if list(values[: len(last)]) == last), key=len, default=[])
    lengths = {value: index + 1 for index, value in reversed(list(enumerate(whole)))}
    # The operations with a known place, each with the length of the list before and after it.
    placed: list[tuple[Operation, float, float]] = []
    lost = []
    for append in appends:
        found = lengths.get(str(append.argument))
        named = length_after(append) if length_after and append.succeeded else None
        length = found if named is None else named
        is_due = append.acknowledged_s < last_read_s or (named is not None and named <= len(whole))
        if is_due and (found is None or found != length):
            lost.append(append)
        if length is not None:
            placed.append((append, length - 1, length))
    placed += [(read, len(values), len(values)) for read, values in reads]
    return ListCheck(
        lost,
        doubled=list(dict.fromkeys(value for _, values in reads for value in doubled_values(values))),
        diverged=[read for read, values in reads if whole[: len(values)] != list(values)],
        outdated=_outdated(sorted(placed, key=lambda each: each[1])),
    )


def doubled_values(values: Sequence[str]) -> list[str]:
    return [value for value, count in Counter(values).items() if count > 1]


def _outdated(placed: Sequence[tuple[Operation, float, float]]) -> list[tuple[Operation, Operation]]:
    longest = RunningMaximum((operation.acknowledged_s, after) for operation, _, after in placed)
    by_length: dict[float, Operation] = {}
    for operation, _, after in sorted(placed, key=lambda each: each[0].acknowledged_s):
        by_length.setdefault(after, operation)
    lengths = ((later, before, longest.before(later.started_s)) for later, before, _ in placed)
    return [(later, by_length[length]) for later, before, length in lengths if length is not None and length > before]
