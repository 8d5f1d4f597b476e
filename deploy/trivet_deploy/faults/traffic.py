"""Sums up what an application does on its connections through the relay, for drills. No I/O.

An application can send millions of requests, so nothing is kept for each one. Requests are sorted into *activities*,
such as "writes to the second shard" or "subscribes to news", and an activity only remembers when it last worked. Of a
request, the summary has the name of the command and its first key. Of an error it has the code, because the text can
quote arguments. So neither values nor passwords leave the relay.

Unlike a `Tap`, a `Watch` sees its connection from the first byte on. So it needs no markers.
"""

import re
from bisect import bisect_left
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Sequence
from enum import Enum, StrEnum, auto
from typing import Any, Final, Self

import attrs

from trivet_deploy.faults.conversation import Requests, database_after, has_run
from trivet_deploy.faults.numbering import is_acknowledgement
from trivet_deploy.faults.replies import Replies
from trivet_wire.command_facts import GROUPS, KeyPlace
from trivet_wire.slots import key_slot

# Earlier than all times. JSON has no infinity.
NEVER: Final = -1e9
ACTIVITIES_MAX: Final = 300
_UNANSWERED_MAX: Final = 10_000
_PENDING_MAX: Final = 200_000
_NAMES_MAX: Final = 50
_NAME_MAX_BYTES: Final = 100
# No reply tells that a command has begun to block. It counts as blocked when it has had this long to get an error.
_BLOCKED_AFTER_S: Final = 0.25
_BLOCKED_AFTER_REFUSAL_S: Final = 2.0

_FACTS: Final = {
    name: (places[0] if places else None, flags.split())
    for places, flags, names in GROUPS
    for name in names.encode().split()
}
_SCRIPTS: Final = frozenset(b"eval evalsha eval_ro evalsha_ro fcall fcall_ro".split())
_POPS: Final = frozenset(b"blpop brpop bzpopmin bzpopmax".split())
_SUBSCRIBING: Final = frozenset(b"subscribe psubscribe ssubscribe".split())
_UNSUBSCRIBING: Final = frozenset(b"unsubscribe punsubscribe sunsubscribe".split())
_NOTIFICATION: Final = re.compile(
    rb"[*>][34]\r\n\$\d+\r\n([ps]?)(message|subscribe|unsubscribe)\r\n(?:\$(-?\d+)|_)\r\n"
)
_CODE: Final = re.compile(rb"-([A-Z]{2,20})[ \r]")
_EMPTY: Final = (b"$-1\r\n", b"*-1\r\n", b"_\r\n", b"*0\r\n")
_LOGIN_ERRORS: Final = ("NOAUTH", "WRONGPASS")


class Work(StrEnum):
    READS = "reads"
    WRITES = "writes"
    SCRIPTS = "scripts"
    BLOCKING = "blocking"
    SUBSCRIPTION = "subscription"
    NOTIFICATIONS = "keyspace notifications"
    PINGS = "pings"


# The kind of work, the shard of its keys or None, the database, and the key or channel for which it waits.
ActivityId = tuple[Work, int | None, int, str]


@attrs.define
class Activity:
    """One thing that an application does.

    ports        the servers at which it has succeeded
    asked_s      when the application sent the last request that has succeeded
    worked_s     when the reply to that request came
    refused_s    when a server last refused a request, with the code `refusal`
    has_left     the application has ended this subscription by a command
    waits_at     the servers at which it is blocked or subscribed now
    stuck_at     the servers that owe it a reply, or to which its connection hangs
    commands     when each command last had a reply that was not empty
    companions   the kinds of work that have used the same connections
    """

    work: Work = attrs.field(converter=Work)
    shard: int | None = None
    database: int = 0
    name: str = ""
    first_s: float = NEVER
    ports: list[int] = attrs.Factory(list)
    asked_s: float = NEVER
    worked_s: float = NEVER
    refused_s: float = NEVER
    refusal: str = ""
    has_left: bool = False
    waits_at: list[int] = attrs.Factory(list)
    stuck_at: list[int] = attrs.Factory(list)
    commands: dict[str, float] = attrs.Factory(dict)
    companions: list[str] = attrs.Factory(list)

    @property
    def id(self) -> ActivityId:
        return self.work, self.shard, self.database, self.name


