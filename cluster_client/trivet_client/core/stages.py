"""Divides a pipeline into stages, so that no client hears of data before they are stored.

A producer stores a job, and then pushes its ID. If both left at once for different shards, a worker could pop an ID
without data. So an *announcement*, such as a push, waits for the replies to the writes before it. It is not sent at all
if one of those was lost or refused.

If each announcement also waited for all earlier ones, a bulk load by ZADD would need a round trip for each key. So
each call has a rank, and waits only for the earlier writes of a lower rank:

call                          rank
an addition, such as LPUSH    one for each command, rising in the order in which the commands first appear
a message, such as PUBLISH    above all earlier writes
one that blocks, or FLUSHALL  the highest so far, and later calls start from there. A BLPOP that left early could wait
                              for the answer to a push that the client still holds back
any other                     the lowest

No call ranks below an earlier one on its key, which keeps the order on each key.
"""

import math
from collections.abc import Sequence
from typing import Final

from trivet_client.core import order
from trivet_client.core.calls import REFUSAL_CODES, RETRY_CODES, Call, Decision, TransactionCall
from trivet_client.errors import ConnectionRejected, ServerError

_ADDITIONS: Final = frozenset(
    {"LPUSH", "RPUSH", "LPUSHX", "RPUSHX", "LINSERT", "LMOVE", "BLMOVE", "RPOPLPUSH", "BRPOPLPUSH"}
    | {"XADD", "ZADD", "ZINCRBY", "GEOADD", "SADD", "SMOVE"}
)
_MESSAGES: Final = frozenset({"PUBLISH", "SPUBLISH"})
_MAY_ANNOUNCE: Final = _ADDITIONS | _MESSAGES | {"MULTI"}
_NOT_RUN_CODES: Final = REFUSAL_CODES | RETRY_CODES | {"MOVED", "ASK"}


def may_announce(call: Call) -> bool:
    return call.name in _MAY_ANNOUNCE


def are_needed(calls: Sequence[Call]) -> bool:
    """Return whether a pipeline for several shards needs stages. The calls of one slot keep their order on a link."""
    one_of_each_command = {call.words[0]: call for call in calls}.values()
    return any(map(may_announce, one_of_each_command)) and len({call.slot for call in calls}) > 1


class Stages:
    def __init__(self, calls: Sequence[Call]) -> None:
        self._rows = _rank(calls)

    def advance(self) -> list[Call]:
        """Return the calls that may leave now, or none at the end. All calls of earlier stages must have ended."""
        ready: list[Call] = []
        lowest_open_write = math.inf
        failed: Call | None = None
        for call, rank, is_write in self._rows:
            if call.decision is Decision.RETURN:
                if failed is None and is_write and _is_lost_or_refused(call):
                    failed = call
            elif failed is not None:
                call.last_cause = str(failed.outcome)
                order.give_up(call, f"was not sent, because an earlier {failed.name} of its pipeline has failed")
            else:
                if rank <= lowest_open_write:
                    ready.append(call)
                else:
                    # A replica could lack the write of an earlier stage.
                    call.primary_only = True
                if is_write:
                    lowest_open_write = min(lowest_open_write, rank)
        return ready

    def give_up(self, reason: str) -> None:
        """End the calls of the later stages."""
        for call, _, _ in self._rows:
            if call.decision is not Decision.RETURN:
                call.last_cause = "it has waited for the earlier writes of its pipeline"
                order.give_up(call, reason)


def _rank(calls: Sequence[Call]) -> list[tuple[Call, int, bool]]:
    """Return each call with its rank, and with whether it writes."""
    rows = []
    of_additions: dict[frozenset[str], int] = {}
    of_keys: dict[bytes, int] = {}
    lowest = highest = highest_write = 0
    for call in calls:
        names = frozenset(each.name for each in (call.calls if isinstance(call, TransactionCall) else (call,)))
        is_message = names <= _MESSAGES
        keys = [] if is_message else call.keys
        rank = max([lowest, *(of_keys.get(key, 0) for key in keys or ())])
        if is_message:
            rank = max(rank, highest_write + 1)
        elif additions := names & _MAY_ANNOUNCE:
            rank = max(rank, of_additions.setdefault(additions, highest_write + 1))
        highest = max(highest, rank)
        if keys is None or call.block_s:
            rank = lowest = highest
            of_additions.clear()
        is_write = not call.info.reads_only and keys != []
        if is_write:
            highest_write = max(highest_write, rank)
        for key in keys or ():
            of_keys[key] = rank
        rows.append((call, rank, is_write))
    return rows


def _is_lost_or_refused(call: Call) -> bool:
    """After an error of the command itself, such as WRONGTYPE, the pipeline goes on, as it does on one server."""
    error = call.outcome
    if isinstance(error, ServerError) and not isinstance(error, ConnectionRejected):
        return error.code in _NOT_RUN_CODES
    return isinstance(error, Exception)
