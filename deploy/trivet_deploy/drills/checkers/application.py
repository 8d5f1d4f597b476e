"""Judges the user's application by its traffic, its exit status, its responses and its check.

comparison.py finds the work that is missing. docs/specification/drills.md has the rules in words.
"""

import signal
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from typing import Final

import attrs

from trivet_deploy.drills.checkers.availability import Outage, unavailable_s
from trivet_deploy.drills.checkers.comparison import Comparison, Loss
from trivet_deploy.drills.recording import ApplicationRecord, CommandRecord, Recording, TrafficRecord, Wait
from trivet_deploy.faults.activities import NEVER, Activity, Work
from trivet_deploy.faults.traffic import ACTIVITIES_MAX, Summary

# The exit statuses of a command that the drill's signals have ended.
_STOPPED: Final = (128 + signal.SIGTERM, 128 + signal.SIGKILL)
REDIRECTIONS: Final = ("MOVED", "ASK")
_NAMED_MAX: Final = 4
_NEWS_S: Final = 1.0

# The likely causes by their names in JSON, each with its explanation and its remedy.
CAUSES: Final = {
    "exited": (
        "it ends when a connection breaks or a command fails",
        "Catch errors of the connection, wait a moment, and try again. If it has run out of work, give it more.",
    ),
    "dead-node": (
        "it still connects to the dead node",
        "After an error, ask sentinels or other nodes for the primary. If production has one address, use --endpoint.",
    ),
    "old-primary": (
        "it still writes to the former primary, which is a replica now",
        "After READONLY, ask the sentinels and connect again. If production has one address, use --endpoint.",
    ),
    "ignores-redirect": (
        "it does not follow the redirection to the new primary",
        "Use a client for clusters, and let it read the slots again after MOVED.",
    ),
    "no-timeout": (
        "it still waits on a connection that will never answer",
        "Set a read timeout. Let commands block for less than that, and let subscribers send PING.",
    ),
    "not-resubscribed": (
        "it has not subscribed again",
        "A subscription ends with its connection. Connect again, and subscribe on each new connection.",
    ),
    "no-notifications": (
        "it listens at a node that sends no notifications for its keys",
        "Set notify-keyspace-events on all nodes (here with --set) or on each connection. Subscribe at each primary.",
    ),
    "missing-script": (
        "it calls a script that the new primary does not have",
        "After NOSCRIPT, load the script again, or send it with EVAL.",
    ),
    "no-login": (
        "it has not logged in on its new connection",
        "Give the password to the client as an option, instead of sending AUTH once.",
    ),
    "wrong-database": (
        "it uses another database on its new connection",
        "Give the database to the client as an option, instead of sending SELECT once.",
    ),
    "lost-state": (
        "its new connection lacks a setting of the old one",
        "Send commands such as CLIENT TRACKING on each new connection, and empty a local cache after a break.",
    ),
    "refused": ("the servers refuse its commands", "Handle the error that they reply, which this report lists."),
    "gave-up": (
        "it has stopped trying, perhaps because an error has ended a thread",
        "Catch errors inside the loop, and connect again. If this work ends on purpose, name it with --may-end.",
    ),
    "repeated-write": (
        "it has sent a write again that had already run",
        "Make the write safe to repeat, for example with a unique ID, or use the proxy or Trivet's client.",
    ),
    "lost-job": (
        "it has popped an element whose reply was lost",
        "Keep each job on the server until it is done, with BLMOVE or a consumer group, or use the proxy.",
    ),
    "no-retry": (
        "its callers get errors, or wait too long, during the fault",
        "Give the client a short timeout, and let it retry for longer than a failover takes. Or use --allow-errors.",
    ),
}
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
    """Work that has not returned after the fault. `stopped_s` is a time of the drill."""

    name: str
    stopped_s: float