@attrs.define
class Summary:
    """The traffic of an application until `time_s`.

    successes      the requests that have succeeded, and the messages that have arrived
    errors         error replies by their codes
    unanswered     the requests whose connection has ended before their reply
    reconnections  the connections that have replaced a broken one
    connected_s    when the application last connected to each server, by the port as text
    resent         writes that have succeeded after an equal one had got no reply, by command and key
    has_struck     whether the last lose_reply() or hang() has met the application
    lost_replies   the commands whose replies lose_reply() has dropped
    """

    time_s: float = 0.0
    activities: list[Activity] = attrs.Factory(list)
    successes: int = 0
    errors: dict[str, int] = attrs.Factory(dict)
    unanswered: int = 0
    reconnections: int = 0
    connected_s: dict[str, float] = attrs.Factory(dict)
    resent: dict[str, int] = attrs.Factory(dict)
    has_struck: bool = False
    lost_replies: list[str] = attrs.Factory(list)

    @classmethod
    def from_fields(cls, fields: dict[str, Any]) -> Self:
        return cls(**{**fields, "activities": [Activity(**each) for each in fields["activities"]]})


@attrs.frozen
class Layout:
    """The servers, by their ports. Connections whose first request has the word `own_name` are not watched."""

    last_slots: Sequence[int]
    sentinels: Sequence[int] = ()
    proxy: int | None = None
    own_name: str = ""


class _Side(Enum):
    # The client has sent no request yet.
    UNKNOWN = auto()
    APPLICATION = auto()
    # The proxy's connection for a client. It can lose a reply, but the summary has the client's own connection.
    BEHIND_PROXY = auto()
    IGNORED = auto()


@attrs.define
class _Request:
    """A request that waits for its reply. Only a write has a `digest`, by which its repetition is found."""

    command: bytes
    sent_s: float
    activity: ActivityId | None = None
    key: bytes = b""
    digest: int | None = None
    # How many confirmations SUBSCRIBE or UNSUBSCRIBE still gets. 0: one for each channel of the connection.
    confirmations: int = 0


class Traffic:
    """All connections of one application. `clock` returns seconds."""

    def __init__(self, layout: Layout, clock: Callable[[], float]) -> None:
        self.layout = layout
        self.clock = clock
        self.totals = Summary()
        self.watches: set[Watch] = set()
        self.uses_proxy = False
        # Connections that have broken, and that no new one has replaced yet.
        self.broken = 0
        self.unanswered_writes: Counter[int] = Counter()
        # The port and the command of the reply to lose, and the ports at which the next busy connection hangs.
        self.losing: tuple[int, bytes] | None = None
        self.hanging: Sequence[int] = ()
        self._activities: OrderedDict[ActivityId, Activity] = OrderedDict()

    def activity(self, identity: ActivityId) -> Activity:
        """Return the activity, which may be new. It then may replace the one with a name that was idle longest."""
        if (found := self._activities.get(identity)) is not None:
            self._activities.move_to_end(identity)
            return found
        if len(self._activities) >= ACTIVITIES_MAX:
            named = (key for key, each in self._activities.items() if each.name and not each.waits_at)
            del self._activities[next(named, next(iter(self._activities)))]
        found = self._activities[identity] = Activity(*identity, first_s=self.clock())
        return found

    def lose_reply(self, port: int, command: str) -> None:
        """Close a connection in place of the next reply to this command that is neither empty nor an error."""
        self.losing, self.totals.has_struck = (port, command.encode()), False

    def hang(self, ports: Sequence[int]) -> None:
        """Let the open connections to these servers hang. If all are idle, so does the next one with a request."""
        self.hanging, self.totals.has_struck = ports, False
        for watch in self.watches:
            if watch.port in ports:
                watch.hang()

    def heal(self) -> None:
        """Cause no further fault. The caller closes the connections that hang."""
        self.losing, self.hanging = None, ()

    def summary(self) -> Summary:
        now_s = self.clock()
        for activity in self._activities.values():
            activity.waits_at, activity.stuck_at = [], []
        for watch in self.watches:
            for identity, since_s in watch.awaited():
                if (found := self._activities.get(identity)) is not None:
                    is_waiting = not watch.hangs and (since_s is None or _is_blocked(found, now_s - since_s))
                    ports = found.waits_at if is_waiting else found.stuck_at
                    ports += [] if watch.port in ports else [watch.port]
        return attrs.evolve(self.totals, time_s=now_s, activities=list(self._activities.values()))


