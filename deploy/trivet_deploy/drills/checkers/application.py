"""Judges the user's application by its traffic, its exit status, its responses and its check.

comparison.py finds the work that is missing, and responses.py judges the probes. `Evidence` holds both, and passes
through the tables at the end of this file:

FAILURES  each rule adds its reasons to fail the application
VERDICTS  the first rule that applies gives the verdict; without one, the application has passed
CAUSES    the first rule that applies names the likely cause of a failure, so the best evidence comes first
REMARKS   each rule adds what the drill could not test, which gives a pass a "but"
NOTES     each rule adds what the user should know, which does not change the verdict

A rule is one function and one row. The row can limit it to some drills, such as those in which a server has lost its
data. docs/specification/drills.md has the rules in words.
"""

import math
import signal
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import Enum, StrEnum, auto
from functools import cached_property
from itertools import chain
from typing import Any, Final, Generic, TypeVar

import attrs

from trivet_deploy.drills.checkers.availability import Outage, unavailable_s
from trivet_deploy.drills.checkers.causes import Advice, Cause, advice_for
from trivet_deploy.drills.checkers.comparison import DATA_MAY_BE_GONE, Comparison, Loss
from trivet_deploy.drills.checkers.excess import excesses
from trivet_deploy.drills.checkers.responses import Responses, UrlResult
from trivet_deploy.drills.output import find_errors, is_uncaught, likely_error, message_of
from trivet_deploy.drills.recording import ApplicationRecord, CommandRecord, Recording, TrafficRecord
from trivet_deploy.faults.activities import NEVER, Activity, Work
from trivet_deploy.faults.traffic import ACTIVITIES_MAX, REDIRECTIONS
from trivet_deploy.tables import printable

# The exit statuses of a command that the drill's signals have ended. Compose reports SIGTERM as SIGINT.
_STOPPED: Final = (128 + signal.SIGTERM, 128 + signal.SIGKILL, 128 + signal.SIGINT)
_NAMED_MAX: Final = 4
# A few stalls of the machine cost less than a fifth of the probes.
_RATE_SHARE: Final = 0.8
# These causes rest on silence alone. The first that applies says most: work also falls silent if the work fails that it
# depends on, and a subscription is not to blame if other work has ended with it, as in a process that has crashed.
_SILENT: Final = (Cause.GAVE_UP, Cause.NOT_RESUBSCRIBED, Cause.NO_NOTIFICATIONS)
_EMPTY_SERVER: Final = (
    "The server has returned empty, so the drill does not judge --check, --load, and pages that redirect or "
    "answer 4xx. If your server keeps its data, add --set appendonly=yes."
)

_Found = TypeVar("_Found")


