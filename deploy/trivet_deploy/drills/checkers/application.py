"""Judges the user's application by its traffic, its exit status, its responses and its check.

comparison.py finds the work that is missing, and responses.py judges the probes.
docs/specification/drills.md has the rules in words.
"""

import math
import signal
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from itertools import chain
from typing import Final

import attrs

from trivet_deploy.drills.checkers.availability import Outage, unavailable_s
from trivet_deploy.drills.checkers.causes import cause_in
from trivet_deploy.drills.checkers.comparison import DATA_MAY_BE_GONE, Comparison, Loss
from trivet_deploy.drills.checkers.excess import excesses
from trivet_deploy.drills.checkers.responses import Responses, UrlResult
from trivet_deploy.drills.output import find_errors, is_uncaught, likely_error, message_of
from trivet_deploy.drills.recording import ApplicationRecord, CommandRecord, Recording, TrafficRecord, Wait
from trivet_deploy.faults.activities import NEVER, Activity, Work
from trivet_deploy.faults.traffic import ACTIVITIES_MAX, REDIRECTIONS, Summary
from trivet_deploy.tables import printable

# The exit statuses of a command that the drill's signals have ended. Compose reports SIGTERM as SIGINT.
_STOPPED: Final = (128 + signal.SIGTERM, 128 + signal.SIGKILL, 128 + signal.SIGINT)
_NAMED_MAX: Final = 4
_NEWS_S: Final = 1.0
# A few stalls of the machine cost less than a fifth of the probes.
_RATE_SHARE: Final = 0.8
# These causes rest on silence alone. The first that applies says most: work also falls silent if the work fails that it
# depends on, and a subscription is not to blame if other work has ended with it, as in a process that has crashed.
_SILENT: Final = ("gave-up", "not-resubscribed", "no-notifications")
_CAUSES_OF_SILENCE: Final = {
    Work.SUBSCRIPTION: "not-resubscribed",
    Work.TRACKING: "lost-state",
    Work.NOTIFICATIONS: "no-notifications",
}
_CAUSES_BY_REFUSAL: Final = {
    "READONLY": "old-primary",
    "NOSCRIPT": "missing-script",
    "NOAUTH": "no-login",
    **dict.fromkeys(REDIRECTIONS, "ignores-redirect"),
}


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
class Judgement:
    """The verdict on an application. The figures are None if the drill has not seen its traffic.

    failures        a sentence for each reason why it has not passed
    cause           a key of CAUSES, or None
    remarks         what deserves a look, but can be right
    outage_s        for how long at least one of its activities did not work
    shard_outage_s  for how long the broken shard took no write of the drill's workers
    errors          error replies by their codes, without redirections
    resent_writes   writes that it sent again after a lost reply, by command and pattern
    urls            what the probes have met
    notes           like remarks, but they do not change the verdict
    slower_rate     a rate of probes that the application's limit permits, if they have exceeded it
    outage_ended_s  when it could reach working servers again
    own_error       the error that it has printed when it failed, or else the code of the reply after which it stopped
    excesses        the figures of traffic beyond the usual, by the words that follow "but"
    """

    result: Result
    failures: list[str]
    cause: str | None = None
    explanation: str | None = None
    remedy: str | None = None
    remarks: list[str] = attrs.Factory(list)
    has_recovered: bool | None = None
    outage_s: float | None = None
    shard_outage_s: float | None = None
    errors: dict[str, int] | None = None
    unanswered_requests: int | None = None
    reconnections: int | None = None
    resent_writes: dict[str, int] | None = None
    missing: list[Missing] = attrs.Factory(list)
    urls: list[UrlResult] = attrs.Factory(list)
    notes: list[str] = attrs.Factory(list)
    slower_rate: float | None = None
    outage_ended_s: float | None = None
    own_error: str | None = None
    excesses: dict[str, str] = attrs.Factory(dict)


