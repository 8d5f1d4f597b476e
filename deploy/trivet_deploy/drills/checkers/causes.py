"""The likely causes of an application's failure, with their remedies. application.py chooses one."""

import textwrap
from enum import StrEnum
from typing import Final, Self

import attrs


@attrs.frozen
class Advice:
    """`summary` and `hint` say in a few words what `explanation` and `remedy` say in full."""

    summary: str
    hint: str
    explanation: str
    remedy: str


class Cause(StrEnum):
    """Each row has the name in JSON, and the four texts of the usual advice."""

    advice: Advice

    def __new__(cls, name: str, *texts: str) -> Self:
        cause = str.__new__(cls, name)
        cause._value_, cause.advice = name, Advice(*texts)
        return cause

    EXITED = (
        "exited",
        "the process ends at an error",
        "Catch connection errors, and retry.",
        "it ends when a connection breaks or a command fails",
        "Catch errors of the connection, wait a moment, and try again. If it has run out of work, give it more.",
    )
    DEAD_NODE = (
        "dead-node",
        "keeps calling the dead node",
        "Look for the primary after an error.",
        "it still connects to the node that has failed",
        "After an error, ask the sentinels, or read the slots of a cluster again. For one address, use --endpoint.",
    )
    OLD_PRIMARY = (
        "old-primary",
        "keeps writing to the old primary",
        "Reconnect after READONLY.",
        "it still writes to the former primary, which is a replica now",
        "After READONLY, ask the sentinels and connect again. If production has one address, use --endpoint.",
    )
    IGNORES_REDIRECT = (
        "ignores-redirect",
        "ignores MOVED",
        "Use a client for clusters.",
        "it does not follow the redirection to the new primary",
        "Use a client for clusters, and let it read the slots again after MOVED.",
    )
    NO_TIMEOUT = (
        "no-timeout",
        "waits on a dead connection",
        "Set a read timeout; PING in subscribers.",
        "it still waits on a connection that will never answer",
        "Set a read timeout, and look for the primary after it. Let commands block for less, and subscribers PING.",
    )
    NOT_RESUBSCRIBED = (
        "not-resubscribed",
        "does not subscribe again",
        "Subscribe on each new connection.",
        "it has not subscribed again",
        "A subscription ends with its connection. Connect again, and subscribe on each new connection.",
    )
    NO_NOTIFICATIONS = (
        "no-notifications",
        "gets no keyspace notifications",
        "Set notify-keyspace-events on all nodes.",
        "it listens at a node that sends no notifications for its keys",
        "Set notify-keyspace-events on all nodes (here with --set) or on each connection. Subscribe at each primary.",
    )
    MISSING_SCRIPT = (
        "missing-script",
        "does not load its script again",
        "Load the script after NOSCRIPT.",
        "it calls a script that the new primary does not have",
        "After NOSCRIPT, load the script again, or send it with EVAL.",
    )
    NO_LOGIN = (
        "no-login",
        "does not log in again",
        "Give the client the password.",
        "it has not logged in on its new connection",
        "Give the password to the client as an option, instead of sending AUTH once.",
    )
    WRONG_DATABASE = (
        "wrong-database",
        "returns to another database",
        "Give the client the database.",
        "it uses another database on its new connection",
        "Give the database to the client as an option, instead of sending SELECT once.",
    )
    LOST_STATE = (
        "lost-state",
        "loses a connection's setting",
        "Send it on each new connection.",
        "its new connection lacks a setting of the old one",
        "Send commands such as CLIENT TRACKING on each new connection, and empty a local cache after a break.",
    )
    REFUSED = (
        "refused",
        "its commands are refused",
        "Handle the error in the report.",
        "the servers refuse its commands",
        "Handle the error that they reply, which this report lists.",
    )
    GAVE_UP = (
        "gave-up",
        "stops sending commands",
        "Look for a thread that has ended.",
        "it no longer sends these commands, and has printed no error",
        "Look for a thread or process that has ended. If this work only pauses, raise --recovery-timeout. If it ends "
        "on purpose, use --may-end.",
    )
    STAYS_AWAY = (
        "stays-away",
        "its pages work, but without Redis",
        "Circuit breaker? Raise --recovery-timeout.",
        "its pages work, but it has not sent these commands for as long as the drill has watched",
        "If it pauses on purpose, as a circuit breaker does, set --recovery-timeout above that pause. Otherwise let "
        "it connect again.",
    )
    LOST_DATA = (
        "lost-data",
        "needs what the empty server lacks",
        "Create it again, or --set appendonly=yes.",
        "it gets errors because the server has returned without its keys, consumer groups, indexes or functions",
        "Create them again after an error such as NOGROUP. If your server keeps its data, add --set appendonly=yes.",
    )
    REPEATED_WRITE = (
        "repeated-write",
        "repeats a write that has run",
        "Make the write safe to repeat.",
        "it has sent a write again that had already run",
        "Make the write safe to repeat, for example with a unique ID, or use the proxy or Trivet's client.",
    )
    LOST_JOB = (
        "lost-job",
        "loses a popped job",
        "Keep jobs on the server until done.",
        "it has popped an element whose reply was lost",
        "Keep each job on the server until it is done, with BLMOVE or a consumer group, or use the proxy.",
    )
    NO_RETRY = (
        "no-retry",
        "passes errors on to callers",
        "Retry for longer than a failover.",
        "its callers get errors, or wait too long, during the fault",
        "Give the client a short timeout, and let it retry for longer than a failover takes. Or use --allow-errors.",
    )
    NO_FALLBACK = (
        "no-fallback",
        "a page needs Redis",
        "Serve the page without Redis.",
        "a page that must work without Redis fails with it",
        "Give the client a short timeout, catch its errors, and serve the page without Redis.",
    )
    HANGS = (
        "hangs",
        "requests wait for Redis",
        "Limit timeouts and retries (retry_timeout_s).",
        "its requests keep waiting while Redis is away",
        "A timeout limits only one attempt, so also limit the client's retries and its queue of commands. In Trivet's "
        "client and its classes for redis-py, lower retry_timeout_s. In redis-py, set socket_timeout and retry.",
    )
    QUEUE = (
        "queue",
        "requests queue up",
        "Shorten the client's timeouts.",
        "its first requests in the outage end in time, but later ones wait longer and longer",
        "Shorten the client's timeouts, stop asking Redis after an error, or add workers. Or lower --probe-rate.",
    )
    STUCK = (
        "stuck",
        "requests hang after the outage",
        "Return connections to the pool.",
        "new requests hang although Redis is back, as when errors have emptied a pool",
        "Return each connection to its pool after an error, too, and limit the wait for a free one.",
    )
    REDIRECTS = (
        "redirects",
        "a page now redirects",
        "Keep the session after an error.",
        "a page now redirects, as to the login after an error of Redis has ended the session",
        "If a session cannot be read, answer with an error and keep the cookie, instead of treating it as empty.",
    )
    RATE_LIMIT = (
        "rate-limit",
        "the probes hit a rate limit",
        "Lower --probe-rate.",
        "the probes exceed the application's rate limit",
        "Raise the limit for the drill, or lower --probe-rate.",
    )
    UNRELATED_ERRORS = (
        "unrelated-errors",
        "errors before the fault",
        "Mend those errors first.",
        "the application had the same errors before the fault",
        "Mend them first. If the probes overload the application, lower --probe-rate.",
    )
    SHORT_LOAD = (
        "short-load",
        "the load ended early",
        "Let the load run until it is stopped.",
        "the load has ended before the application could show its recovery",
        "Let the load run until the drill stops it.",
    )


