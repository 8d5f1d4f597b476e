"""Notices when a test begins or ends to mock the time of day.

While a mock is active, the helper must ask the owner for the time before each request, which costs more than the
request. At all other times it reads its own clock. So the helper must learn of a mock before the test continues:

- freezegun, mock and monkeypatch assign to `time.time`. The module gets a subclass that reports the assignment.
- time-machine changes functions in C, by two calls that are wrapped.
"""

import importlib
import sys
import time
from collections.abc import Callable
from types import ModuleType
from typing import Any, Final

from trivet_deploy.testing.in_process.embedded.time_of_day import is_followed


class ClockMocks:
    """`changes` grows whenever a mock that the servers follow begins or ends."""

    def __init__(self) -> None:
        self.changes = 0
        self.is_active = False
        self._is_ignored = self._is_travelling = self._is_blind = False
        self._tell: Callable[[], None] | None = None

    @property
    def needs_questions(self) -> bool:
        """Whether the helper must ask for the time. It always must if a mock could begin unnoticed."""
        return self.is_active or (self._is_blind and not self._is_ignored)

    def ignore(self, is_ignored: bool) -> None:
        """Let all embedded servers use the real clock, or follow mocks again."""
        self._is_ignored = is_ignored
        self.examine()

    def watch(self, tell: Callable[[], None]) -> None:
        """Call `tell` when `needs_questions` may have changed. Only the first call has an effect."""
        if self._tell is not None:
            return
        self._tell = tell
        self._is_blind = type(time) is not ModuleType
        if not self._is_blind:
            time.__class__ = _WatchedModule
        try:
            core: Any = importlib.import_module("_time_machine")
            core.patch, core.unpatch = self._reporting(core.patch, True), self._reporting(core.unpatch, False)
            self._is_travelling = "time_machine" in sys.modules and bool(sys.modules["time_machine"].traveller_stack)
        except (ImportError, AttributeError):
            self._is_blind = True
        self.examine()

    def examine(self) -> None:
        is_active = not self._is_ignored and (self._is_travelling or is_followed(time.time))
        if self._tell is not None and (is_active != self.is_active or self._is_blind):
            self.changes += is_active != self.is_active
            self.is_active = is_active
            self._tell()

    def _reporting(self, original: Callable[..., object], is_travelling: bool) -> Callable[..., object]:
        def call(*arguments: object, **options: object) -> object:
            result = original(*arguments, **options)
            self._is_travelling = is_travelling
            self.examine()
            return result

        return call


class _WatchedModule(ModuleType):
    def __setattr__(self, name: str, value: object) -> None:
        super().__setattr__(name, value)
        if name == "time":
            CLOCK_MOCKS.examine()

    def __reduce__(self) -> tuple[Any, ...]:
        """cloudpickle and dill recognize only the exact type of modules."""
        return importlib.import_module, (self.__name__,)


CLOCK_MOCKS: Final = ClockMocks()