def judge(recording: Recording, outages: list[Outage]) -> Judgement | None:
    """Return None if the drill had no application. `outages` are those of the workers."""
    if (application := recording.application) is None:
        return None
    later = [each for each in outages if each.until_s(recording.ended_s) > (recording.fault_s or 0)]
    ended_s = recording.outage_ended_s
    if ended_s is None:
        ended_s = max([recording.fault_s or 0, *(each.until_s(recording.ended_s) for each in later)])
    responses, traffic = Responses(recording, application, ended_s), application.traffic
    wait = traffic.wait if traffic is not None and traffic.expected else None
    missing = _unexcused(application.run, traffic, wait) if traffic and wait else []
    result, failures, cause = _decide(recording, application, responses, missing, ended_s)
    own_error = _own_error(recording, application, missing) if result is Result.FAILED else None
    advice = cause_in(recording.scenario, cause, own_error)
    explanation, remedy = (advice.explanation, advice.remedy) if advice else (None, None)
    slower_rate = responses.slower_rate if cause == "rate-limit" else None
    if slower_rate:
        remedy = f"Raise the limit for the drill, or add --probe-rate {slower_rate:g}."
    excess = excesses(application)
    notes = [*excess.values(), *(f"Note: {each}." for each in responses.unrelated() if each not in failures)]
    outage_s = ended_s - (recording.fault_s or ended_s)
    notes += _notes(application, 0.0 if failures or recording.has_budget else outage_s)
    judgement = Judgement(
        result,
        failures,
        cause,
        explanation,
        remedy,
        remarks=[
            *_ignored_commands(application),
            *responses.excused(),
            *responses.pointless(),
            *(responses.untested() if recording.has_budget else ()),
        ],
        urls=responses.urls,
        notes=notes,
        slower_rate=slower_rate,
        outage_ended_s=ended_s,
        own_error=own_error,
        excesses=excess if result is Result.PASSED else {},
    )
    if traffic is None or wait is None:
        return judgement
    return _with_traffic(judgement, recording, traffic, missing, unavailable_s(later, traffic.shard, recording.ended_s))


def _unexcused(run: CommandRecord | None, traffic: TrafficRecord, wait: Wait) -> list[Loss]:
    """Return the work that is missing. An empty server does not excuse work that a crash has ended."""
    crashes = [each for each in find_errors(run.output) if is_uncaught(each)] if run else []
    return [
        each
        for each in Comparison(traffic, wait).losses()
        if each.excuse is None
        or (each.excuse == DATA_MAY_BE_GONE and likely_error(crashes, _missing(each, wait, traffic.offset_s).stopped_s))
    ]


def _decide(
    recording: Recording, application: ApplicationRecord, responses: Responses, missing: list[Loss], ended_s: float
) -> tuple[Result, list[str], str | None]:
    """Return the result, its reasons and its cause. `ended_s` is the end of the outage."""
    traffic, load, has_losses = application.traffic, application.load, bool(missing)
    wait = traffic.wait if traffic is not None and traffic.expected else None
    has_load_ended = load is not None and not load.was_stopped and (load.ended_s or math.inf) < recording.ended_s
    is_load_short = has_load_ended and load is not None and (has_losses or (load.ended_s or 0) < ended_s)
    # Work that gets no requests is silent for a good reason, and so is work that the drill has not waited for.
    if has_load_ended or responses.was_cut_short:
        missing = []
    elif responses.is_limited and traffic and wait:
        missing = [each for each in missing if _cause_of(each, wait, traffic) not in _SILENT]
    failures = [*_command_failures(application, recording.fault_s), *responses.failures()]
    if missing and wait:
        limit = "before it ended" if wait.has_exited else _watched(wait)
        failures.append(f"the application's {_listed(each.text for each in missing)} did not work again {limit}")
    if failures:
        return Result.FAILED, failures, _cause(application, responses, missing)
    if any(responses.failures(with_unrelated=True)) or (responses.is_limited and (recording.has_budget or has_losses)):
        return Result.NOT_JUDGED, [*responses.unrelated()], "rate-limit" if responses.is_limited else "unrelated-errors"
    if is_load_short and not application.has_lost_data:
        return Result.NOT_JUDGED, ["the load ended too early"], "short-load"
    if traffic is not None and (wait is None or traffic.is_unmet):
        return Result.NOT_REACHED, [f"the fault has not reached the application: {_why_spared(traffic)}"], None
    if application.is_unobserved and not (application.probes or application.check or (load and load.status == 0)):
        reason = "the drill cannot see the application's traffic on these servers; add --probe or --check"
        return Result.NOT_JUDGED, [reason], None
    return Result.PASSED, [], None


