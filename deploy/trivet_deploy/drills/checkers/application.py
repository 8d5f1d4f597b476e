"""Judges the user's application by its traffic, its exit status, its responses and its check.

The rules ask what has happened after what, and never how fast, so that a verdict holds on a busy machine. Only the
user's timeouts limit a wait. docs/specification/drills.md has the rules in words.
"""

import re
import signal
from collections.abc import Collection, Iterator, Sequence
from enum import StrEnum
from typing import Final

import attrs

from trivet_deploy.drills.checkers.availability import Outage, unavailable_s
from trivet_deploy.drills.recording import ApplicationRecord, CommandRecord, Recording, TrafficRecord, Wait
from trivet_deploy.faults.traffic import NEVER, Activity, ActivityId, Summary, Work

# The exit statuses of a command that the drill's signals have ended.
_STOPPED: Final = (128 + signal.SIGTERM, 128 + signal.SIGKILL)
REDIRECTIONS: Final = ("MOVED", "ASK")
# One process of an application can write to the new primary while another still writes to the old one.
_WITHOUT_READONLY_S: Final = 1.0
_REQUESTS: Final = (Work.READS, Work.WRITES, Work.SCRIPTS)
_NAMED_MAX: Final = 4
# The parts of a name that are unlikely to be random.
_WORD: Final = re.compile(r"(?<![A-Za-z0-9])[A-Za-z]{3,}(?![A-Za-z0-9])")

