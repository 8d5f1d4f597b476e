"""Chooses the primary from the reports of the sentinels, and knows which of them answer.

Each failover has a higher configuration epoch than all before it. So the report with the highest epoch counts, however
many sentinels are behind, and it still counts when its sentinel falls silent. Among equal epochs the most frequent
address wins, and then the current one.

Epochs begin again if an operator sets the sentinels up anew. So the report of a silent sentinel ends after a while, if
a majority of the sentinels answers.

The first choice waits for a majority, because a minority may have missed a failover. A minority suffices once each
sentinel has been tried, and one has answered for MINORITY_WAIT_MS without seeing a second primary. In that time a
sentinel that has just returned hears from the others, and asks the nodes for their roles.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from trivet_wire.addresses import Address

SILENT_REPORT_MS: Final = 30_000
# Sentinels announce their configuration every two seconds.
MINORITY_WAIT_MS: Final = 3000
# The states of a sentinel in PROXY INFO. shell/sentinels.py has those for failures.
CONNECTING: Final = "connecting"
OK: Final = "ok"


@attrs.frozen
class _Report:
    primary: Address
    epoch: int
    at_ms: int


class PrimaryChoice:
    """`address` is the chosen primary, or None before the first choice."""

    def __init__(self, sentinels: Sequence[Address]) -> None:
        self.address: Address | None = None
        self._states: dict[Address, str] = dict.fromkeys(sentinels, CONNECTING)
        self._reports: dict[Address, _Report] = {}
        # Since when each sentinel has answered without a failure, and without seeing a second primary.
        self._sure_since_ms: dict[Address, int] = {}

    def report(self, sentinel: Address, primary: Address, epoch: int, now_ms: int, sees_rival: bool = False) -> None:
        """`sees_rival`: a node that the sentinel takes for a replica calls itself a primary."""
        self._states[sentinel] = OK
        self._reports[sentinel] = _Report(primary, epoch, now_ms)
        if sees_rival:
            self._sure_since_ms.pop(sentinel, None)
        else:
            self._sure_since_ms.setdefault(sentinel, now_ms)
        self._decide(now_ms)

    def failed(self, sentinel: Address, state: str, now_ms: int) -> None:
        """Note that a sentinel has not named a primary. `state` is one word for the reason."""
        self._states[sentinel] = state
        self._sure_since_ms.pop(sentinel, None)
        self._decide(now_ms)

    def info(self) -> dict[str, str]:
        """Return the fields of PROXY INFO about the sentinels."""
        states = list(self._states.values())
        fields = {"known_sentinels": str(len(states)), "answering_sentinels": str(states.count(OK))}
        for number, (sentinel, state) in enumerate(self._states.items()):
            fields[f"sentinel{number}"] = f"address={sentinel},status={state}"
        return fields

    def _decide(self, now_ms: int) -> None:
        reports = list(self._reports.values())
        recent = [report for report in reports if now_ms - report.at_ms < SILENT_REPORT_MS]
        if 2 * len(recent) > len(self._states):
            self._choose(recent)
        elif self.address is not None or self._minority_suffices(now_ms):
            self._choose(reports)

    def _minority_suffices(self, now_ms: int) -> bool:
        has_waited = any(now_ms - since_ms >= MINORITY_WAIT_MS for since_ms in self._sure_since_ms.values())
        return has_waited and CONNECTING not in self._states.values()

    def _choose(self, reports: list[_Report]) -> None:
        epoch = max(report.epoch for report in reports)
        named = [report.primary for report in reports if report.epoch == epoch]
        self.address = max(named, key=lambda address: (named.count(address), address == self.address))
