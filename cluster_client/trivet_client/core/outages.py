"""The recent outages of shards, and the two events that tell of each: `ShardFailed` and `ShardRecovered`.

In one outage, a shard can change its state many times: it refuses connections, accepts the probe, answers LOADING, and
gets a new primary. So an outage ends only when the shard has been well for a second. A fault of less than a second,
such as one broken connection, causes no event.
"""

import math
from collections import deque
from collections.abc import Callable, Container
from typing import Final

from attrs import define

from trivet_client.core.link import Host
from trivet_client.events import ShardFailed, ShardRecovered
from trivet_client.topology import NOWHERE
from trivet_wire.addresses import Address

_LASTING_S: Final = 1.0
# A silent shard has failed up to this long before the client suspects it.
_UNNOTICED_S: Final = 1.0
_REMEMBERED: Final = 64


@define(eq=False)
class _Outage:
    """`slot` leads to the shard's primary also after a failover."""

    primary: Address
    slot: int
    began_at: float
    # The last time at which the shard was not well, and the last at which the client has met its fault.
    seen_at: float
    faulted_at: float
    watched_s: float = 0.0
    is_reported: bool = False


class Outages:
    def __init__(self, host: Host, primary_at: Callable[[int], Address]) -> None:
        self._primary_at = primary_at
        self._host = host
        self._current: list[_Outage] = []
        self._past: deque[_Outage] = deque(maxlen=_REMEMBERED)

    def note_fault(self, slot: int, cause: str, now: float) -> None:
        outage = self._current_at(self._primary_at(slot))
        if outage is None:
            self._current.append(outage := _Outage(self._primary_at(slot), slot, now, now, now))
        # Between two calls of a blocking client, the shard may long have been well. So one pause is never enough.
        outage.watched_s += min(now - outage.faulted_at, _LASTING_S / 2)
        outage.seen_at = outage.faulted_at = now
        if outage.watched_s >= _LASTING_S and not outage.is_reported:
            outage.is_reported = True
            self._host.report(ShardFailed(_known(outage.primary), cause))

    def note_late_reply(self, primary: Address) -> None:
        """The shard was only slow. The silences of a distant server must not add up to an outage."""
        outage = self._current_at(primary)
        if outage is not None and not outage.is_reported:
            self._current.remove(outage)

    def lost_s(self, slot: int, since: float) -> float:
        """Return for how long the slot's shard may have been unavailable after `since`."""
        primary = self._primary_at(slot)
        total_s = 0.0
        for outage in (*self._past, *self._current):
            if outage.seen_at > since and self._primary_at(outage.slot) == primary:
                total_s += outage.seen_at - max(since, outage.began_at - _UNNOTICED_S)
                since = outage.seen_at
        return total_s

    def tick(self, now: float, troubled: Container[Address]) -> float:
        """Return the time of the next tick."""
        due_at = math.inf
        for outage in list(self._current):
            primary = self._primary_at(outage.slot)
            if primary in troubled:
                outage.seen_at = now
            elif now < outage.seen_at + _LASTING_S:
                due_at = min(due_at, outage.seen_at + _LASTING_S)
            else:
                self._current.remove(outage)
                self._past.append(outage)
                if outage.is_reported:
                    self._host.report(ShardRecovered(primary, _known(outage.primary), outage.seen_at - outage.began_at))
        return due_at

    def _current_at(self, primary: Address) -> _Outage | None:
        return next((each for each in self._current if self._primary_at(each.slot) == primary), None)


def _known(primary: Address) -> Address | None:
    return None if primary == NOWHERE else primary