class Watch:
    """One connection to the server with `port`.

    While it `hangs`, the caller delivers nothing. When `is_lost` is set, the caller closes the connection.
    """

    def __init__(self, traffic: Traffic, port: int) -> None:
        self.port = port
        self.hangs = self.is_lost = False
        self._traffic = traffic
        self._side = _Side.UNKNOWN
        self._requests = Requests()
        self._replies = Replies()
        self._pending: deque[_Request] = deque()
        self._database = 0
        self._has_session = self._has_pushes = self._was_refused = False
        # What the requests since MULTI amount to.
        self._transaction: _Request | None = None
        # By the prefix of the command, which is b"p" for patterns and b"s" for shard channels.
        self._channels: dict[bytes, set[bytes]] = {}
        self._works: set[Work] = set()
        traffic.watches.add(self)

    def from_client(self, data: bytes) -> None:
        if self._side is _Side.IGNORED:
            return
        now_s = self._traffic.clock()
        for words, raw in self._requests.feed(data):
            if words and self._side is _Side.UNKNOWN:
                self._side = self._identify(words)
            if self._side is _Side.IGNORED or not self._can_follow(words):
                self._ignore()
                return
            if words and not is_acknowledgement(words):
                self._expect(words, raw, now_s)

    def from_server(self, data: bytes) -> bytes:
        """Return what the client receives: all bytes before a lost reply."""
        if self._side is _Side.IGNORED or self.hangs or self.is_lost:
            return b"" if self.is_lost else data
        self._replies.buffer += data
        try:
            while reply := self._replies.take():
                if not self._take_notification(reply) and self._pending and not reply.startswith(b">"):
                    self._take_reply(reply)
                if self.is_lost:
                    return data[: -len(reply) - len(self._replies.buffer)]
        except ValueError:
            self._ignore()
        return data

    def ended(self, *, by_client: bool) -> None:
        traffic = self._traffic
        if self._side is _Side.APPLICATION:
            unanswered = [each for each in self._pending if each.activity is not None]
            traffic.totals.unanswered += len(unanswered)
            is_broken = not by_client or self._pending or self.hangs or self._was_refused
            traffic.broken += bool(self._works and is_broken)
            # In a session, the client asks for the receipts, and repeats only what has not run.
            for request in () if self._has_session else unanswered:
                if request.digest is not None and len(traffic.unanswered_writes) < _UNANSWERED_MAX:
                    traffic.unanswered_writes[request.digest] += 1
        self._ignore()

    def hang(self) -> None:
        if self._side is _Side.APPLICATION:
            self.hangs = True
            if self.awaited():
                self._traffic.hanging, self._traffic.totals.has_struck = (), True

    def awaited(self) -> list[tuple[ActivityId, float | None]]:
        """Return the subscriptions with None, and the activity of the next reply with the time of its request."""
        if self._side is not _Side.APPLICATION:
            return []
        first = next((each for each in self._pending if each.activity is not None), None)
        return [
            *((_subscription(channel), None) for channels in self._channels.values() for channel in channels),
            *([(first.activity, first.sent_s)] if first is not None and first.activity is not None else []),
        ]

    def _identify(self, first_request: list[bytes]) -> _Side:
        traffic, layout = self._traffic, self._traffic.layout
        if layout.own_name and layout.own_name.encode() in first_request:
            return _Side.IGNORED
        if self.port == layout.proxy and not traffic.uses_proxy:
            traffic.uses_proxy = True
            for watch in traffic.watches:
                if watch._side is _Side.APPLICATION:
                    watch._side = _Side.BEHIND_PROXY
        side = _Side.BEHIND_PROXY if traffic.uses_proxy and self.port != layout.proxy else _Side.APPLICATION
        if side is _Side.APPLICATION:
            traffic.totals.connected_s[str(self.port)] = traffic.clock()
        # A subscription to the events of a sentinel is none of the application's work.
        return _Side.IGNORED if self.port in layout.sentinels else side

    def _can_follow(self, words: list[bytes]) -> bool:
        """Return whether each later reply can still be matched with its request."""
        name = words[0].lower() if words else b""
        is_muted = name == b"client" and b" ".join(words[1:]).lower() in (b"reply off", b"reply skip")
        is_stream = name in (b"monitor", b"sync", b"psync") or self._requests.is_passing
        return not (is_muted or is_stream) and len(self._pending) < _PENDING_MAX

    def _ignore(self) -> None:
        self._side = _Side.IGNORED
        self._pending.clear()
        self._traffic.watches.discard(self)

    def _expect(self, words: list[bytes], raw: bytes, now_s: float) -> None:
        request = self._in_transaction(self._describe(words, raw, now_s))
        self._database = database_after(words, self._database)
        self._pending.append(request)
        if request.activity is None or self._side is not _Side.APPLICATION:
            return
        traffic, activity = self._traffic, self._traffic.activity(request.activity)
        if not self._works and traffic.broken:
            traffic.broken -= 1
            traffic.totals.reconnections += 1
        self._works.add(activity.work)
        activity.companions += [work for work in self._works if work not in activity.companions]
        if self.port in traffic.hanging:
            self.hang()

    def _describe(self, words: list[bytes], raw: bytes, now_s: float) -> _Request:
        name = words[0].lower()
        if name in _SUBSCRIBING or name in _UNSUBSCRIBING:
            channel = _subscription(words[1]) if name in _SUBSCRIBING and len(words) > 1 else None
            return _Request(name, now_s, channel, confirmations=len(words) - 1)
        if name == b"receipts":
            return _Request(b" ".join(words[:2]).lower(), now_s)
        place, flags = _FACTS.get(name, (None, []))
        if (work := _work_of(name, words, flags)) is None:
            return _Request(name, now_s)
        # Task queues shuffle the keys on which they block.
        key = min(words[1:-1], default=None) if name in _POPS else _first_key(words, place)
        last_slots = self._traffic.layout.last_slots
        shard = None if key is None or len(last_slots) == 1 else bisect_left(last_slots, key_slot(key))
        key = (key or b"")[:_NAME_MAX_BYTES]
        activity = work, shard, self._database, _text(key) if work is Work.BLOCKING else ""
        is_write = work in (Work.WRITES, Work.SCRIPTS) and "readonly" not in flags
        return _Request(name, now_s, activity, key, hash(raw) if is_write else None)

    def _in_transaction(self, request: _Request) -> _Request:
        """Return what the reply to a request stands for: that of EXEC for the whole transaction."""
        whole = self._transaction
        if request.command == b"multi":
            self._transaction = _Request(b"exec", request.sent_s)
        elif request.command in (b"exec", b"discard", b"reset"):
            self._transaction = None
            return whole if whole is not None and request.command == b"exec" else request
        elif whole is not None:
            if whole.activity is None or (whole.digest is None and request.digest is not None):
                whole.activity, whole.key = request.activity, request.key
            if request.digest is not None:
                whole.digest, request.digest = hash((whole.digest or 0, request.digest)), None
        return request

    def _take_notification(self, reply: bytes) -> bool:
        """Return whether the reply is a message, or confirms a change of subscriptions."""
        if (found := _NOTIFICATION.match(reply)) is None:
            return False
        prefix, event, length = found.groups()
        request = self._pending[0] if self._pending and self._pending[0].command == prefix + event else None
        if reply.startswith(b">"):
            self._has_pushes = True
        elif request is None and (self._has_pushes or not any(self._channels.values())):
            # It is a list that happens to begin with such a word.
            return False
        channel = reply[found.end() :][: max(0, int(length or 0))]
        channels = self._channels.setdefault(prefix, set())
        if event == b"unsubscribe":
            if channel in channels and request is not None and self._side is _Side.APPLICATION:
                self._traffic.activity(_subscription(channel)).has_left = True
            channels.discard(channel)
        elif not self._loses(event):
            channels.add(channel)
            # Keyspace notifications depend on the node and its settings, so a subscription alone does not restore them.
            is_keyspace = event == b"message" and channel.startswith(b"__key")
            activity = (Work.NOTIFICATIONS, None, 0, "") if is_keyspace else _subscription(channel)
            self._succeeded(_Request(event, self._traffic.clock(), activity), event == b"message")
        if request is not None:
            request.confirmations -= 1
            if request.confirmations == 0 or (request.confirmations < 0 and not channels):
                self._pending.popleft()
        return True

    def _take_reply(self, reply: bytes) -> None:
        request = self._pending[0]
        if reply.startswith((b"-", b"!")):
            self._failed(request, reply)
        elif request.command in (b"receipts open", b"receipts resume"):
            self._has_session = True
        elif request.command == b"reset":
            self._channels.clear()
        elif request.command == b"quit":
            self._works.clear()
        elif reply != b"+QUEUED\r\n":
            # A pop from an empty list has done nothing. A script can write, and still return nothing.
            work = None if request.activity is None else request.activity[0]
            has_content = reply not in _EMPTY or work in (Work.READS, Work.SCRIPTS)
            if has_content and self._loses(request.command):
                return
            self._succeeded(request, has_content)
        self._pending.popleft()

    def _loses(self, command: bytes) -> bool:
        traffic = self._traffic
        if traffic.losing == (self.port, command):
            traffic.losing, traffic.totals.has_struck, self.is_lost = None, True, True
            traffic.totals.lost_replies.append(_text(command))
        return self.is_lost

    def _succeeded(self, request: _Request, has_content: bool) -> None:
        if request.activity is None or self._side is not _Side.APPLICATION:
            return
        traffic, activity = self._traffic, self._traffic.activity(request.activity)
        traffic.totals.successes += 1
        activity.worked_s = traffic.clock()
        if self.port not in activity.ports:
            activity.ports.append(self.port)
        activity.asked_s = max(activity.asked_s, request.sent_s)
        activity.has_left = self._was_refused = False
        if has_content:
            activity.commands[_text(request.command)] = activity.worked_s
        if request.digest is not None and request.digest in traffic.unanswered_writes:
            traffic.unanswered_writes[request.digest] -= 1
            if not traffic.unanswered_writes[request.digest]:
                del traffic.unanswered_writes[request.digest]
            _count(traffic.totals.resent, f"{_text(request.command.upper())} {_text(request.key)}".strip())

    def _failed(self, request: _Request, reply: bytes) -> None:
        code = found[1].decode() if (found := _CODE.match(reply)) else "ERR"
        # Clients try commands such as CLIENT SETINFO, and expect that some servers lack them.
        if self._side is not _Side.APPLICATION or (request.activity is None and code not in _LOGIN_ERRORS):
            return
        _count(self._traffic.totals.errors, code)
        # EXECABORT would hide the error that has caused it.
        if request.activity is not None and code != "EXECABORT" and (not has_run(reply) or code == "NOGROUP"):
            activity = self._traffic.activity(request.activity)
            activity.refused_s, activity.refusal, self._was_refused = self._traffic.clock(), code, True


