"""The earlier answers of nodes, by question and fingerprint."""

import contextlib
from collections.abc import Callable, Hashable
from typing import Any, Final, TypeVar, cast

T = TypeVar("T")

_ANSWERS_MAX: Final = 256


class Answers:
    def __init__(self) -> None:
        self._known: dict[tuple[object, Hashable], Any] = {}

    def recall(self, question: object, look: Callable[[], Hashable], ask: Callable[[], T]) -> T:
        """Return ask(), or the answer that it gave with the same fingerprint. look() returns that, or None."""
        before = look()
        if before is None:
            return ask()
        with contextlib.suppress(KeyError):
            return cast(T, self._known[question, before])
        answer = ask()
        if look() == before:
            if len(self._known) >= _ANSWERS_MAX:
                self._known = {}
            self._known[question, before] = answer
        return answer