@attrs.frozen
class Judgement:
    """The verdict on an application. The figures are None if the drill has not seen its traffic.

    failures        a sentence for each reason why it has not passed
    cause           a key of CAUSES, or None
    remarks         what deserves a look, but can be right
    outage_s        for how long at least one of its activities did not work
    shard_outage_s  for how long the broken shard took no write of the drill's workers
    errors          error replies by their codes, without redirections
    resent_writes   writes that it sent again after a lost reply, by command and key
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


def judge(recording: Recording, outages: list[Outage]) -> Judgement | None:
    """Return None if the drill had no application. `outages` are those of the workers."""
    if (application := recording.application) is None:
        return None
    failures, traffic = list(_failures(application, recording.fault_s)), application.traffic
    if traffic is not None and traffic.expected and traffic.wait is not None:
        later = [each for each in outages if each.until_s(recording.ended_s) > (recording.fault_s or 0)]
        return _judge_traffic(application, traffic, failures, unavailable_s(later, traffic.shard, recording.ended_s))
    if failures:
        return Judgement(Result.FAILED, failures)
    if traffic is not None:
        return Judgement(Result.NOT_REACHED, [f"the fault has not reached the application: {_why_spared(traffic)}"])
    if application.is_unobserved and not application.probes and application.check is None:
        reason = "the drill cannot see the application's traffic on these servers; add --probe or --check"
        return Judgement(Result.NOT_JUDGED, [reason])
    return Judgement(Result.PASSED, [])


def activities_text(activities: Sequence[Activity]) -> str:
    """Return, for example, "SET cart:*, subscription to news"."""
    return _listed(each.text for each in activities)


def _listed(texts: Iterable[str]) -> str:
    names = sorted(set(texts))
    return ", ".join(names[:_NAMED_MAX]) + (f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else "")


def has_failed(command: CommandRecord) -> bool:
    return command.timed_out or (command.status != 0 and not (command.was_stopped and command.status in _STOPPED))


def ending(command: CommandRecord) -> str:
    """Return how a command ended, as the end of a sentence."""
    if command.timed_out:
        return "did not end in time (--timeout)"
    return f"ended with status {command.status}" + (" when the drill stopped it" if command.was_stopped else "")


def _failures(application: ApplicationRecord, fault_s: float | None) -> Iterator[str]:
    run, probes, check = application.run, application.probes, application.check
    if run is not None and fault_s is not None and run.ended_s is not None and run.ended_s < fault_s:
        yield f"the application {ending(run)} before the first fault"
    elif run is not None and has_failed(run):
        yield f"the application {ending(run)}"
    errors = sum(bool(probe.error) for probe in probes)
    if errors > application.allowed_errors:
        yield f"{errors} of {len(probes)} probes failed (--allow-errors is {application.allowed_errors})"
    if probes and probes[-1].error:
        yield f"the application did not recover: {probes[-1].error}"
    elif application.has_probe_timed_out:
        yield "no probe succeeded while the fault lasted, although the servers had recovered"
    if check is not None and has_failed(check):
        yield f"the check {ending(check)}"


def _why_spared(traffic: TrafficRecord) -> str:
    if traffic.expected:
        return "it had no request or reply for the fault to strike. Keep it busy during the drill"
    if traffic.spared:
        return f"it uses only other nodes, for its {activities_text(traffic.spared)}. Check --key and the scenario"
    return "it does not keep using the servers. Give it work, or name an endpoint that uses them with --probe"


def _judge_traffic(
    application: ApplicationRecord, traffic: TrafficRecord, failures: list[str], shard_outage_s: float
) -> Judgement:
    wait, before, final = traffic.wait, traffic.before, traffic.final
    assert wait is not None
    if missing := Comparison(traffic, wait).missing():
        limit = "before it ended" if wait.has_exited else f"within {wait.timeout_s:g} s of the servers' recovery"
        failures = [*failures, f"the application's {_listed(each.text for each in missing)} did not work again {limit}"]
    stopped_s = {each.text: max(wait.began_s, NEVER if each.detail else each.activity.worked_s) for each in missing}
    cause = _cause(application, missing, wait, final) if failures else None
    explanation, remedy = (None, None) if cause is None else CAUSES[cause]
    return Judgement(
        Result.FAILED if failures else Result.PASSED,
        failures,
        cause,
        explanation,
        remedy,
        list(_remarks(traffic, wait)),
        has_recovered=not missing,
        outage_s=sum(end_s - start_s for start_s, end_s in outage_periods(traffic)),
        shard_outage_s=shard_outage_s,
        errors={code: count for code, count in _added(before.errors, final.errors).items() if code not in REDIRECTIONS},
        unanswered_requests=final.unanswered - before.unanswered,
        reconnections=final.reconnections - before.reconnections,
        resent_writes=_added(before.resent, final.resent),
        missing=[Missing(name, round(time_s + traffic.offset_s, 3)) for name, time_s in stopped_s.items()],
    )


def _remarks(traffic: TrafficRecord, wait: Wait) -> Iterator[str]:
    losses = Comparison(traffic, wait).losses()
    for excuse in sorted({each.excuse for each in losses if each.excuse}):
        yield f"Its {_listed(each.text for each in losses if each.excuse == excuse)} did not return: {excuse}."
    if new := Comparison(traffic, attrs.evolve(wait, summary=traffic.final)).new_work():
        yield f"Not tested, because first seen after the fault: {activities_text(new)}. Raise --learn."
    if len(traffic.before.activities) > ACTIVITIES_MAX:
        yield f"It has more than {ACTIVITIES_MAX} activities. The others were compared only by their kind."
    reached = {each.text for each in traffic.expected}
    if untested := [each for each in traffic.spared if each.text not in reached]:
        yield f"The fault has not reached its {activities_text(untested)}. --key chooses another shard."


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


def _cause(application: ApplicationRecord, missing: Sequence[Loss], wait: Wait, final: Summary) -> str | None:
    if missing:
        if wait.has_exited:
            return "exited"
        causes = [each.cause or _cause_of(each.activity, wait, final) for each in missing]
        # Work also falls silent when the work that it depends on fails, so any other cause says more.
        return min(causes, key=lambda cause: (cause == "no-notifications", cause == "gave-up"))
    if application.check is not None and has_failed(application.check):
        if final.resent:
            return "repeated-write"
        if any("pop" in command and "push" not in command for command in final.lost_replies):
            return "lost-job"
    has_failed_probes = sum(bool(probe.error) for probe in application.probes) > application.allowed_errors
    return "no-retry" if has_failed_probes and not application.has_probe_timed_out else None


def _cause_of(activity: Activity, wait: Wait, final: Summary) -> str:
    summary = wait.summary
    # An early refusal that has not come again is no reason for the silence since then.
    if activity.refused_s > max(wait.since_s, summary.time_s - wait.timeout_s):
        return _CAUSES_BY_REFUSAL.get(activity.refusal, "refused")
    for other in summary.activities:
        if other.text == activity.text and other.database != activity.database and other.first_s > wait.began_s:
            return "wrong-database"
    if _has_connected_to_faulty(wait, summary):
        return "dead-node"
    if activity.stuck_at or activity.waits_at:
        return "no-timeout"
    if needs_faulty_node(activity, wait, final):
        return "dead-node"
    return _CAUSES_OF_SILENCE.get(activity.work, "gave-up")
