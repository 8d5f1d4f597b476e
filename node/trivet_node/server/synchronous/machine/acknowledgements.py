"""Acknowledgements and leases: what the primary has received, and what this node gives. Times are monotonic.

stored   A member acknowledges an offset when its append-only file has it. It grants leases without its disk.
lease    A member that has granted a lease does not serve before the lease has ended. The primary counts a lease from
         its own request, and uses only nine tenths of it. So the two clocks may differ in rate, and by any offset.
demand   The primary renews its leases only while they are used. Otherwise it asks just to find silent members.
busy     A member that runs a long command grants leases, but counts as silent: it stores no writes.
"""

from typing import Final, final

from trivet_node.replication.replicas import Replica

# A successor waits for the end of its lease, so a lease is short. The round trip to the members is added to it.
_LEASE_MS: Final = 150
# No member of any release grants a longer one.
LEASE_MAX_MS: Final = 250
_LEASE_REQUEST_EVERY_MS: Final = 50
# For this long after their last use, leases are renewed. From then on, it is the time between two requests.
_IDLE_MS: Final = 1000
_LEASE_USED_PERCENT: Final = 90
# Requests within one millisecond need different times. The unused part of a lease covers that.
_AHEAD_MAX_MS: Final = 3
_NO_END_MS: Final = 2**61
# A member is slow if replies wait for it during half of such a period. One stall counts for at most a second.
_PERIOD_MS: Final = 5000
_DELAY_MAX_MS: Final = 1000


@final
class LocalMember:
    """How this node acknowledges."""

    def __init__(self) -> None:
        # Empty while it acknowledges nothing to a primary.
        self.name: str = ""
        self.granted_until_ms: int = 0

    def acknowledge_as(self, name: str) -> None:
        self.name = name

    def fence(self) -> None:
        """Acknowledge nothing more, and grant no more leases."""
        self.name = ""

    def grant_lease(self, now_ms: int, lease_ms: int) -> None:
        assert self.name, "fence: a fenced node grants no lease"
        self.granted_until_ms = max(self.granted_until_ms, now_ms + lease_ms)

    def forget_leases(self) -> None:
        """Call this only if the primary has given them up. To serve again, it needs new ones: see end_leases()."""
        self.granted_until_ms = 0


@final
class Progress:
    """What a replica has acknowledged as a member. `replica` is None without a link."""

    def __init__(self, now_ms: int) -> None:
        self.replica: Replica | None = None
        self.offset: int = -1
        self.lease_end_ms: int = -1
        # Since when the replica owes the answer to a lease request; -1 if it has answered the last one.
        self.owes_since_ms: int = now_ms
        self.round_trip_ms: int = 0
        self.slow_until_ms: int = -1
        self._period_end_ms: int = -1
        self._delay_ms: int = 0
        self._counted_until_ms: int = -1

    def expect_answer(self, now_ms: int) -> None:
        if self.owes_since_ms < 0:
            self.owes_since_ms = now_ms

    def silence_ms(self, now_ms: int) -> int:
        return 0 if self.owes_since_ms < 0 else max(0, now_ms - self.owes_since_ms)

    def count_delay(self, delay_ms: int, now_ms: int) -> None:
        """Record that output has waited long for this member, until now. Waits that overlap count once."""
        if now_ms >= self._period_end_ms:
            self._period_end_ms = now_ms + _PERIOD_MS
            self._delay_ms = 0
        self._delay_ms += min(delay_ms, now_ms - self._counted_until_ms, _DELAY_MAX_MS)
        self._counted_until_ms = now_ms
        if 2 * self._delay_ms >= _PERIOD_MS:
            self.slow_until_ms = now_ms + _PERIOD_MS


