"""Checks whether the operations on a register are linearizable.

They are if each one can take effect at a single moment between its start and its end, so that every read returns the
latest value. The search is that of Wing and Gong: it tries the possible orders step by step, and remembers the states
that it has seen. A state is the set of operations that have taken effect, and the value.
"""

import math
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import Final

import attrs

from trivet_deploy.histories.operations import Kind, Operation

# The search gives up after so many states of one register, without coming further.
STATES_MAX: Final = 200_000


@attrs.frozen
class RegisterCheck:
    """The result for one register.

    `unexplained` is the first operation that fits into no order, or None if there is none. `is_decided` is false if the
    search gave up.
    """

    key: str
    operations: int
    unexplained: Operation | None
    is_decided: bool = True


def check_register(key: str, operations: Sequence[Operation], states_max: int = STATES_MAX) -> RegisterCheck:
    """Check the reads and writes of one key."""
    returned = {operation.result for operation in operations if operation.kind == Kind.REGISTER_READ}
    # A failed write may have taken effect or not. If no read has returned its value, both explain the results equally.
    relevant = [
        operation
        for operation in operations
        if operation.succeeded or (operation.kind == Kind.REGISTER_WRITE and operation.argument in returned)
    ]
    try:
        return RegisterCheck(key, len(operations), _Search(relevant, states_max).find_unexplained())
    except _SearchTooLong:
        return RegisterCheck(key, len(operations), None, is_decided=False)


class _SearchTooLong(Exception):
    """The search has seen too many states."""


class _Unread(Enum):
    """Stands for all values that no read has returned: no result depends on which of them the register has."""

    VALUE = auto()


_Value = str | int | _Unread | None


@attrs.frozen
class _State:
    """All operations before index `first` have taken effect, and those whose bits are set in `later`.

    Bit 0 stands for the operation `first`.
    """

    first: int
    later: int
    value: _Value

    def after(self, index: int, value: _Value) -> "_State":
        """Return the state when the operation `index` has taken effect."""
        first, later = self.first, self.later | 1 << (index - self.first)
        while later & 1:
            first, later = first + 1, later >> 1
        return _State(first, later, value)

    def count(self) -> int:
        return self.first + self.later.bit_count()


class _Search:
    def __init__(self, operations: Sequence[Operation], states_max: int) -> None:
        self._operations = sorted(operations, key=lambda operation: operation.started_s)
        self._ends = [operation.acknowledged_s for operation in self._operations]
        returned = {each.result for each in operations if each.kind == Kind.REGISTER_READ}
        self._effects: list[_Value] = [
            each.argument if each.argument in returned else _Unread.VALUE for each in self._operations
        ]
        self._states_max = states_max

    def find_unexplained(self) -> Operation | None:
        """Return None if there is an order. Else return the operation at which the longest partial order stops."""
        stack = [_State(0, 0, None)]
        seen = set(stack)
        longest, states_max = stack[0], self._states_max
        while stack:
            state = stack.pop()
            if self._is_complete(state):
                return None
            if state.count() > longest.count():
                longest, states_max = state, len(seen) + self._states_max
            following = [each for each in self._following(state) if each not in seen]
            seen.update(following)
            stack += following
            if len(seen) > states_max:
                raise _SearchTooLong
        return self._operations[min(self._waiting(longest), key=self._ends.__getitem__)]

    def _is_complete(self, state: _State) -> bool:
        """Return whether only writes without an acknowledgement are left."""
        return all(self._ends[index] == math.inf for index in self._candidates(state))

    def _following(self, state: _State) -> list[_State]:
        candidates = list(self._candidates(state))
        for index in candidates:
            operation = self._operations[index]
            if operation.kind == Kind.REGISTER_READ and operation.result == state.value:
                # A read that fits now changes nothing, so there is no reason to try it later.
                return [state.after(index, state.value)]
        # Of the writes with one effect, try only the one that ends first. An order that begins with another of them
        # stays valid if the two change places, because the other one may wait at least as long.
        writes: dict[_Value, int] = {}
        for index in sorted(candidates, key=self._ends.__getitem__):
            if self._operations[index].kind == Kind.REGISTER_WRITE:
                writes.setdefault(self._effects[index], index)
        # The search takes the last state first, and the most urgent write is the best guess.
        return [state.after(index, value) for value, index in reversed(writes.items())]

    def _candidates(self, state: _State) -> Iterator[int]:
        """Yield the operations that can take effect next: those that began before any other waiting one ended."""
        earliest_end_s = math.inf
        for index in self._waiting(state):
            if self._operations[index].started_s > earliest_end_s:
                return
            earliest_end_s = min(earliest_end_s, self._ends[index])
            yield index

    def _waiting(self, state: _State) -> Iterator[int]:
        """Yield the operations that have not taken effect, in the order of their starts."""
        for index in range(state.first, len(self._operations)):
            if not state.later >> (index - state.first) & 1:
                yield index
