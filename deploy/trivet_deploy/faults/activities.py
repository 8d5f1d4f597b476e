"""What the relay remembers of an application's work: commands with patterns of keys, and their rhythms. No I/O."""

import re
from enum import StrEnum
from typing import Final

import attrs

# Earlier than all times. JSON has no infinity.
NEVER: Final = -1e9
# Requests that follow each other more closely, as in a pipeline, are one beat.
_BEAT_S: Final = 0.04
_PAUSES_MAX: Final = 12
_KEYS_MAX: Final = 8
_WORDS_MAX: Final = 16
_PREFIXES_MAX: Final = 2000
_PART: Final = re.compile(r"([^:/.|{}#=,@ ]+)([:/.|{}#=,@ ]*)|[:/.|{}#=,@ ]+")
# An ID lasts to the end of its part, because it can have dashes. The order is: the number in "worker12", a word with
# a digit, a hash without one, and a token in base64. A token has both cases, does not begin with a word, and has a
# digit, or letters whose case changes too often for words.
_ID: Final = re.compile(
    r"(?<![^-_])(?:(?![a-f]+\d)([a-z]{3,})\d+$|[^-_]*\d|[a-f]{8}"
    r"|(?=.{8})(?=.*[a-z])(?=.*[A-Z])(?!(?:[A-Z]?[a-z]{3,}+)++[-_]|[A-Z]{3,}[-_]).*(?:\d|[a-z][-_]?[A-Z][a-z]?[A-Z])).*",
    re.DOTALL,
)


class Work(StrEnum):
    READS = "reads"
    WRITES = "writes"
    SCRIPTS = "scripts"
    BLOCKING = "blocking"
    SUBSCRIPTION = "subscription"
    NOTIFICATIONS = "keyspace notifications"
    TRACKING = "tracking"
    PINGS = "pings"


# The kind of work, the shard of its keys or None, the database, the pattern of its keys or channels, and the command.
ActivityId = tuple[Work, int | None, int, str, str]


class Patterns:
    """Turns keys into patterns, such as `cart:*:items`. The pattern of a key never changes.

    Numbers and hashes show by their form. Names of users or random words show by their variety: after 16 different
    words in one place, all further ones become `*`.
    """

    def __init__(self) -> None:
        self._words: dict[tuple[str, str], set[str]] = {}

    def of(self, command: str, key: str) -> str:
        pattern = ""
        for part in _PART.finditer(key):
            word = _ID.sub(r"\1*", part[1], count=1) + part[2] if part[1] else part[0]
            if not self.admits(command, pattern, word):
                return f"{pattern}*"
            pattern += word
        return pattern

    def admits(self, command: str, prefix: str, word: str) -> bool:
        """Return whether the word is among the first few that have followed this prefix."""
        if (command, prefix) not in self._words and len(self._words) >= _PREFIXES_MAX:
            return False
        words = self._words.setdefault((command, prefix), set())
        if len(words) < _WORDS_MAX:
            words.add(word)
        return word in words


@attrs.define
class Rhythm:
    """When something has happened. `pauses_s` has the longest pauses between its beats, in falling order."""

    beats: int = 0
    first_s: float = NEVER
    last_s: float = NEVER
    pauses_s: list[float] = attrs.Factory(list)

    def beat(self, now_s: float) -> None:
        if now_s - self.last_s < _BEAT_S:
            return
        if self.beats:
            self.pauses_s = sorted([*self.pauses_s, round(now_s - self.last_s, 3)], reverse=True)[:_PAUSES_MAX]
        else:
            self.first_s = now_s
        self.beats, self.last_s = self.beats + 1, now_s

    @property
    def span_s(self) -> float:
        return self.last_s - self.first_s

    @property
    def pause_s(self) -> float:
        """The second longest pause. The longest one may have been a stall of the machine."""
        return min(self.pauses_s[:2], default=0.0)


@attrs.define
class Activity:
    """A command or script, on keys or channels with the pattern `name`.

    ports        the servers at which it has succeeded
    asked_s      when the application sent the last request that has succeeded
    worked_s     when the reply to that request came
    refused_s    when a server last refused a request, with the code `refusal`
    failed_s     when it last got any error, which has the code `error`
    cut_s        when a connection last ended while a request waited for its reply
    on_replica   the open connections through the endpoint that have answered it with READONLY
    has_left     the application has ended this subscription by a command; `leaves` counts how often
    waits_at     the servers at which it is blocked or subscribed now
    stuck_at     the servers that owe it a reply, or to which its connection hangs
    waiters      the server of each connection that blocks or subscribes for it now, however briefly
    taken_s      for each open connection that has taken from this queue, when it last asked
    commands     when it last had a reply that was not empty, by the command of that reply, which can be EXEC
    companions   the kinds of work that have used the same connections, for reports
    keys         the rhythm of each key, or None if there are many
    missed_s     when this read last found nothing
    fills        how many of its `successes` have followed a miss, last of the read `filled`
    state        the settings that its connections have always had; `last_state` has those of the last one
    """

    work: Work
    shard: int | None = None
    database: int = 0
    name: str = ""
    command: str = ""
    first_s: float = NEVER
    ports: list[int] = attrs.Factory(list)
    asked_s: float = NEVER
    worked_s: float = NEVER
    refused_s: float = NEVER
    refusal: str = ""
    has_left: bool = False
    leaves: int = 0
    waits_at: list[int] = attrs.Factory(list)
    stuck_at: list[int] = attrs.Factory(list)
    waiters: list[int] = attrs.Factory(list)
    taken_s: list[float] = attrs.Factory(list)
    commands: dict[str, float] = attrs.Factory(dict)
    companions: list[str] = attrs.Factory(list)
    successes: int = 0
    rhythm: Rhythm = attrs.Factory(Rhythm)
    keys: dict[str, Rhythm] | None = attrs.Factory(dict)
    missed_s: float = NEVER
    fills: int = 0
    filled: str = ""
    state: list[str] = attrs.Factory(list)
    last_state: list[str] = attrs.Factory(list)
    failed_s: float = NEVER
    error: str = ""
    on_replica: int = 0
    cut_s: float = NEVER

    @property
    def id(self) -> ActivityId:
        return self.work, self.shard, self.database, self.name, self.command

    @property
    def text(self) -> str:
        """For example "SET cart:*" or "subscription to news"."""
        return f"{self.command or self.work} {self.name}".strip()

    @property
    def longest_pause_s(self) -> float:
        return max(self.rhythm.pauses_s, default=0.0)

    def use_key(self, key: str, now_s: float) -> None:
        if self.keys is not None and "*" in self.name:
            self.keys.setdefault(key, Rhythm()).beat(now_s)
            if len(self.keys) > _KEYS_MAX:
                self.keys = None
