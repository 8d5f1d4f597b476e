"""Decides which calls are sent again, so that the commands on a key take effect and are seen in order.

Lost replies. Of the lost calls on a key, any first part may have run. They are repeated together or not at all:

    never    not at all
    safe     if each one is repeatable, and those before the last write have replies that do not depend on the key
    always   all, except reads before a write: they could see that write
    auto     if none changes data: even a second SET could undo what another client has done since the first. In a
             session, a call is lost only if no receipt can tell its outcome: see `sessions`

Refusals. A server can refuse a call (TRYAGAIN, LOADING, ASK) and run a later one on the same key. If the later one
reads, it is repeated after the refused one. If it writes, the refused one is too late, and fails. In a session, the
node refuses such a write too.

WAIT counts the replicas that have the writes of its connection. So it is repeated with all calls before it, or fails.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from trivet_client.core.calls import Call, Decision, WaitCall, full_name
from trivet_client.errors import ClusterUnavailable, ConnectionLost
from trivet_client.options import RetryLost

# Commands that change no data, although servers do not flag them as reads.
_HARMLESS: Final = frozenset(
    {b"PING", b"ECHO", b"INFO", b"TIME", b"ROLE", b"LASTSAVE", b"COMMAND", b"PUBSUB"}
    | {b"SCRIPT LOAD", b"SCRIPT EXISTS", b"FUNCTION LIST", b"FUNCTION DUMP", b"CONFIG GET"}
    | {b"CLUSTER NODES", b"CLUSTER INFO", b"CLUSTER SHARDS", b"CLUSTER SLOTS", b"CLUSTER KEYSLOT"}
)
# Commands with the same effect and reply if they run twice in a row, besides those that only read.
_REPEATABLE: Final = _HARMLESS | {b"SETEX", b"PSETEX", b"MSET", b"HMSET", b"SETRANGE", b"LSET", b"PFMERGE"}
# The same, unless an option can change the second reply.
_REPEATABLE_WITHOUT_OPTIONS: Final = frozenset({b"SET", b"EXPIRE", b"PEXPIRE", b"EXPIREAT", b"PEXPIREAT"})
_ONCE_ONLY_OPTIONS: Final = frozenset({b"NX", b"XX", b"GT", b"LT", b"GET", b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE"})
_OVERWRITES: Final = frozenset({"SET", "SETEX", "PSETEX", "MSET"})


def is_repeatable(arguments: Sequence[bytes]) -> bool:
    """Return whether this command has the same effect and reply if it runs twice."""
    name = full_name(arguments)
    if name in _REPEATABLE_WITHOUT_OPTIONS:
        return not any(argument.upper() in _ONCE_ONLY_OPTIONS for argument in arguments[3:])
    if name == b"JSON.SET":
        # Any other path could match something else the second time.
        return len(arguments) == 4 and arguments[2] in (b"$", b".")
    return name in _REPEATABLE


def decide(calls: Sequence[Call], retry_lost: RetryLost) -> None:
    """Correct the decisions about the calls of one round, which are in the caller's order."""
    wait = calls[-1] if isinstance(calls[-1], WaitCall) else None
    commands = calls if wait is None else calls[:-1]
    for group in related([call for call in commands if call.is_lost]):
        for call in _unrepeatable(group, retry_lost):
            _lose(call)
    if not calls[0].is_broadcast:
        _keep_refused_in_order(_contested(commands))
    if wait is not None:
        repeated = [call for call in commands if call.decision is not Decision.RETURN]
        if repeated and len(repeated) == len(commands):
            wait.decision, wait.asking_at = repeated[0].decision, repeated[0].asking_at
        elif repeated or wait.decision is not Decision.RETURN:
            give_up_wait(wait)


def give_up(call: Call, reason: str) -> None:
    """End a call that is not sent again. The error says whether an attempt may have changed data."""
    if call.may_have_written:
        _lose(call)
    else:
        call.decision = Decision.RETURN
        call.outcome = ClusterUnavailable(f"{call.name} {reason}; last: {call.last_cause}")


def give_up_wait(wait: Call) -> None:
    wait.last_cause = wait.last_cause or "not all commands before it have run on its connection"
    _lose(wait)


def related(calls: Sequence[Call]) -> Iterable[Sequence[Call]]:
    """Group the calls that share keys, directly or through other calls. Each group keeps their order."""
    leaders = list(range(len(calls)))

    def leader(index: int) -> int:
        while leaders[index] != index:
            leaders[index] = leaders[leaders[index]]
            index = leaders[index]
        return index

    first_user: dict[bytes, int] = {}
    for index, call in enumerate(calls):
        keys = call.keys
        if keys is None:
            return [calls]
        for key in keys:
            leaders[leader(index)] = leader(first_user.setdefault(key, index))
    groups: dict[int, list[Call]] = {}
    for index, call in enumerate(calls):
        groups.setdefault(leader(index), []).append(call)
    return groups.values()


def _lose(call: Call) -> None:
    call.decision = Decision.RETURN
    call.outcome = ConnectionLost(f"{call.name} was sent, its outcome is unknown: {call.last_cause}")


def _unrepeatable(lost: Sequence[Call], retry_lost: RetryLost) -> Sequence[Call]:
    if retry_lost == "never":
        return lost
    if retry_lost == "auto":
        return () if all(call.info.reads_only or full_name(call.arguments) in _HARMLESS for call in lost) else lost
    last_write = max((index for index, call in enumerate(lost) if not call.info.reads_only), default=0)
    if retry_lost == "always":
        return [call for call in lost[:last_write] if call.info.reads_only]
    are_repeatable = all(call.info.reads_only or is_repeatable(call.arguments) for call in lost)
    return () if are_repeatable and all(call.name in _OVERWRITES for call in lost[:last_write]) else lost


def _was_refused(call: Call) -> bool:
    return call.decision is not Decision.RETURN and not call.is_lost


def _contested(calls: Sequence[Call]) -> Sequence[Call]:
    """Return the calls in slots where some were refused and some not. Finding the keys of all calls would be slow."""
    refused: set[int | None] = set()
    others: set[int | None] = set()
    for call in calls:
        (refused if _was_refused(call) else others).add(call.slot)
    if refused and others and (None in refused or None in others):
        return calls
    both = refused & others
    return [call for call in calls if call.slot in both] if both else ()


def _overlaps(call: Call, others: set[bytes | None]) -> bool:
    """`others` has the `keys_or_all` of some calls."""
    keys = call.keys
    return bool(others) if keys is None else bool(keys) and not others.isdisjoint([None, *keys])


def _keep_refused_in_order(calls: Sequence[Call]) -> None:
    # The keys on which an earlier call can no longer run: a later write has run, or a read that cannot be repeated.
    closed: set[bytes | None] = set()
    ended: set[Call] = set()
    for call in reversed(calls):
        if _was_refused(call):
            if _overlaps(call, closed):
                give_up(call, "was not repeated, because a later command on its key has run")
                ended.add(call)
        elif not call.info.reads_only or _overlaps(call, closed):
            closed.update(call.keys_or_all)
    pending: set[bytes | None] = set()
    for call in calls:
        if call.decision is Decision.RETURN and not (call.is_lost or call in ended) and _overlaps(call, pending):
            assert call.info.reads_only
            call.decision, call.last_cause = Decision.RETRY_NOW, "an earlier command on its key was refused"
        if _was_refused(call):
            pending.update(call.keys_or_all)