def _watched(wait: Wait) -> str:
    return f"within {wait.timeout_s:g} s of the servers' recovery (--recovery-timeout)"


def _own_error(recording: Recording, application: ApplicationRecord, missing: Sequence[Loss]) -> str | None:
    run, traffic = application.run, application.traffic
    if run is None:
        return None
    errors = find_errors(run.output)
    if not (missing and traffic and traffic.wait):
        # Errors during the outage are expected, and explain neither a failed check nor a failed load.
        is_broken = application.has_probe_timed_out or (has_failed(run) and not run.was_stopped)
        line = likely_error(errors, min(recording.fault_s or 0, run.ended_s or math.inf)) if is_broken else None
        return None if line is None else printable(message_of(line))
    stopped = [_missing(each, traffic.wait, traffic.offset_s) for each in missing]
    printed = (message_of(line) for each in stopped if (line := likely_error(errors, each.stopped_s, each.name)))
    replies = (each.activity.error for each in missing if each.activity.failed_s > each.activity.worked_s)
    return next(map(printable, chain(printed, replies)), None)


def _notes(application: ApplicationRecord, outage_s: float) -> Iterator[str]:
    load = application.load
    if application.has_lost_data:
        yield (
            "The server has returned empty, so the drill does not judge --check, --load, and pages that redirect or "
            "answer 4xx. If your server keeps its data, add --set appendonly=yes."
        )
    if (application.probes or load) and 0 < outage_s < application.probe_timeout_s:
        remedy = "" if application.is_unobserved else f" Try --outage {1.5 * application.probe_timeout_s:g}."
        yield f"The outage of {outage_s:.1f} s was too short to show a hang.{remedy}"
    if application.unsent_probes:
        yield f"{application.unsent_probes} probes were not sent, because too many were waiting for their responses."
    if application.probe_rate and len(probes := application.probes) > 1:
        rate = (len(probes) + application.unsent_probes - 1) / (probes[-1].started_s - probes[0].started_s or 1)
        if rate < _RATE_SHARE * application.probe_rate:
            yield f"This machine could send only {rate:.3g} of {application.probe_rate:g} probes a second."
    if load is not None and load.status in _STOPPED and not has_failed(load):
        yield "The load was stopped, and gave no status of its own. --until-exit waits for its end."


def activities_text(activities: Sequence[Activity]) -> str:
    """Return, for example, "SET cart:*, subscription to news"."""
    return _listed(each.text for each in activities)


def _listed(texts: Iterable[str]) -> str:
    names = sorted(set(texts))
    return ", ".join(names[:_NAMED_MAX]) + (f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else "")


def has_failed(command: CommandRecord) -> bool:
    return command.timed_out or (command.status != 0 and not (command.was_stopped and command.status in _STOPPED))


def fails_drill(command: CommandRecord, application: ApplicationRecord) -> bool:
    """How the application answers the drill's SIGTERM says nothing about a fault. A load reports its result then."""
    return command.timed_out if command is application.run and command.was_stopped else has_failed(command)


def ending(command: CommandRecord) -> str:
    """Return how a command ended, as the end of a sentence."""
    if command.timed_out:
        return "did not end in time (--timeout)"
    return f"ended with status {command.status}" + (" when the drill stopped it" if command.was_stopped else "")


def _command_failures(application: ApplicationRecord, fault_s: float | None) -> Iterator[str]:
    for name, command in application.commands.items():
        if application.has_lost_data and command is not application.run:
            continue
        is_early = fault_s is not None and command.ended_s is not None and command.ended_s < fault_s
        if fails_drill(command, application) or (is_early and command is application.run):
            yield f"the {name} {ending(command)}" + (" before the first fault" if is_early else "")


def _ignored_commands(application: ApplicationRecord) -> Iterator[str]:
    for name, command in application.commands.items() if application.has_lost_data else ():
        if command is not application.run and has_failed(command):
            yield f"The {name} {ending(command)}, which the empty server may explain."