class Result(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    NOT_REACHED = "not reached"
    NOT_JUDGED = "not judged"


@attrs.frozen
class Missing:
    """Work that has not returned after the fault. `stopped_s` is a time of the drill.

    `rule` and `reason` are those of a row of LOSSES.
    """

    name: str
    stopped_s: float
    rule: str = ""
    reason: str = ""


@attrs.frozen
class TrafficFigures:
    """What the application's traffic shows from the first fault on.

    outage_s        for how long at least one of its activities did not work
    shard_outage_s  for how long the broken shard took no write of the drill's workers
    errors          error replies by their codes, without redirections
    resent_writes   writes that it sent again after a lost reply, by command and pattern
    """

    has_recovered: bool
    outage_s: float
    shard_outage_s: float
    errors: dict[str, int]
    unanswered_requests: int
    reconnections: int
    resent_writes: dict[str, int]
    missing: list[Missing]


@attrs.frozen
class Judgement:
    """The verdict on an application.

    failures        a sentence for each reason why it has not passed
    traffic         None if the drill has not seen a fault reach its traffic
    urls            what the probes have met
    slower_rate     a rate of probes that the application's limit permits, if they have exceeded it
    outage_ended_s  when it could reach working servers again
    own_error       the error that it has printed when it failed, or else the code of the reply after which it stopped
    excesses        the figures of traffic beyond the usual, by the words that follow "but"
    """

    result: Result
    failures: list[str]
    cause: Cause | None = None
    advice: Advice | None = None
    remarks: list[str] = attrs.Factory(list)
    traffic: TrafficFigures | None = None
    urls: list[UrlResult] = attrs.Factory(list)
    notes: list[str] = attrs.Factory(list)
    slower_rate: float | None = None
    outage_ended_s: float | None = None
    own_error: str | None = None
    excesses: dict[str, str] = attrs.Factory(dict)

    @property
    def missing(self) -> list[Missing]:
        return self.traffic.missing if self.traffic else []

    def as_json(self) -> dict[str, Any]:
        """Return one flat object, which has the same keys with and without advice and traffic."""
        fields = attrs.asdict(self)
        parts = {
            "advice": {key: fields["advice"] and fields["advice"][key] for key in ("explanation", "remedy")},
            "traffic": fields["traffic"] or dict.fromkeys(attrs.fields_dict(TrafficFigures)) | {"missing": []},
        }
        return {key: each for name, value in fields.items() for key, each in parts.get(name, {name: value}).items()}


@attrs.frozen
class Verdict:
    result: Result
    reasons: list[str]
    cause: Cause | None = None


class Only(Enum):
    """The drills to which a rule is limited: the standard drill or a named scenario, with kept or with lost data."""

    STANDARD = auto()
    NAMED = auto()
    KEPT_DATA = auto()
    LOST_DATA = auto()


@attrs.frozen
class Rule(Generic[_Found]):
    """`find` returns None or no sentence if the rule does not apply."""

    name: str
    find: Callable[["Evidence"], _Found | None]
    only: Only | None = None


class Evidence:
    """What the rules know about one drill. `outages` are those of the drill's workers.

    ended_s  the end of the outage
    wait     the last wait for the application, or None if no fault has reached its traffic
    losses   the work that has not returned; `missing` is the part without an excuse
    blamed   the missing work that fails the application
    """

    def __init__(self, recording: Recording, application: ApplicationRecord, outages: list[Outage]) -> None:
        self.recording, self.application = recording, application
        self.traffic = traffic = application.traffic or TrafficRecord()
        data = Only.LOST_DATA if application.has_lost_data else Only.KEPT_DATA
        self._kinds = None, data, Only.STANDARD if recording.has_budget else Only.NAMED
        self.fault_s = recording.fault_s or 0
        self.outages = [each for each in outages if each.until_s(recording.ended_s) > self.fault_s]
        served_s = max([self.fault_s, *(each.until_s(recording.ended_s) for each in self.outages)])
        self.ended_s = served_s if recording.outage_ended_s is None else recording.outage_ended_s
        self.responses = Responses(recording, application, self.ended_s)
        self.errors = find_errors(application.run.output) if application.run else []
        self.crashes = [each for each in self.errors if is_uncaught(each)]
        self.wait = traffic.wait if traffic.expected else None
        self.losses = Comparison(traffic, self.wait).losses() if self.wait else []
        self.missing = [each for each in self.losses if not self._is_excused(each)]
        load = application.load
        self.has_load_ended = bool(load and not load.was_stopped and (load.ended_s or math.inf) < recording.ended_s)
        self.blamed = [each for each in self.missing if self._had_its_chance(each)]

    def found(self, rules: Iterable[Rule[_Found]]) -> Iterator[_Found]:
        return filter(None, (rule.find(self) for rule in rules if rule.only in self._kinds))

    def sentences(self, rules: Iterable[Rule[Iterable[str]]]) -> list[str]:
        return [sentence for each in self.found(rules) for sentence in each]

    @cached_property
    def verdict(self) -> Verdict:
        return next(self.found(VERDICTS), Verdict(Result.PASSED, []))

    @property
    def is_away(self) -> bool:
        """Whether none of the application's commands works."""
        return self.traffic.wait is not None and not Comparison(self.traffic, self.traffic.wait).has_any_work()

    def stopped_s(self, loss: Loss) -> float:
        assert self.wait is not None
        return round(
            max(self.wait.began_s, NEVER if loss.detail else loss.activity.worked_s) + self.traffic.offset_s, 3
        )

    def _is_excused(self, loss: Loss) -> bool:
        # An empty server does not excuse work that a crash has ended.
        crash = loss.excuse == DATA_MAY_BE_GONE and likely_error(self.crashes, self.stopped_s(loss))
        return loss.excuse is not None and not crash

    def _had_its_chance(self, loss: Loss) -> bool:
        # Work that gets no requests is silent for a good reason, and so is work that the drill has not waited for.
        is_starved = self.responses.is_limited and loss.cause in _SILENT
        return not (self.has_load_ended or is_starved or self.responses.was_cut_short)


def judge(recording: Recording, outages: list[Outage]) -> Judgement | None:
    """Return None if the drill had no application. `outages` are those of the workers."""
    if recording.application is None:
        return None
    evidence, excess = Evidence(recording, recording.application, outages), excesses(recording.application)
    verdict = evidence.verdict
    own_error = _own_error(evidence) if verdict.result is Result.FAILED else None
    advice = advice_for(recording.scenario, verdict.cause, own_error)
    slower_rate = evidence.responses.slower_rate if verdict.cause is Cause.RATE_LIMIT else None
    if advice and slower_rate:
        advice = attrs.evolve(advice, remedy=f"Raise the limit for the drill, or add --probe-rate {slower_rate:g}.")
    return Judgement(
        verdict.result,
        verdict.reasons,
        verdict.cause,
        advice,
        remarks=evidence.sentences(REMARKS),
        traffic=_figures(evidence) if evidence.wait else None,
        urls=evidence.responses.urls,
        notes=[*excess.values(), *evidence.sentences(NOTES)],
        slower_rate=slower_rate,
        outage_ended_s=evidence.ended_s,
        own_error=own_error,
        excesses=excess if verdict.result is Result.PASSED else {},
    )


def _own_error(evidence: Evidence) -> str | None:
    run, missing, errors = evidence.application.run, evidence.missing, evidence.errors
    if run is None:
        return None
    lines = [likely_error(errors, evidence.stopped_s(each), each.text) for each in missing]
    # Errors during the outage are expected, and explain neither a failed check nor a failed load.
    if not missing and (evidence.application.has_probe_timed_out or has_crashed(run)):
        lines = [likely_error(errors, min(evidence.fault_s, run.ended_s or math.inf))]
    replies = (each.activity.error for each in missing if each.activity.failed_s > each.activity.worked_s)
    return next(map(printable, chain(map(message_of, filter(None, lines)), replies)), None)


def _figures(evidence: Evidence) -> TrafficFigures:
    traffic, before, final = evidence.traffic, evidence.traffic.before, evidence.traffic.final
    missing = {each.text: each for each in evidence.missing}.values()
    return TrafficFigures(
        has_recovered=not missing,
        outage_s=sum(end_s - start_s for start_s, end_s in outage_periods(traffic)),
        shard_outage_s=unavailable_s(evidence.outages, traffic.shard, evidence.recording.ended_s),
        errors={code: count for code, count in _added(before.errors, final.errors).items() if code not in REDIRECTIONS},
        unanswered_requests=final.unanswered - before.unanswered,
        reconnections=final.reconnections - before.reconnections,
        resent_writes=_added(before.resent, final.resent),
        missing=[Missing(each.text, evidence.stopped_s(each), each.rule.name, each.rule.reason) for each in missing],
    )


def outage_periods(traffic: TrafficRecord) -> list[tuple[float, float]]:
    """Return the periods in which at least one activity did not work, in order."""
    periods: list[tuple[float, float]] = []
    for gap in sorted(traffic.gaps, key=lambda gap: gap.started_s):
        if periods and gap.started_s <= periods[-1][1]:
            periods[-1] = periods[-1][0], max(periods[-1][1], gap.ended_s)
        else:
            periods.append((gap.started_s, gap.ended_s))
    return periods


def _added(before: dict[str, int], after: dict[str, int]) -> dict[str, int]:
    return {name: added for name, count in after.items() if (added := count - before.get(name, 0))}


def activities_text(activities: Sequence[Activity]) -> str:
    """Return, for example, "SET cart:*, subscription to news"."""
    return _listed(each.text for each in activities)


def _listed(texts: Iterable[str]) -> str:
    names = sorted(set(texts))
    return ", ".join(names[:_NAMED_MAX]) + (f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else "")


def has_failed(command: CommandRecord) -> bool:
    return command.timed_out or (command.status != 0 and not (command.was_stopped and command.status in _STOPPED))


def has_crashed(command: CommandRecord | None) -> bool:
    return command is not None and has_failed(command) and not command.was_stopped


def fails_drill(command: CommandRecord, application: ApplicationRecord) -> bool:
    """How the application answers the drill's SIGTERM says nothing about a fault. A load reports its result then."""
    return command.timed_out if command is application.run and command.was_stopped else has_failed(command)


def ending(command: CommandRecord) -> str:
    """Return how a command ended, as the end of a sentence."""
    if command.timed_out:
        return "did not end in time (--timeout)"
    return f"ended with status {command.status}" + (" when the drill stopped it" if command.was_stopped else "")


# Failures.


def failed_run(evidence: Evidence) -> Iterator[str]:
    run = evidence.application.run
    if run and (_is_early(run, evidence) or fails_drill(run, evidence.application)):
        yield f"the application {ending(run)}" + " before the first fault" * _is_early(run, evidence)


def failed_load_or_check(evidence: Evidence) -> Iterator[str]:
    for name, command in _failed_beside_run(evidence):
        yield f"the {name} {ending(command)}" + " before the first fault" * _is_early(command, evidence)


def _failed_beside_run(evidence: Evidence) -> list[tuple[str, CommandRecord]]:
    commands = evidence.application.commands.items()
    return [(name, each) for name, each in commands if each is not evidence.application.run and has_failed(each)]


def _is_early(command: CommandRecord, evidence: Evidence) -> bool:
    fault_s = evidence.recording.fault_s
    return fault_s is not None and command.ended_s is not None and command.ended_s < fault_s


def missing_work(evidence: Evidence) -> Iterator[str]:
    if evidence.blamed and (wait := evidence.wait):
        limit = f"within {wait.timeout_s:g} s of the servers' recovery (--recovery-timeout)"
        work = _listed(each.text for each in evidence.blamed)
        yield f"the application's {work} did not work again {'before it ended' if wait.has_exited else limit}"


# Verdicts.


def failed(evidence: Evidence) -> Verdict | None:
    reasons = evidence.sentences(FAILURES)
    return Verdict(Result.FAILED, reasons, next(evidence.found(CAUSES), None)) if reasons else None


def unrelated_errors(evidence: Evidence) -> Verdict | None:
    responses = evidence.responses
    hides_failures = responses.is_limited and (evidence.recording.has_budget or evidence.missing)
    if not (hides_failures or any(responses.failures(with_unrelated=True))):
        return None
    cause = Cause.RATE_LIMIT if responses.is_limited else Cause.UNRELATED_ERRORS
    return Verdict(Result.NOT_JUDGED, [*responses.unrelated()], cause)


def short_load(evidence: Evidence) -> Verdict | None:
    load = evidence.application.load
    is_short = load and evidence.has_load_ended and (evidence.missing or (load.ended_s or 0) < evidence.ended_s)
    return Verdict(Result.NOT_JUDGED, ["the load ended too early"], Cause.SHORT_LOAD) if is_short else None


def not_reached(evidence: Evidence) -> Verdict | None:
    if (traffic := evidence.application.traffic) is None or (evidence.wait and not traffic.is_unmet):
        return None
    return Verdict(Result.NOT_REACHED, [f"the fault has not reached the application: {_why_spared(traffic)}"])


def _why_spared(traffic: TrafficRecord) -> str:
    if traffic.is_unmet:
        return "it sent no request during the outage. Give it shorter jobs, or raise --learn above their length"
    if traffic.expected:
        return "it had no request or reply for the fault to strike. Keep it busy during the drill"
    if traffic.spared:
        return f"it uses only other nodes, for its {activities_text(traffic.spared)}. Check --key and the scenario"
    return "it does not keep using the servers. Give it work, or name an endpoint that uses them with --probe"


def unobserved(evidence: Evidence) -> Verdict | None:
    application, load = evidence.application, evidence.application.load
    if not application.is_unobserved or application.probes or application.check or (load and load.status == 0):
        return None
    reason = "the drill cannot see the application's traffic on these servers; add --probe or --check"
    return Verdict(Result.NOT_JUDGED, [reason])


# Causes.


def exited(evidence: Evidence) -> Cause | None:
    # If the work was missing before, the drill may have caused the crash, when it reset a silent connection at the end.
    if evidence.blamed and evidence.wait:
        return Cause.EXITED if evidence.wait.has_exited else None
    return Cause.EXITED if has_crashed(evidence.application.run) and evidence.application.has_probe_timed_out else None


def commands_lack_data(evidence: Evidence) -> Cause | None:
    errors = {each.activity.error for each in evidence.blamed if each.activity.failed_s > each.activity.worked_s}
    return Cause.LOST_DATA if errors & {"NOGROUP", "ERR"} else None


def sign_in_traffic(evidence: Evidence) -> Cause | None:
    return next((each.cause for each in evidence.blamed if each.cause not in _SILENT), None)


def page_lacks_data(evidence: Evidence) -> Cause | None:
    """A page keeps failing although Redis answers."""
    return None if evidence.responses.have_recovered or evidence.is_away else Cause.LOST_DATA


def stays_away(evidence: Evidence) -> Cause | None:
    """All pages work without Redis, and nothing shows that a worker has ended."""
    has_worker = any(
        each.detail or each.activity.work in (Work.BLOCKING, Work.SUBSCRIPTION) for each in evidence.blamed
    )
    pages_work = evidence.responses.urls and evidence.responses.have_recovered
    has_given_up = silence(evidence) is Cause.GAVE_UP and evidence.is_away
    return Cause.STAYS_AWAY if has_given_up and pages_work and not (has_worker or evidence.crashes) else None


def silence(evidence: Evidence) -> Cause | None:
    return next((cause for cause in _SILENT if any(each.cause is cause for each in evidence.blamed)), None)


def wrong_data(evidence: Evidence) -> Cause | None:
    check, final = evidence.application.check, evidence.traffic.final
    if check is None or not has_failed(check):
        return None
    has_lost_job = any("pop" in command and "push" not in command for command in final.lost_replies)
    return Cause.REPEATED_WRITE if final.resent else Cause.LOST_JOB if has_lost_job else None


def failed_probes(evidence: Evidence) -> Cause | None:
    responses = evidence.responses
    return (responses.cause_of_hangs() or responses.cause_of_errors()) if any(responses.failures()) else None


# Remarks and notes.


def excused_by_empty_server(evidence: Evidence) -> Iterator[str]:
    for name, command in _failed_beside_run(evidence):
        yield f"The {name} {ending(command)}, which the empty server may explain."
    yield from evidence.responses.excused()


def spared_work(evidence: Evidence) -> Iterator[str]:
    reached = {each.text for each in evidence.traffic.expected}
    if evidence.wait and (names := {each.text for each in evidence.traffic.spared} - reached):
        yield f"The fault has not reached its {_listed(names)}. --key chooses another shard."


def excused_work(evidence: Evidence) -> Iterator[str]:
    losses = [each for each in evidence.losses if each not in evidence.missing]
    for excuse in sorted({each.excuse for each in losses if each.excuse}):
        yield f"Its {_listed(each.text for each in losses if each.excuse == excuse)} did not return: {excuse}."


def new_work(evidence: Evidence) -> Iterator[str]:
    traffic, wait = evidence.traffic, evidence.wait
    if wait and (new := Comparison(traffic, attrs.evolve(wait, summary=traffic.final)).new_work()):
        advice = "If that also runs without a fault, raise --learn."
        yield f"Not tested, because first seen after the fault: {activities_text(new)}. {advice}"


def many_activities(evidence: Evidence) -> Iterator[str]:
    if evidence.wait and len(evidence.traffic.before.activities) > ACTIVITIES_MAX:
        yield f"It has more than {ACTIVITIES_MAX} activities. The others were compared only by their kind."


def slow_work(evidence: Evidence) -> Iterator[str]:
    """An attempt to connect to a dead node leaves no trace. So only frequent work has met an outage for certain."""
    traffic, outage_s = evidence.traffic, evidence.ended_s - evidence.fault_s
    before, final = (
        (each.unanswered, each.errors, each.turned_away, each.kept_out) for each in (traffic.before, traffic.final)
    )
    is_slow = all(0 < outage_s < each.longest_pause_s and not each.waits_at for each in traffic.expected)
    if evidence.wait and before == final and is_slow and not traffic.is_unmet:
        yield f"No request is known to have met the outage of {outage_s:.1f} s, because its work pauses for longer."


def tolerated_errors(evidence: Evidence) -> Iterator[str]:
    return (f"Note: {each}." for each in evidence.responses.unrelated() if each not in evidence.verdict.reasons)


def short_outage(evidence: Evidence) -> Iterator[str]:
    application, outage_s = evidence.application, evidence.ended_s - (evidence.fault_s or evidence.ended_s)
    could_hang = (application.probes or application.load) and not evidence.verdict.reasons
    if could_hang and 0 < outage_s < application.probe_timeout_s:
        remedy = "" if application.is_unobserved else f" Try --outage {1.5 * application.probe_timeout_s:g}."
        yield f"The outage of {outage_s:.1f} s was too short to show a hang.{remedy}"


def few_probes(evidence: Evidence) -> Iterator[str]:
    application = evidence.application
    if application.unsent_probes:
        yield f"{application.unsent_probes} probes were not sent, because too many were waiting for their responses."
    if application.probe_rate and len(probes := application.probes) > 1:
        rate = (len(probes) + application.unsent_probes - 1) / (probes[-1].started_s - probes[0].started_s or 1)
        if rate < _RATE_SHARE * application.probe_rate:
            yield f"This machine could send only {rate:.3g} of {application.probe_rate:g} probes a second."


def stopped_load(evidence: Evidence) -> Iterator[str]:
    if (load := evidence.application.load) and load.status in _STOPPED and not has_failed(load):
        yield "The load was stopped, and gave no status of its own. --until-exit waits for its end."


FAILURES: Final[Sequence[Rule[Iterable[str]]]] = (
    Rule("run", failed_run),
    Rule("load-or-check", failed_load_or_check, Only.KEPT_DATA),
    Rule("probes", lambda evidence: evidence.responses.failures()),
    Rule("missing-work", missing_work),
)
VERDICTS: Final[Sequence[Rule[Verdict]]] = (
    Rule("failed", failed),
    Rule("unrelated-errors", unrelated_errors),
    Rule("short-load", short_load, Only.KEPT_DATA),
    Rule("not-reached", not_reached),
    Rule("unobserved", unobserved),
)
CAUSES: Final[Sequence[Rule[Cause]]] = (
    Rule("exited", exited),
    Rule("commands-lack-data", commands_lack_data, Only.LOST_DATA),
    Rule("sign-in-traffic", sign_in_traffic),
    # Commands are also silent if the application no longer gets as far as sending them.
    Rule("lasting-errors", lambda evidence: evidence.responses.cause_of_lasting_errors()),
    Rule("page-lacks-data", page_lacks_data, Only.LOST_DATA),
    Rule("stays-away", stays_away),
    Rule("silence", silence),
    Rule("wrong-data", wrong_data),
    Rule("failed-probes", failed_probes),
)
REMARKS: Final[Sequence[Rule[Iterable[str]]]] = (
    Rule("empty-server", excused_by_empty_server, Only.LOST_DATA),
    Rule("pointless-probes", lambda evidence: evidence.responses.pointless()),
    Rule("rare-probes", lambda evidence: evidence.responses.untested(), Only.STANDARD),
    Rule("spared-work", spared_work, Only.NAMED),
    Rule("excused-work", excused_work),
    # On an empty server, other work is no surprise.
    Rule("new-work", new_work, Only.KEPT_DATA),
    Rule("many-activities", many_activities),
    Rule("slow-work", slow_work),
)
NOTES: Final[Sequence[Rule[Iterable[str]]]] = (
    Rule("tolerated-errors", tolerated_errors),
    Rule("empty-server", lambda _: [_EMPTY_SERVER], Only.LOST_DATA),
    Rule("short-outage", short_outage, Only.NAMED),
    Rule("few-probes", few_probes),
    Rule("stopped-load", stopped_load),
    # The standard drill has several faults, which break different nodes.
    Rule("spared-work", spared_work, Only.STANDARD),
)
