"""Questions and acknowledgements: what the primary has asked and received, and what this node gives.

stored     A member acknowledges an offset when its append-only file has it. It answers questions without its disk.
question   A member answers only the primary of the latest version that it knows, and only a member can become the next
           primary. So if all have answered a question, no other primary had served when it was asked. The same holds
           for a write that all have acknowledged. No clock takes part. (etcd raft, read_only.go.)
lease      With its answer, a member can promise not to serve for some time, so that the answer also covers later
           output. By default that time is 0. The primary counts it from its question, and uses only nine tenths of it.
           So the two clocks may differ a little in rate, but neither may stop or jump.
heartbeat  While clients use the shard, the primary also asks at short intervals, so that both ends soon notice silence.
silent     A member is silent while it owes an answer, and neither it nor its host shows life. It is late while it owes
           an answer or stores no writes, for example during a long command.

Times are monotonic milliseconds.
"""

from typing import Final, final

from trivet_node.replication.member_messages import IDLE_MS, MEMBER, NO_QUESTION, SAVING, Acknowledgement, Question
from trivet_node.replication.replicas import Replica
from trivet_wire.silence import FLOOR_MS, SilenceLimit

# No member of any release grants a longer one.
LEASE_MAX_MS: Final = 250
_LEASE_USED_PERCENT: Final = 90
# The time between two heartbeats, until the shard has not been used for IDLE_MS.
_HEARTBEAT_MS: Final = 50
# The number of a question is the time at which it was asked, with this many more bits to tell questions apart.
_COUNT_BITS: Final = 10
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
        # The time within which the primary has promised its next question.
        self.heartbeat_ms: int = IDLE_MS
        self._alerted_ms: int = -FLOOR_MS

    def acknowledge_as(self, name: str) -> None:
        self.name = name

    def fence(self) -> None:
        """Acknowledge nothing more, and answer no more questions."""
        self.name = ""
        self.heartbeat_ms = IDLE_MS

    def answer(self, offset: int, status: bytes, question: Question | None, now_ms: int) -> Acknowledgement:
        assert self.name, "fence: a fenced node answers nothing"
        message = Acknowledgement(max(0, offset), status, self.name)
        if question is not None:
            message.question = question.number
            if question.lease_ms != 0 and status != SAVING:
                message.lease_ms = min(question.lease_ms, LEASE_MAX_MS)
                self.grant_lease(now_ms, message.lease_ms)
        return message

    def grant_lease(self, now_ms: int, lease_ms: int) -> None:
        self.granted_until_ms = max(self.granted_until_ms, now_ms + lease_ms)

    def forget_leases(self) -> None:
        """Call this only if the primary has given them up. To serve again, it needs new ones: see begin_anew()."""
        self.granted_until_ms = 0

    def expect_question(self, next_ms: int) -> bool:
        """Take the promise of a question. Return whether the next one is due sooner than before."""
        before_ms, self.heartbeat_ms = self.heartbeat_ms, next_ms or self.heartbeat_ms
        return self.heartbeat_ms < before_ms

    def is_primary_in_use(self) -> bool:
        return self.heartbeat_ms < IDLE_MS

    def question_due_ms(self, heard_ms: int) -> int:
        """Return when the next question is overdue, if the primary has last sent something at `heard_ms`."""
        return heard_ms + self.heartbeat_ms + _HEARTBEAT_MS

    def alert_due_ms(self, heard_ms: int) -> int:
        """Return when to tell the voters that the primary is silent, if it has last sent something at `heard_ms`."""
        return max(self.question_due_ms(heard_ms), self._alerted_ms + FLOOR_MS)

    def note_alert(self, now_ms: int) -> None:
        self._alerted_ms = now_ms