def _why_spared(traffic: TrafficRecord) -> str:
    if traffic.is_unmet:
        return "it sent no request during the outage. Give it shorter jobs, or raise --learn above their length"
    if traffic.expected:
        return "it had no request or reply for the fault to strike. Keep it busy during the drill"
    if traffic.spared:
        return f"it uses only other nodes, for its {activities_text(traffic.spared)}. Check --key and the scenario"
    return "it does not keep using the servers. Give it work, or name an endpoint that uses them with --probe"


def _with_traffic(
    judgement: Judgement, recording: Recording, traffic: TrafficRecord, missing: list[Loss], shard_outage_s: float
) -> Judgement:
    wait, before, final = traffic.wait, traffic.before, traffic.final
    assert wait is not None
    reached = {each.text for each in traffic.expected}
    untested = activities_text([each for each in traffic.spared if each.text not in reached])
    spared = [f"The fault has not reached its {untested}. --key chooses another shard."] if untested else []
    # The standard drill has several faults, which break different nodes.
    remarks, notes = ([], spared) if recording.has_budget else (spared, [])
    outage_s = (judgement.outage_ended_s or 0) - (recording.fault_s or 0)
    return attrs.evolve(
        judgement,
        remarks=[*judgement.remarks, *remarks, *_remarks(traffic, wait, missing), *_unmet(traffic, outage_s)],
        notes=[*judgement.notes, *notes],
        has_recovered=not missing,
        outage_s=sum(end_s - start_s for start_s, end_s in outage_periods(traffic)),
        shard_outage_s=shard_outage_s,
        errors={code: count for code, count in _added(before.errors, final.errors).items() if code not in REDIRECTIONS},
        unanswered_requests=final.unanswered - before.unanswered,
        reconnections=final.reconnections - before.reconnections,
        resent_writes=_added(before.resent, final.resent),
        missing=list({each.text: _missing(each, wait, traffic.offset_s) for each in missing}.values()),
    )


def _unmet(traffic: TrafficRecord, outage_s: float) -> Iterator[str]:
    """An attempt to connect to a dead node leaves no trace. So only frequent work has met an outage for certain."""
    before, final = (
        (each.unanswered, each.errors, each.turned_away, each.kept_out) for each in (traffic.before, traffic.final)
    )
    is_slow = all(0 < outage_s < each.longest_pause_s and not each.waits_at for each in traffic.expected)
    if before == final and is_slow and not traffic.is_unmet:
        yield f"No request is known to have met the outage of {outage_s:.1f} s, because its work pauses for longer."


def _missing(loss: Loss, wait: Wait, offset_s: float) -> Missing:
    stopped_s = max(wait.began_s, NEVER if loss.detail else loss.activity.worked_s)
    return Missing(loss.text, round(stopped_s + offset_s, 3), loss.rule.name, loss.rule.reason)


def _remarks(traffic: TrafficRecord, wait: Wait, missing: Sequence[Loss]) -> Iterator[str]:
    losses = [each for each in Comparison(traffic, wait).losses() if each not in missing]
    for excuse in sorted({each.excuse for each in losses if each.excuse}):
        yield f"Its {_listed(each.text for each in losses if each.excuse == excuse)} did not return: {excuse}."
    # On an empty server, other work is no surprise.
    if not traffic.has_lost_data and (new := Comparison(traffic, attrs.evolve(wait, summary=traffic.final)).new_work()):
        advice = "If that also runs without a fault, raise --learn."
        yield f"Not tested, because first seen after the fault: {activities_text(new)}. {advice}"
    if len(traffic.before.activities) > ACTIVITIES_MAX:
        yield f"It has more than {ACTIVITIES_MAX} activities. The others were compared only by their kind."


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


def needs_faulty_node(activity: Activity, wait: Wait, final: Summary) -> bool:
    """Nobody sees the attempts to connect to a dead node. They show when the node returns, and the activity with it."""
    later = next((each for each in final.activities if each.id == activity.id), activity)
    return _has_connected_to_faulty(wait, final) and max(later.refused_s, later.worked_s) > wait.summary.time_s