# The likely causes by their names in JSON, each with its explanation and its remedy.
CAUSES: Final = {
    "exited": (
        "it ends when a connection breaks or a command fails",
        "Catch errors of the connection, wait a moment, and try again. If it has run out of work, give it more.",
    ),
    "dead-node": (
        "it still connects to the dead node",
        "After an error, ask the sentinels or the other nodes for the primary again, or connect through the proxy.",
    ),
    "old-primary": (
        "it still writes to the former primary, which is a replica now",
        "After READONLY, close the connection and ask the sentinels for the primary, or connect through the proxy.",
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
    "refused": ("the servers refuse its commands", "Handle the error that they reply, which this report lists."),
    "gave-up": (
        "it has stopped trying, perhaps because an error has ended a thread",
        "Catch errors inside the loop, and connect again. If it pauses for long, raise --recovery-timeout.",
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


def missing_activities(expected: Sequence[Activity], wait: Wait) -> list[Activity]:
    """Return those of the expected activities that do not work again, in their latest states."""
    current = {each.id: each for each in wait.summary.activities}
    known = {each.id for each in expected}
    earlier = [*expected, *(each for each in current.values() if each.first_s <= wait.began_s)]
    # The name of a channel or of a queue can be new for each connection or call.
    new = [
        each
        for each in current.values()
        if each.name and each.id not in known and each.first_s > wait.began_s and _works(each, wait)
    ]
    renamed = set(_most_similar(new, earlier))
    latest = (current.get(each.id) or Activity(*each.id) for each in expected)
    return [each for each in latest if not _works(each, wait) and each.id not in renamed]


def _most_similar(new: Sequence[Activity], earlier: Sequence[Activity]) -> Iterator[ActivityId]:
    """Yield, for each new activity, the earlier ones of its kind whose names share the most words with its own.

    Celery subscribes to a new channel for each result. That must not hide the dead subscriber of another channel.
    """
    for work, database, words in {(each.work, each.database, frozenset(_WORD.findall(each.name))) for each in new}:
        of_kind = (each for each in earlier if (each.work, each.database) == (work, database))
        shared = {each.id: len(words.intersection(_WORD.findall(each.name))) for each in of_kind}
        most = max(shared.values(), default=0)
        yield from (identity for identity, count in shared.items() if count == most)


def is_waiting(activity: Activity, faulty_ports: Collection[int]) -> bool:
    """Return whether it is blocked or subscribed at a server that can answer."""
    return any(port not in faulty_ports for port in activity.waits_at)


def is_refused(activity: Activity, now_s: float) -> bool:
    is_recent = activity.refusal == "READONLY" and now_s - activity.refused_s < _WITHOUT_READONLY_S
    return is_recent or activity.refused_s > activity.worked_s


def activities_text(activities: Sequence[Activity]) -> str:
    """Return, for example, "writes, subscription to news"."""
    words = {Work.BLOCKING: "blocking on", Work.SUBSCRIPTION: "subscription to"}
    names = sorted({f"{words.get(each.work, each.work)} {each.name}".strip() for each in activities})
    return ", ".join(names[:_NAMED_MAX]) + (f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else "")


def has_failed(command: CommandRecord) -> bool:
    return command.timed_out or (command.status != 0 and not (command.was_stopped and command.status in _STOPPED))


def ending(command: CommandRecord) -> str:
    """Return how a command ended, as the end of a sentence."""
    if command.timed_out:
        return "did not end in time (--timeout)"
    return f"ended with status {command.status}" + (" when the drill stopped it" if command.was_stopped else "")


def _works(activity: Activity, wait: Wait) -> bool:
    if is_waiting(activity, wait.faulty_ports):
        return True
    if wait.has_exited:
        return activity.asked_s > wait.since_s or activities_text([activity]) in wait.seen_waiting
    if activity.work is Work.SUBSCRIPTION:
        return activity.has_left
    return activity.asked_s > wait.since_s and not is_refused(activity, wait.summary.time_s)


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
    missing = missing_activities(traffic.expected, wait)
    finished = [each for each in missing if _may_have_finished(each, wait, final)]
    if missing := [each for each in missing if each not in finished]:
        limit = "before it ended" if wait.has_exited else f"within {wait.timeout_s:g} s of the servers' recovery"
        failures = [*failures, f"the application's {activities_text(missing)} did not work again {limit}"]
    remarks = []
    if finished:
        remarks.append(f"Its {activities_text(finished)} stopped, although their connection works again.")
    if untested := [each for each in traffic.spared if all(each.work is not hit.work for hit in traffic.expected)]:
        remarks.append(f"The fault has not reached its {activities_text(untested)}. --key chooses another shard.")
    cause = _cause(application, missing, wait, final) if failures else None
    explanation, remedy = (None, None) if cause is None else CAUSES[cause]
    return Judgement(
        Result.FAILED if failures else Result.PASSED,
        failures,
        cause,
        explanation,
        remedy,
        remarks,
        has_recovered=not missing,
        outage_s=sum(end_s - start_s for start_s, end_s in outage_periods(traffic)),
        shard_outage_s=shard_outage_s,
        errors={code: count for code, count in _added(before.errors, final.errors).items() if code not in REDIRECTIONS},
        unanswered_requests=final.unanswered - before.unanswered,
        reconnections=final.reconnections - before.reconnections,
        resent_writes=_added(before.resent, final.resent),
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


def _may_have_finished(activity: Activity, wait: Wait, final: Summary) -> bool:
    """Return whether the application may simply have no more such requests, as when its cache has become full."""
    if activity.work not in _REQUESTS or activity.stuck_at or is_refused(activity, wait.summary.time_s):
        return False
    return not needs_faulty_node(activity, wait, final) and any(
        (other.work in activity.companions or activity.work in other.companions)
        and other.work in (*_REQUESTS, Work.BLOCKING)
        and (other.shard, other.database) == (activity.shard, activity.database)
        and _works(other, wait)
        for other in wait.summary.activities
    )


def needs_faulty_node(activity: Activity, wait: Wait, final: Summary) -> bool:
    """Nobody sees the attempts to connect to a dead node. They show when the node returns, and the activity with it."""
    later = next((each for each in final.activities if each.id == activity.id), activity)
    return _has_connected_to_faulty(wait, final) and max(later.refused_s, later.worked_s) > wait.summary.time_s


def _has_connected_to_faulty(wait: Wait, summary: Summary) -> bool:
    return any(summary.connected_s.get(str(port), NEVER) > wait.since_s for port in wait.faulty_ports)


def _cause(application: ApplicationRecord, missing: Sequence[Activity], wait: Wait, final: Summary) -> str | None:
    if missing:
        if wait.has_exited:
            return "exited"
        # Notifications also stop when the writes or the subscription do.
        first = next((each for each in missing if each.work is not Work.NOTIFICATIONS), None)
        return "no-notifications" if first is None else _cause_of(first, wait, final)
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
        if other.work is activity.work and other.database != activity.database and other.first_s > wait.began_s:
            return "wrong-database"
    if _has_connected_to_faulty(wait, summary):
        return "dead-node"
    if activity.stuck_at or activity.waits_at:
        return "no-timeout"
    if needs_faulty_node(activity, wait, final):
        return "dead-node"
    return "not-resubscribed" if activity.work is Work.SUBSCRIPTION else "gave-up"
