"""Holds back the reports of subtests, which pytest logs while the test still runs. Only those of one run count."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator
from typing import Any

import pytest


class _Hooks:
    def __init__(self, hooks: object, take: Callable[[pytest.TestReport], None]) -> None:
        self._hooks = hooks
        self.pytest_runtest_logreport = lambda report: take(report)  # noqa: PLW0108 (the caller names the argument)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._hooks, name)


@contextlib.contextmanager
def reports_held(item: pytest.Item, take: Callable[[pytest.TestReport], None]) -> Iterator[dict[object, int]]:
    """Pass the reports of subtests to `take`. The result is filled at the end, and is for count_failures()."""
    session, counts = item.session, _failure_counts(item)
    hooks_for, before, after = session.gethookproxy, dict(counts), dict[object, int]()
    vars(session)["gethookproxy"] = lambda path: _Hooks(hooks_for(path), take)
    try:
        yield after
    finally:
        del vars(session)["gethookproxy"]
        after.update(counts)
        counts.clear()
        counts.update(before)


def count_failures(item: pytest.Item, counts: dict[object, int]) -> None:
    """Let the failed subtests of a run fail their test."""
    _failure_counts(item).update(counts)


def _failure_counts(item: pytest.Item) -> dict[object, int]:
    """pytest counts the failed subtests of each test since version 9."""
    key = getattr(sys.modules.get("_pytest.subtests"), "failed_subtests_key", None)
    return {} if key is None else item.config.stash.get(key, {})
