"""Failures that can end by themselves, and the repeating of steps after them."""

import itertools
import os
from typing import Final

from trivet_client.errors import ClientError, ClusterUnavailable, ConnectionLost, ServerError
from trivet_client.options import Options
from trivet_wire.process.portable import register_at_fork

_TEMPORARY_CODES: Final = frozenset({"BUSY", "MISCONF", "NOREPLICAS", "OOM"})


class NotReplicated(ConnectionLost):
    """The primary has run a step, but too few replicas have confirmed it in time. A failover can undo it.

    A replica that has just failed holds steps up until the cluster or the sentinels mark it as failed, and its primary
    has lost it or not heard it for three seconds. The word of a sentinel counts only while that sentinel reaches a
    majority of the others. In a cluster, only `Lock` and `Fence` wait that long for a replica whose process has ended.

    A new or rejoined replica must confirm steps as soon as it reports progress to its primary, or within 0.1 seconds if
    the shard has another replica. For a user who may not run INFO, that takes up to 15 seconds, or one behind
    sentinels.
    """


def is_temporary(error: ClientError) -> bool:
    if isinstance(error, ServerError):
        return error.code in _TEMPORARY_CODES
    return isinstance(error, ClusterUnavailable | ConnectionLost)


def unique_id() -> bytes:
    """Return a name by which a script recognizes a repeated step, or an owner."""
    return os.urandom(12).hex().encode()


def repeat_window_ms(options: Options) -> int:
    """Return for how long the server must remember a step. Its last attempt can start at the end of the deadline."""
    return round(1000 * min(2 * options.retry_timeout_s + 10, 86400))


class _Callers:
    """Lends each running step a caller ID and a growing number. A script need only keep each ID's latest number."""

    def __init__(self) -> None:
        self._idle: list[bytes] = []
        self._numbers = itertools.count(1)
        self._first_number = 1
        register_at_fork(after_in_child=self.forget)

    def borrow(self) -> tuple[bytes, int]:
        try:
            return self._idle.pop(), next(self._numbers)
        except IndexError:
            return unique_id(), next(self._numbers)

    def give_back(self, caller: bytes, number: int) -> None:
        if number >= self._first_number:
            self._idle.append(caller)

    def forget(self) -> None:
        """Drop all IDs, because somebody else may have them too. Steps with one ID would skip each other."""
        self._first_number = next(self._numbers)
        self._idle.clear()


CALLERS: Final = _Callers()