def _has_connected_to_faulty(wait: Wait, summary: Summary) -> bool:
    # Until the failover is known everywhere, sentinels and an endpoint lead a sound client there, too.
    since_s = max(wait.since_s, wait.started_s + _NEWS_S)
    return any(summary.connected_s.get(str(port), NEVER) > since_s for port in wait.faulty_ports)


def _cause(application: ApplicationRecord, responses: Responses, missing: Sequence[Loss]) -> str | None:
    """Return the cause with the best evidence, or None if there is none."""
    traffic, run = application.traffic or TrafficRecord(), application.run
    wait, final = traffic.wait, traffic.final
    has_crashed = run is not None and not run.was_stopped and has_failed(run) and application.has_probe_timed_out
    # If the work was missing before, the drill may have caused the crash, when it reset a silent connection at the end.
    if wait.has_exited if missing and wait else has_crashed:
        return "exited"
    causes = [_cause_of(each, wait, traffic) for each in missing] if wait else []
    if traffic.has_lost_data and any(_lacks_data(each.activity) for each in missing):
        return "lost-data"
    if telling := [each for each in causes if each not in _SILENT]:
        return telling[0]
    # Commands are also missing if the application no longer gets as far as sending them.
    if cause := responses.cause_of_lasting_errors() or _cause_without_sign(application, responses, missing, causes):
        return cause
    if application.check is not None and has_failed(application.check) and (cause := _cause_of_wrong_data(final)):
        return cause
    return (responses.cause_of_hangs() or responses.cause_of_errors()) if any(responses.failures()) else None


def _cause_without_sign(
    application: ApplicationRecord, responses: Responses, missing: Sequence[Loss], causes: Sequence[str]
) -> str | None:
    """Return the cause if work is only silent, or if a page keeps failing although Redis answers."""
    traffic = application.traffic or TrafficRecord()
    is_away = traffic.wait is not None and not Comparison(traffic, traffic.wait).has_any_work()
    if traffic.has_lost_data and not is_away and any(each.recovery_s is None for each in responses.urls):
        return "lost-data"
    cause = min(causes, key=_SILENT.index, default=None)
    return "stays-away" if cause == "gave-up" and is_away and _stays_away(application, responses, missing) else cause


def _lacks_data(activity: Activity) -> bool:
    return activity.failed_s > activity.worked_s and activity.error in ("NOGROUP", "ERR")


def _stays_away(application: ApplicationRecord, responses: Responses, missing: Sequence[Loss]) -> bool:
    """Return whether all pages work, and nothing shows that a worker has ended."""
    has_worker = any(each.detail or each.activity.work in (Work.BLOCKING, Work.SUBSCRIPTION) for each in missing)
    has_crash = application.run is not None and any(map(is_uncaught, find_errors(application.run.output)))
    pages_work = bool(responses.urls) and all(each.recovery_s is not None for each in responses.urls)
    return pages_work and not (has_worker or has_crash)


def _cause_of_wrong_data(final: Summary) -> str | None:
    if final.resent:
        return "repeated-write"
    return "lost-job" if any("pop" in command and "push" not in command for command in final.lost_replies) else None


def _cause_of(loss: Loss, wait: Wait, traffic: TrafficRecord) -> str:
    return loss.cause or _cause_of_silence(loss.activity, wait, traffic)


def _cause_of_silence(activity: Activity, wait: Wait, traffic: TrafficRecord) -> str:
    summary = wait.summary
    # An early refusal that has not come again is no reason for the silence since then.
    if activity.refused_s > max(wait.since_s, summary.time_s - wait.timeout_s):
        return _CAUSES_BY_REFUSAL.get(activity.refusal, "refused")
    for other in summary.activities:
        if other.text == activity.text and other.database != activity.database and other.first_s > wait.began_s:
            return "wrong-database"
    # A client that has given up no request has had no error that could make it look for another node.
    has_only_waited = activity.stuck_at and summary.unanswered == traffic.before.unanswered
    if _has_connected_to_faulty(wait, summary) and not has_only_waited:
        return "dead-node"
    if activity.stuck_at or activity.waits_at:
        return "no-timeout"
    if needs_faulty_node(activity, wait, traffic.final):
        return "dead-node"
    return _CAUSES_OF_SILENCE.get(activity.work, "gave-up")
