"""Chooses the primary from the reports of the sentinels.

Each failover has a higher configuration epoch than all before it. So the report with the highest epoch counts, however
many sentinels are behind, and it still counts when its sentinel falls silent. Among equal epochs the most frequent
address wins, and then the current one.

Epochs begin again if an operator sets the sentinels up anew. So the report of a silent sentinel ends after a while, if
a majority of the sentinels answers. The first choice waits for a majority, or until each sentinel has been tried.
"""

from typing import Final

import attrs

from trivet_wire.addresses import Address

SILENT_REPORT_MS: Final = 30_000


@attrs.frozen
class _Report:
    primary: Address
    epoch: int
    at_ms: int


class PrimaryChoice:
    """`address` is the chosen primary, or None before the first choice."""

    def __init__(self, sentinels: int) -> None:
        self.address: Address | None = None
        self._sentinels = sentinels
        self._reports: dict[Address, _Report] = {}
        self._tried: set[Address] = set()

    def report(self, sentinel: Address, primary: Address, epoch: int, now_ms: int) -> None:
        self._reports[sentinel] = _Report(primary, epoch, now_ms)
        self.tried(sentinel, now_ms)

    def tried(self, sentinel: Address, now_ms: int) -> None:
        """Note that a sentinel was asked, with or without an answer."""
        self._tried.add(sentinel)
        reports = list(self._reports.values())
        recent = [report for report in reports if now_ms - report.at_ms < SILENT_REPORT_MS]
        if 2 * len(recent) > self._sentinels:
            self._choose(recent)
        elif reports and len(self._tried) == self._sentinels:
            self._choose(reports)

    def _choose(self, reports: list[_Report]) -> None:
        epoch = max(report.epoch for report in reports)
        named = [report.primary for report in reports if report.epoch == epoch]
        self.address = max(named, key=lambda address: (named.count(address), address == self.address))
