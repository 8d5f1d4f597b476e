"""All results of one recording."""

from enum import IntEnum, auto
from typing import Final

import attrs

from trivet_deploy.drills.checkers.application import Judgement, Result, has_crashed, has_failed, judge
from trivet_deploy.drills.checkers.availability import (
    Failover,
    Latencies,
    Outage,
    find_outages,
    measure_failovers,
    measure_latencies,
)
from trivet_deploy.drills.checkers.causes import Cause
from trivet_deploy.drills.checkers.consistency import (
    AppendCheck,
    CounterCheck,
    FencingCheck,
    acknowledged_writes,
    check_appends,
    check_counters,
    check_fencing,
    check_registers,
    double_primaries,
    lost_writes,
    stale_reads,
    unreadable_writes,
)
from trivet_deploy.drills.recording import ApplicationRecord, DoublePrimary, Recording
from trivet_deploy.histories.linearizability import RegisterCheck
from trivet_deploy.histories.operations import Operation

_SEE_REPORT: Final = "See the report."
_WITHOUT_VERDICT: Final = {
    Result.NOT_REACHED: ("no work met the fault", "Keep it busy, or add --probe."),
    Result.NOT_JUDGED: ("its traffic is not visible", "Add --probe or --check."),
}


class Severity(IntEnum):
    """How bad a drill is that has not passed. The worst sorts first."""

    EXITED = auto()
    NOT_RECOVERED = auto()
    WRONG_DATA = auto()
    HUNG = auto()
    ERRORS = auto()
    NO_VERDICT = auto()


@attrs.frozen
class Headline:
    """A drill that has not passed, in a few words each. `harm` is the `severity` as text, such as "hung for 10+ s"."""

    severity: Severity
    harm: str
    cause: str
    remedy: str


@attrs.frozen
class Findings:
    """The results of all checkers. `errors` counts the errors that the workers got, by text."""

    application: Judgement | None
    recording: Recording
    acknowledged_writes: int
    lost_writes: list[Operation]
    unreadable_writes: int
    unserved_slots: int
    stale_reads: list[Operation]
    registers: list[RegisterCheck]
    counters: list[CounterCheck]
    appends: list[AppendCheck]
    fencing: FencingCheck
    double_primaries: list[DoublePrimary]
    outages: list[Outage]
    failovers: list[Failover]
    latencies: list[Latencies]
    errors: dict[str, int]
    application_failures: list[str]

    @property
    def passed(self) -> bool:
        return self.have_servers_passed and not self.application_failures

    @property
    def have_servers_passed(self) -> bool:
        """Return whether all slots are served again, and no write is lost.

        Some scenarios always lose writes of the workers. Without WAIT, that does not fail the drill of an application.
        With synchronous replication, every anomaly fails the drill.
        """
        if self.recording.uses_sync and self.anomalies:
            return False
        if self.unreadable_writes or self.unserved_slots:
            return False
        return not self.lost_writes or (self.recording.application is not None and not self.recording.uses_wait)

    @property
    def advice(self) -> list[str]:
        """Return a line each for the likely cause of the application's failure and its remedy, if they are known."""
        if self.application is None or (advice := self.application.advice) is None:
            return []
        return [f"likely cause: {advice.explanation}", f"remedy: {advice.remedy}"]

    @property
    def headline(self) -> Headline | None:
        """Return None if the drill has passed."""
        judgement, record = self.application, self.recording.application
        if self.passed:
            return None
        if judgement is None or record is None or not self.application_failures:
            if self.unserved_slots or self.unreadable_writes:
                return Headline(Severity.NOT_RECOVERED, "not healed", "the servers do not serve all keys", _SEE_REPORT)
            return Headline(Severity.WRONG_DATA, self.anomalies[0], "the servers, not the application", _SEE_REPORT)
        severity, harm = _harm(judgement, record)
        if advice := judgement.advice:
            return Headline(severity, harm, advice.summary, advice.hint)
        return Headline(severity, harm, *_WITHOUT_VERDICT.get(judgement.result, (judgement.failures[0], _SEE_REPORT)))

    @property
    def anomalies(self) -> list[str]:
        """Return what the workers have seen that a single server would never show, or that could not be ruled out."""
        found = {
            "lost writes": self.lost_writes
            or any(each.lost for each in self.counters)
            or any(each.lost for each in self.appends),
            "stale reads": self.stale_reads,
            "repeated tokens": self.fencing.repeated_tokens,
            "writes with old tokens": self.fencing.stale_writes,
            "writes ran twice": any(each.surplus for each in self.counters)
            or any(each.doubled for each in self.appends),
            "not linearizable": any(each.unexplained for each in self.registers)
            or any(each.reordered for each in self.appends),
            "registers not checked": not all(each.is_decided for each in self.registers),
        }
        return [name for name, evidence in found.items() if evidence]

    @property
    def went_unnoticed(self) -> bool:
        """Return whether no operation has failed, and each counter shows exactly the increments of the workers."""
        return not self.errors and all(each.acknowledged == each.attempted == each.final for each in self.counters)

    @property
    def healed(self) -> bool:
        """Return whether writes succeed again after the first fault, and all slots are served."""
        return not self.unserved_slots and bool(self.failovers) and self.failovers[0].recovered_s is not None


def _harm(judgement: Judgement, record: ApplicationRecord) -> tuple[Severity, str]:
    if judgement.result is not Result.FAILED:
        return Severity.NO_VERDICT, str(judgement.result)
    run, check, wait = record.run, record.check, record.traffic.wait if record.traffic else None
    has_exited = run is not None and has_crashed(run) and not run.timed_out
    was_out_before = bool(judgement.missing) and wait is not None and not wait.has_exited
    check = None if record.has_lost_data else check
    is_out = bool(judgement.missing) or any(each.recovery_s is None for each in judgement.urls)
    failed = sum(bool(each.error) for each in record.probes)
    harms = [
        ((has_exited and not was_out_before) or judgement.cause is Cause.EXITED, Severity.EXITED, "exited"),
        (
            is_out and judgement.cause is not Cause.STAYS_AWAY,
            Severity.NOT_RECOVERED,
            f"not back in {wait.timeout_s:g} s" if wait else "not back",
        ),
        (check is not None and has_failed(check), Severity.WRONG_DATA, "check failed"),
        (any(each.hangs for each in judgement.urls), Severity.HUNG, f"hung for {record.probe_timeout_s:g}+ s"),
        (is_out, Severity.ERRORS, f"away for {wait.timeout_s if wait else 0:g}+ s"),
        (True, Severity.ERRORS, f"{failed} error{'s' * (failed != 1)}" if failed else "errors"),
    ]
    return next((severity, text) for applies, severity, text in harms if applies)


def evaluate(recording: Recording) -> Findings:
    """Run all checkers."""
    outages = find_outages(recording)
    application = judge(recording, outages)
    return Findings(
        application=application,
        recording=recording,
        acknowledged_writes=len(acknowledged_writes(recording)),
        lost_writes=lost_writes(recording),
        unreadable_writes=len(unreadable_writes(recording)),
        unserved_slots=len(recording.unserved_slots),
        stale_reads=stale_reads(recording),
        registers=check_registers(recording),
        counters=check_counters(recording),
        appends=check_appends(recording),
        fencing=check_fencing(recording),
        double_primaries=double_primaries(recording),
        outages=outages,
        failovers=measure_failovers(recording, outages),
        latencies=measure_latencies(recording, outages),
        errors=recording.errors(),
        application_failures=[] if application is None else application.failures,
    )