def _work_of(name: bytes, words: Sequence[bytes], flags: Sequence[str]) -> Work | None:
    """Return None for a command that uses no data, and for what MIGRATE sends."""
    if name in _SCRIPTS:
        return Work.SCRIPTS
    if "blocking" in flags and (not name.startswith(b"x") or any(word.upper() == b"BLOCK" for word in words)):
        return Work.BLOCKING
    if ("write" in flags and name != b"restore-asking") or name in (b"publish", b"spublish"):
        return Work.WRITES
    if "readonly" in flags:
        return Work.READS
    return Work.PINGS if name == b"ping" else None


def _first_key(words: Sequence[bytes], place: KeyPlace | None) -> bytes | None:
    if place is None:
        return None
    keyword, index, _, _, _, count_index, first = place
    if keyword is not None:
        index = next((at + 1 for at in range(index, len(words)) if words[at].upper() == keyword), len(words))
    if index + first >= len(words) or (count_index is not None and words[index + count_index] == b"0"):
        return None
    return words[index + first]


def _is_blocked(activity: Activity, waited_s: float) -> bool:
    least_s = _BLOCKED_AFTER_REFUSAL_S if activity.refused_s > activity.worked_s else _BLOCKED_AFTER_S
    return activity.work is Work.BLOCKING and waited_s >= least_s


def _subscription(channel: bytes) -> ActivityId:
    return Work.SUBSCRIPTION, None, 0, _text(channel)


def _text(name: bytes) -> str:
    return name[:_NAME_MAX_BYTES].decode(errors="backslashreplace")


def _count(counts: dict[str, int], name: str) -> None:
    name = name if name in counts or len(counts) < _NAMES_MAX else "others"
    counts[name] = counts.get(name, 0) + 1