@final
class Acknowledgements:
    """What a primary has received, by the names of the members. It waits for those in `awaited`."""

    def __init__(self) -> None:
        self.awaited: list[str] = []
        self.progress: dict[str, Progress] = {}
        # The member whose offset has grown last. Output that leaves now has waited for it.
        self.latest: Progress | None = None
        self._asked_ms: int = 0
        # Leases count only if their request has at least this time.
        self._leases_from_ms: int = 0
        self._wanted_until_ms: int = 0
        self._must_ask: bool = True

    def wait_for(self, names: list[str], now_ms: int) -> None:
        self.awaited = list(names)
        for name in names:
            if name not in self.progress:
                self.progress[name] = Progress(now_ms)
        self._forget_strangers()

    def clear(self) -> None:
        self.awaited = []
        self.progress = {}

    def receive(self, replica: Replica, offset: int, asked_ms: int, lease_ms: int, now_ms: int) -> None:
        """Record that a member has stored `offset`, and grants a lease for the request of `asked_ms`; -1 for none."""
        progress = self.progress.get(replica.member)
        if progress is None:
            progress = Progress(now_ms)
            self.progress[replica.member] = progress
        if offset > progress.offset:
            self.latest = progress
        if progress.replica is not replica:
            # Earlier requests have not reached it on this link.
            self._must_ask = True
        progress.replica = replica
        progress.offset = offset
        if 0 <= asked_ms <= self._asked_ms:
            progress.owes_since_ms = -1 if asked_ms == self._asked_ms else max(progress.owes_since_ms, asked_ms)
            progress.round_trip_ms = max(0, now_ms - asked_ms)
            self.receive_lease(replica, asked_ms, lease_ms)

    def receive_lease(self, replica: Replica, asked_ms: int, lease_ms: int) -> None:
        progress = self.progress.get(replica.member)
        if progress is not None and progress.replica is replica and self._leases_from_ms <= asked_ms <= self._asked_ms:
            progress.lease_end_ms = max(progress.lease_end_ms, asked_ms + lease_ms * _LEASE_USED_PERCENT // 100)

    def receive_sign_of_life(self, replica: Replica, asked_ms: int) -> None:
        """Record that an awaited member cannot grant the lease of `asked_ms` yet. It is silent only from then on."""
        progress = self.progress.get(replica.member) if replica.member in self.awaited else None
        if progress is not None and progress.replica is replica and 0 <= progress.owes_since_ms <= asked_ms:
            progress.owes_since_ms = min(asked_ms, self._asked_ms)

    def forget_link(self, replica: Replica, now_ms: int) -> None:
        """Handle the loss of a link. What a member has stored and granted stays valid."""
        progress = self.progress.get(replica.member)
        if progress is not None and progress.replica is replica:
            progress.replica = None
            progress.expect_answer(now_ms)
            self._forget_strangers()

    def end_leases(self) -> None:
        """Let no output leave before all members have answered the next lease request."""
        self._leases_from_ms = self._asked_ms + 1
        self._must_ask = True
        for progress in self.progress.values():
            progress.lease_end_ms = -1

    def excuse(self, absent_ms: int, now_ms: int) -> None:
        """Do not count a time in which this node did not run as silence of the members."""
        for progress in self.progress.values():
            if progress.owes_since_ms >= 0:
                progress.owes_since_ms = min(now_ms, progress.owes_since_ms + absent_ms)

    def want_leases(self, now_ms: int) -> None:
        self._wanted_until_ms = now_ms + _IDLE_MS

    def are_leases_wanted(self, now_ms: int) -> bool:
        return now_ms < self._wanted_until_ms and len(self.progress) != 0

    def wanted_lease_ms(self) -> int:
        """Return the duration to ask for. A distant member's lease would otherwise be over when it arrives."""
        round_trip_ms = 0
        for progress in self.progress.values():
            round_trip_ms = max(round_trip_ms, progress.round_trip_ms)
        return min(_LEASE_MS + round_trip_ms, LEASE_MAX_MS)

    def take_lease_request(self, now_ms: int) -> int:
        """Return the time to send in a lease request, or -1 if none is due."""
        period_ms = _LEASE_REQUEST_EVERY_MS if self.are_leases_wanted(now_ms) else self._idle_period_ms()
        if not self._must_ask and now_ms - self._asked_ms < period_ms:
            return -1
        if self._asked_ms - now_ms >= _AHEAD_MAX_MS:
            return -1
        self._asked_ms = max(now_ms, self._asked_ms + 1)
        self._must_ask = False
        for progress in self.progress.values():
            progress.expect_answer(now_ms)
        return self._asked_ms

    def _idle_period_ms(self) -> int:
        """Ask a late member again: it ignores a request while it is fenced, or cannot save the ledger."""
        for progress in self.progress.values():
            if progress.owes_since_ms >= 0:
                return _LEASE_REQUEST_EVERY_MS
        return _IDLE_MS

    def stored_offset(self, offset: int) -> int:
        """Return how much of the stream up to `offset` all awaited members have."""
        for name in self.awaited:
            offset = min(offset, self.progress[name].offset)
        return offset

    def lease_end_ms(self) -> int:
        """Return until when no awaited member can serve as a primary."""
        end_ms = _NO_END_MS
        for name in self.awaited:
            end_ms = min(end_ms, self.progress[name].lease_end_ms)
        return end_ms

    def is_slow(self, name: str, now_ms: int) -> bool:
        """Return whether an awaited member has delayed output for most of the last seconds."""
        return name in self.awaited and now_ms < self.progress[name].slow_until_ms

    def _forget_strangers(self) -> None:
        for name, progress in list(self.progress.items()):
            if progress.replica is None and name not in self.awaited:
                del self.progress[name]