@final
class Progress:
    """What a replica has acknowledged as a member. `replica` is None without a link."""

    def __init__(self, now_ms: int) -> None:
        self.replica: Replica | None = None
        self.offset: int = -1
        # The latest question that it has answered on this link.
        self.answered: int = NO_QUESTION
        self.lease_end_ms: int = -1
        # -1 if it is not late, or not silent.
        self.late_since_ms: int = now_ms
        self.silent_since_ms: int = now_ms
        self.silence_limit: SilenceLimit = SilenceLimit()
        self.slow_until_ms: int = -1
        # The limit gets the time of the first answer to a question from this time on.
        self._timed_from_ms: int = now_ms
        self._period_end_ms: int = -1
        self._delay_ms: int = 0
        self._counted_until_ms: int = -1

    def expect_answer(self, now_ms: int) -> None:
        if self.late_since_ms < 0:
            self.late_since_ms = now_ms
        if self.silent_since_ms < 0:
            self.silent_since_ms = now_ms

    def note_life(self, at_ms: int) -> None:
        if self.silent_since_ms >= 0:
            self.silent_since_ms = max(self.silent_since_ms, at_ms)

    def late_ms(self, now_ms: int) -> int:
        return 0 if self.late_since_ms < 0 else max(0, now_ms - self.late_since_ms)

    def silent_ms(self, now_ms: int) -> int:
        return 0 if self.silent_since_ms < 0 else max(0, now_ms - self.silent_since_ms)

    def probe_limit_ms(self, now_ms: int) -> int:
        """Return for how long to probe the member's host now; 0 outside the last two thirds of the limit of silence.

        A member whose host answers is only blocked, as by a huge value. It must keep all of down-after.
        """
        limit_ms = self.silence_limit.limit_ms()
        return limit_ms if limit_ms <= 3 * self.silent_ms(now_ms) < 3 * limit_ms else 0

    def time_answer(self, asked_ms: int, now_ms: int) -> None:
        if asked_ms >= self._timed_from_ms:
            self.silence_limit.add_answer(max(0, now_ms - asked_ms), now_ms)
            self._timed_from_ms = now_ms + 1

    def excuse(self, absent_ms: int, now_ms: int) -> None:
        """The member may have been stopped together with this node, so it gets its whole limit of silence again."""
        self._timed_from_ms = now_ms
        if self.late_since_ms >= 0:
            self.late_since_ms = min(now_ms, self.late_since_ms + absent_ms)
        self.note_life(now_ms)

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
    """What a primary has asked, and what it has received, by the names of the members. It waits for `awaited`."""

    def __init__(self) -> None:
        self.awaited: list[str] = []
        self.progress: dict[str, Progress] = {}
        self._awaited_progress: list[Progress] = []
        # The member that has last made progress. Output that leaves now has waited for it.
        self.latest: Progress | None = None
        # The latest question, the one for which somebody waits, and the first one whose answers count.
        self.asked: int = 0
        self._wanted: int = 0
        self._first: int = 0
        # When the last heartbeat was sent, and the time within which it has promised the next.
        self._heartbeat_ms: int = 0
        self._promised_ms: int = 0
        self._used_until_ms: int = 0

    def wait_for(self, names: list[str], now_ms: int) -> None:
        self.awaited = list(names)
        for name in names:
            if name not in self.progress:
                self.progress[name] = Progress(now_ms)
        self._awaited_progress = [self.progress[name] for name in names]
        self._forget_strangers()

    def clear(self) -> None:
        self.awaited, self._awaited_progress = [], []
        self.progress = {}

    def begin_anew(self) -> None:
        """Let no output leave before all members have answered the next question, which has the current ledger."""
        self._first = self._wanted = self.asked + 1
        for progress in self.progress.values():
            progress.lease_end_ms = -1

    def receive(self, replica: Replica, message: Acknowledgement, lease_ms: int, now_ms: int) -> None:
        """Take a message of a member. Its lease counts for at most `lease_ms`."""
        progress = self._link(replica, now_ms) if message.status == MEMBER else self.progress.get(replica.member)
        if progress is None or progress.replica is not replica:
            return
        if message.status == MEMBER and message.offset != progress.offset:
            progress.offset, self.latest = message.offset, progress
        if progress.silent_since_ms >= 0:
            progress.silent_since_ms = -1 if message.question == self.asked else now_ms
        if not 0 <= message.question <= self.asked:
            return
        asked_ms, is_awaited = message.question >> _COUNT_BITS, progress in self._awaited_progress
        if message.status == MEMBER and message.question == self.asked:
            progress.late_since_ms = -1
        elif message.status == MEMBER or (message.status == SAVING and is_awaited):
            progress.late_since_ms = max(progress.late_since_ms, asked_ms)
        if message.status != SAVING and message.question > progress.answered:
            if is_awaited and progress.answered >= self._first:
                # The first answer may have waited for the ledger, and says nothing about the link.
                progress.time_answer(asked_ms, now_ms)
            progress.answered, self.latest = message.question, progress
            lease_ms = min(lease_ms, message.lease_ms)
            if lease_ms != 0 and message.question >= self._first:
                progress.lease_end_ms = max(progress.lease_end_ms, asked_ms + lease_ms * _LEASE_USED_PERCENT // 100)

    def _link(self, replica: Replica, now_ms: int) -> Progress:
        progress = self.progress.get(replica.member)
        if progress is None:
            progress = Progress(now_ms)
            self.progress[replica.member] = progress
        if progress.replica is not replica:
            # Earlier questions have not reached it on this link, and it may lack the ledger.
            progress.replica, progress.answered = replica, NO_QUESTION
            self._promised_ms = 0
        return progress

    def former_link(self, replica: Replica) -> Replica | None:
        """If a member has another link than this one, return the older of the two. Its packets can arrive last."""
        progress = self.progress.get(replica.member)
        if progress is None or progress.replica is None or progress.replica is replica:
            return None
        return replica if replica.client.id < progress.replica.client.id else progress.replica

    def forget_link(self, replica: Replica, now_ms: int) -> None:
        """Handle the loss of a link. What a member has stored and answered stays valid."""
        progress = self.progress.get(replica.member)
        if progress is not None and progress.replica is replica:
            progress.replica = None
            progress.expect_answer(now_ms)
            self._forget_strangers()

    def excuse(self, absent_ms: int, now_ms: int) -> None:
        """Do not blame the members for a time in which this node did not run."""
        for progress in self.progress.values():
            progress.excuse(absent_ms, now_ms)

    def note_use(self, now_ms: int) -> None:
        self._used_until_ms = now_ms + IDLE_MS
        if self._promised_ms > _HEARTBEAT_MS:
            self._promised_ms = 0

    def is_in_use(self, now_ms: int) -> bool:
        return (now_ms < self._used_until_ms or self._promised_ms < IDLE_MS) and len(self.progress) != 0

    def want_answers(self, question: int) -> None:
        """Have a question asked that has at least this number."""
        self._wanted = max(self._wanted, question)

    def heartbeat_due_ms(self) -> int:
        """A late member is soon asked again: it ignores a question while it is fenced, or cannot save the ledger."""
        if self._promised_ms > _HEARTBEAT_MS and any(one.late_since_ms >= 0 for one in self.progress.values()):
            return self._heartbeat_ms + _HEARTBEAT_MS
        return self._heartbeat_ms + self._promised_ms

    def take_question(self, lease_ms: int, now_ms: int) -> Question | None:
        """Return the question that is due, without a ledger."""
        is_heartbeat = now_ms >= self.heartbeat_due_ms()
        if not is_heartbeat and (self._wanted <= self.asked or not self.progress):
            return None
        self.asked = max(now_ms << _COUNT_BITS, self.asked + 1)
        for progress in self.progress.values():
            progress.expect_answer(now_ms)
        if is_heartbeat:
            self._heartbeat_ms, self._promised_ms = now_ms, _HEARTBEAT_MS if now_ms < self._used_until_ms else IDLE_MS
        return Question(self.asked, "", lease_ms, self._promised_ms if is_heartbeat else 0)

    def has_ledger(self, name: str) -> bool:
        """Return whether a member has answered since begin_anew(), and so has saved the ledger."""
        progress = self.progress.get(name)
        return progress is not None and progress.answered >= self._first

    def stored_offset(self, offset: int) -> int:
        """Return how much of the stream up to `offset` all awaited members have."""
        for progress in self._awaited_progress:
            offset = min(offset, progress.offset)
        return offset

    def have_answered(self, question: int) -> bool:
        """Return whether all awaited members have answered a question of at least this number, and have the ledger."""
        return all(progress.answered >= max(question, self._first) for progress in self._awaited_progress)

    def confirm(self, question: int, later_offset: int, made_ms: int) -> bool:
        """Return whether no other primary had served at a moment, which the arguments name in three ways.

        They are the first question and the first offset that were sent after it, and its time.
        """
        for progress in self._awaited_progress:
            has_answered = progress.answered >= question or progress.offset >= later_offset
            if not (has_answered and progress.answered >= self._first) and made_ms >= progress.lease_end_ms:
                return False
        return True

    def is_slow(self, name: str, now_ms: int) -> bool:
        """Return whether an awaited member has delayed output for most of the last seconds."""
        return name in self.awaited and now_ms < self.progress[name].slow_until_ms

    def _forget_strangers(self) -> None:
        for name, progress in list(self.progress.items()):
            if progress.replica is None and name not in self.awaited:
                del self.progress[name]