# Where the usual advice does not fit, by scenario and cause.
_IN_SCENARIO: Final = {
    ("endpoint-read-only", Cause.OLD_PRIMARY): attrs.evolve(
        Cause.OLD_PRIMARY.advice,
        hint="Close a connection after READONLY.",
        remedy="Close a connection that answers READONLY. "
        "If your address closes connections at a failover, add --skip endpoint-read-only.",
    ),
    ("kill-seed-node", Cause.DEAD_NODE): attrs.evolve(
        Cause.DEAD_NODE.advice,
        hint="Give the client all nodes.",
        remedy="Give the client all nodes, which $REDIS_CLUSTER_NODES lists, and let it read the slots again after an "
        "error.",
    ),
}
_AFTER_OWN_ERROR: Final = (
    "Catch this error, connect again after a pause, and go on. If the work only pauses, raise --recovery-timeout."
)
_VERBS: Final = {None: "fails with", Cause.GAVE_UP: "stops after", Cause.EXITED: "ends with"}
_SUMMARY_MAX: Final = 60


def advice_for(scenario: str, cause: Cause | None, error: str | None) -> Advice | None:
    """Where the traffic tells little, the advice rests on the application's own `error`."""
    if error is not None and (verb := _VERBS.get(cause)):
        remedy = cause.advice.remedy if cause is Cause.EXITED else _AFTER_OWN_ERROR
        summary = textwrap.shorten(f"{verb} {error}", _SUMMARY_MAX, placeholder="...")
        return Advice(summary, "Catch this error, and reconnect.", f"it {verb} this error: {error}", remedy)
    return None if cause is None else _IN_SCENARIO.get((scenario, cause), cause.advice)
