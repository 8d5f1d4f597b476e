"""Sums up what an application does on its connections through the relay, for drills. No I/O.

An application can send millions of requests, so nothing is kept for each one. Requests are sorted into *activities*,
such as "SET cart:*" or "subscription to news" (activities.py), which only remember counts and a few times. Of a
request, the summary has the name of the command and its first key. Of an error it has the code, because the text can
quote arguments. So neither values nor passwords leave the relay.

Unlike a `Tap`, a `Watch` sees its connection from the first byte on. So it needs no markers.
"""

import hashlib
import os
import re
from bisect import bisect_left
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Final

import attrs

from trivet_deploy.faults.activities import Activity, ActivityId, Patterns, Work
from trivet_deploy.faults.conversation import Requests, database_after, has_run
from trivet_deploy.faults.numbering import is_acknowledgement
from trivet_deploy.faults.replies import Replies
from trivet_wire.command_facts import GROUPS, SCRIPTS
from trivet_wire.key_specs import KeySpec
from trivet_wire.slots import key_slot

ACTIVITIES_MAX: Final = 300
REDIRECTIONS: Final = ("MOVED", "ASK")
_UNANSWERED_MAX: Final = 10_000
_PENDING_MAX: Final = 200_000
_NAMES_MAX: Final = 50
_MISSES_MAX: Final = 1000
_NAME_MAX_BYTES: Final = 100
# No reply tells that a command has begun to block. It counts as blocked when it has had this long to get an error.
_BLOCKED_AFTER_S: Final = 0.25
_BLOCKED_AFTER_REFUSAL_S: Final = 2.0

_FACTS: Final = {
    name: (KeySpec(*places[0]) if places else None, flags.split())
    for places, flags, names in GROUPS
    for name in names.encode().split()
}
_POPS: Final = frozenset(b"blpop brpop bzpopmin bzpopmax".split())
_SUBSCRIBING: Final = frozenset(b"subscribe psubscribe ssubscribe".split())
_UNSUBSCRIBING: Final = frozenset(b"unsubscribe punsubscribe sunsubscribe".split())
_NOTIFICATION: Final = re.compile(
    rb"[*>][34]\r\n\$\d+\r\n([ps]?)(message|subscribe|unsubscribe)\r\n(?:\$(-?\d+)|_)\r\n"
)
_CODE: Final = re.compile(rb"-([A-Z]{2,20})[ \r]")
_EMPTY: Final = (b"$-1\r\n", b"*-1\r\n", b"_\r\n", b"*0\r\n")
_LOGIN_ERRORS: Final = ("NOAUTH", "WRONGPASS")
_MISS: Final = re.compile(rb"(?:\A|\n)(?:\$-1|_)\r\n|\A(?:[*%~:]0|\*-1|:-2)\r\n")
_TAKES: Final = re.compile(rb"pop|lmove|xreadgroup")
# Not SETNAME: rq, for example, names one connection of its pool, and works without the name.
_SETTINGS: Final = (b"tracking", b"no-evict", b"no-touch")
_TRACKING: Final = (Work.TRACKING, None, 0, "", "CLIENT TRACKING")


@attrs.define
class Summary:
    """The traffic of an application until `time_s`.

    successes      the requests that have succeeded, and the messages that have arrived
    errors         error replies by their codes
    unanswered     the requests whose connection has ended before their reply
    reconnections  the connections that have replaced a broken one
    connected_s    when the application last connected to each server, by the port as text
    resent         writes that have succeeded after a server had read an equal one unanswered, by command and pattern
    has_struck     whether the last lose_reply() or hang() has met the application
    refused        the open connections whose last request a server has refused, as with READONLY
    lost_replies   the commands whose replies lose_reply() has dropped
    turned_away    the connections that the endpoint has reset before their first request
    kept_out       the connections that keep_out() has closed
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
    refused: int = 0
    turned_away: int = 0
    kept_out: int = 0


@attrs.frozen
class WatchedServers:
    """The servers, by their ports. Connections whose first request has the word `own_name` are not watched.

    In the names of keys and channels, `***` replaces the `secrets`.
    """

    last_slots: Sequence[int]
    sentinels: Sequence[int] = ()
    proxy: int | None = None
    own_name: str = ""
    secrets: Sequence[str] = attrs.field(default=(), repr=False)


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
    activity: Activity | None = None
    key: bytes = b""
    digest: int | None = None
    # How many confirmations SUBSCRIBE or UNSUBSCRIBE still gets. 0: one for each channel of the connection.
    confirmations: int = 0
    # The commands of the transaction that this EXEC runs.
    queued: list["_Request"] = attrs.Factory(list)
    # The settings of the connection that it turns on or off.
    settings: dict[str, bool] | None = None


class Traffic:
    """All connections of one application. `clock` returns seconds."""

    def __init__(self, layout: WatchedServers, clock: Callable[[], float]) -> None:
        self.layout = layout
        self._secrets = sorted(map(os.fsencode, layout.secrets), key=len, reverse=True)
        self.clock = clock
        self.totals = Summary()
        self.watches: set[Watch] = set()
        self.uses_proxy = False
        # Connections that have broken, and that no new one has replaced yet.
        self.broken = 0
        self.unanswered_writes: Counter[int] = Counter()
        # The port and the activity of the reply to lose, and the ports at which the next busy connection hangs.
        self.losing: tuple[int, str] | None = None
        self.hanging: Sequence[int] = ()
        self.closed_ports: Sequence[int] = ()
        self.patterns = Patterns()
        # The keys that reads have lately not found, each with the text of that read.
        self.misses: OrderedDict[bytes, str] = OrderedDict()
        self._activities: dict[ActivityId, Activity] = {}

    def shown(self, name: bytes) -> bytes:
        """Return a key or channel without secrets. A pattern or a cut made before that could keep a part of one."""
        for secret in self._secrets:
            name = name.replace(secret, b"***")
        return name[:_NAME_MAX_BYTES]

    def activity(self, work: Work, shard: int | None, database: int, key: str, command: str) -> Activity:
        """Return the activity of a request. None is ever dropped, because it would look as if it had ended."""
        identity = work, shard, database, self.patterns.of(command, key), command
        if identity not in self._activities and len(self._activities) >= ACTIVITIES_MAX:
            identity = work, shard, 0, "", ""
        if identity not in self._activities:
            self._activities[identity] = Activity(*identity, first_s=self.clock())
        return self._activities[identity]

    def lose_reply(self, port: int, activity: str) -> None:
        """Close a connection in place of the next reply to this activity that is neither empty nor an error."""
        self.losing, self.totals.has_struck = (port, activity), False

    def keep_out(self, ports: Sequence[int]) -> None:
        """Close the application's connections to these servers at their next request, unless they work there."""
        self.closed_ports = ports

    def hang(self, ports: Sequence[int]) -> None:
        """Let the open connections to these servers hang. If all are idle, so does the next one with a request."""
        self.hanging, self.totals.has_struck = ports, False
        for watch in self.watches:
            if watch.port in ports:
                watch.hang()

    def heal(self) -> None:
        """Cause no further fault. The caller closes the connections that hang."""
        self.losing, self.hanging, self.closed_ports = None, (), ()

    def summary(self) -> Summary:
        now_s = self.clock()
        for activity in self._activities.values():
            activity.waits_at, activity.stuck_at, activity.waiters, activity.taken_s = [], [], [], []
            activity.on_replica = 0
        self.totals.refused = 0
        for watch in self.watches:
            watch.count_in(now_s)
        return attrs.evolve(self.totals, time_s=now_s, activities=list(self._activities.values()))


class Watch:
    """One connection to the server with `port`.

    While it `hangs`, the caller delivers nothing. When `is_lost` is set, the caller closes the connection. When
    `is_kept_out` is set, it does so without passing the request on.
    """

    def __init__(self, traffic: Traffic, port: int, by_endpoint: bool = False) -> None:
        self.port = port
        self._by_endpoint = by_endpoint
        # What has got READONLY. A client of the endpoint expects a primary, while others may keep a replica for reads.
        self._read_only: Activity | None = None
        self.hangs = self.is_lost = self.is_kept_out = False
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
        self._channels: dict[bytes, dict[bytes, Activity]] = {}
        self._works: set[Work] = set()
        self._state: list[str] = []
        # The text of the last read, if that has found nothing.
        self._miss: str | None = None
        self._taken: dict[ActivityId, tuple[Activity, float]] = {}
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
            if self._side is _Side.APPLICATION and self.port in self._traffic.closed_ports and not self._works:
                self.is_kept_out = True
                self._traffic.totals.kept_out += 1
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

    def ended(self, *, by_client: bool, has_received: Callable[[], bool] = lambda: True) -> None:
        """`has_received` tells whether the server has read the requests that are still unanswered."""
        traffic = self._traffic
        traffic.totals.turned_away += self._by_endpoint and self._side is _Side.UNKNOWN and not by_client
        if self._side is _Side.APPLICATION:
            unanswered = [each for each in self._pending if each.activity is not None]
            traffic.totals.unanswered += len(unanswered)
            for activity in filter(None, (each.activity for each in unanswered)):
                activity.cut_s = traffic.clock()
            is_broken = not by_client or self._pending or self.hangs or self._was_refused
            traffic.broken += bool(self._works and is_broken)
            # In a session, the client asks for the receipts, and repeats only what has not run.
            writes = [] if self._has_session else [each.digest for each in unanswered if each.digest is not None]
            # A replica would have refused these writes like the last one.
            if any(each.activity is not None and _meets_replica(each.activity) for each in unanswered):
                writes = []
            if writes and has_received():
                traffic.unanswered_writes.update(writes[: _UNANSWERED_MAX - len(traffic.unanswered_writes)])
        self._ignore()

    def hang(self) -> None:
        if self._side is _Side.APPLICATION:
            self.hangs = True
            if self.awaited():
                self._traffic.hanging, self._traffic.totals.has_struck = (), True

    def awaited(self) -> list[tuple[Activity, bytes, float | None]]:
        """Return what the connection listens for, and what its next reply is for: with key and time of the request."""
        if self._side is not _Side.APPLICATION or self.is_lost:
            return []
        first = next((each for each in self._pending if each.activity is not None), None)
        return [
            *((each, name, None) for channels in self._channels.values() for name, each in channels.items()),
            *([(self._traffic.activity(*_TRACKING), b"", None)] if _TRACKING[-1] in self._state else []),
            *([(first.activity, first.key, first.sent_s)] if first is not None and first.activity is not None else []),
        ]

    def count_in(self, now_s: float) -> None:
        """Add this connection to the activities that it serves now."""
        self._traffic.totals.refused += self._was_refused
        if self._read_only is not None:
            self._read_only.on_replica += 1
        served = {}
        for activity, key, sent_s in self.awaited():
            is_waiting = not self.hangs and (sent_s is None or _is_blocked(activity, now_s - sent_s))
            ports = activity.waits_at if is_waiting else activity.stuck_at
            ports += [] if self.port in ports else [self.port]
            if is_waiting:
                activity.use_key(_text(key), now_s)
            if not self.hangs and (sent_s is None or activity.work is Work.BLOCKING):
                served[activity.id] = activity
        for activity in served.values():
            activity.waiters.append(self.port)
        for activity, taken_s in self._taken.values():
            activity.taken_s.append(taken_s)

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
        traffic = self._traffic
        if not self._works and traffic.broken:
            traffic.broken -= 1
            traffic.totals.reconnections += 1
        self._works.add(request.activity.work)
        request.activity.companions += [work for work in self._works if work not in request.activity.companions]
        if self.port in traffic.hanging:
            self.hang()

    def _describe(self, words: list[bytes], raw: bytes, now_s: float) -> _Request:
        name = words[0].lower()
        if name in _SUBSCRIBING or name in _UNSUBSCRIBING:
            channel = self._subscription(words[1]) if name in _SUBSCRIBING and len(words) > 1 else None
            return _Request(name, now_s, channel, confirmations=len(words) - 1)
        if name == b"receipts":
            return _Request(b" ".join(words[:2]).lower(), now_s)
        place, flags = _FACTS.get(name, (None, []))
        if (work := _work_of(name, words, flags)) is None:
            return _Request(name, now_s, settings=_settings(words))
        # Task queues shuffle the keys on which they block.
        keys = (words[index] for index in (place.positions(words) if place else ()))
        key = min(keys, default=None) if name in _POPS else next(keys, None)
        last_slots = self._traffic.layout.last_slots
        shard = None if key is None or len(last_slots) == 1 else bisect_left(last_slots, key_slot(key))
        key = self._traffic.shown(key or b"")
        if name == b"publish" and len(words) > 1:
            key = self._traffic.shown(words[1])
        command = self._script(name, words[1]) if work is Work.SCRIPTS and len(words) > 1 else _text(name.upper())
        activity = self._activity(work, shard, self._database, _text(key), command)
        is_write = work in (Work.WRITES, Work.SCRIPTS) and "readonly" not in flags
        return _Request(name, now_s, activity, key, hash(raw) if is_write else None)

    def _activity(self, work: Work, shard: int | None, database: int, key: str, command: str) -> Activity:
        if self._side is _Side.APPLICATION:
            return self._traffic.activity(work, shard, database, key, command)
        # Behind the proxy, only the text matters, by which a reply is lost.
        return Activity(work, shard, database, self._traffic.patterns.of(command, key), command)

    def _subscription(self, channel: bytes) -> Activity:
        return self._activity(Work.SUBSCRIPTION, None, 0, _text(self._traffic.shown(channel)), "subscription to")

    def _script(self, command: bytes, script: bytes) -> str:
        """Return the same name for EVAL and EVALSHA. Some applications write their values into ever new scripts."""
        if command in (b"eval", b"eval_ro"):
            script = hashlib.sha1(script, usedforsecurity=False).hexdigest().encode()
        name = _text(script if command.startswith(b"fcall") else script[:7].lower())
        return f"script {name}" if self._traffic.patterns.admits("scripts", "", name) else "script"

    def _in_transaction(self, request: _Request) -> _Request:
        """Return what the reply to a request stands for: that of EXEC for the whole transaction."""
        whole = self._transaction
        if request.command == b"multi":
            self._transaction = whole or _Request(b"exec", request.sent_s)
        elif request.command in (b"exec", b"discard", b"reset"):
            self._transaction = None
            return whole if whole is not None and request.command == b"exec" else request
        # A server refuses WATCH at once, so the reply of EXEC has no element for it.
        elif whole is not None and request.command != b"watch":
            if len(whole.queued) < _PENDING_MAX:
                whole.queued.append(request)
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
        channels = self._channels.setdefault(prefix, {})
        now_s = self._traffic.clock()
        if event == b"unsubscribe":
            if (left := channels.pop(channel, None)) is not None and request is not None:
                left.has_left, left.leaves = True, left.leaves + 1
        else:
            activity = channels[channel] = channels.get(channel) or self._subscription(channel)
            # Keyspace notifications depend on the node and its settings, so a subscription alone does not restore them.
            if event == b"message" and channel.startswith(b"__key"):
                activity = self._activity(Work.NOTIFICATIONS, None, 0, "", "")
            notification = _Request(event, now_s, activity, channel)
            if event != b"message" or not self._loses(notification):
                self._succeeded(notification, event == b"message")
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
            self._channels, self._state = {}, []
        elif request.settings:
            settings = dict.fromkeys(self._state, True) | request.settings
            self._state = [name for name, is_on in settings.items() if is_on]
        elif request.command == b"quit":
            self._works.clear()
        elif reply != b"+QUEUED\r\n":
            # A pop from an empty list has done nothing. A script can write, and still return nothing.
            work = None if request.activity is None else request.activity.work
            has_content = reply not in _EMPTY or work in (Work.READS, Work.SCRIPTS)
            if has_content and self._loses(request):
                return
            errors = _take_errors(request, reply)
            if not errors or any(each.activity for each in request.queued):
                self._succeeded(request, has_content)
            for queued, error in errors:
                self._failed(queued, error)
            if request.activity is not None and work is Work.READS:
                self._note_read(request.activity, request.key, reply)
        self._pending.popleft()

    def _note_read(self, read: Activity, key: bytes, reply: bytes) -> None:
        misses = self._traffic.misses
        misses.pop(key, None)
        self._miss = None
        if _MISS.search(reply):
            self._miss = misses[key] = read.text
            read.missed_s = read.worked_s
            if len(misses) > _MISSES_MAX:
                misses.popitem(last=False)

    def _loses(self, request: _Request) -> bool:
        traffic = self._traffic
        if traffic.losing and request.activity is not None and traffic.losing == (self.port, request.activity.text):
            traffic.losing, traffic.totals.has_struck, self.is_lost = None, True, True
            traffic.totals.lost_replies.append(_text(request.command))
        return self.is_lost

    def _count_success(self, activity: Activity, request: _Request, now_s: float) -> None:
        activity.state = [each for each in self._state if each in activity.state or not activity.successes]
        activity.successes += 1
        activity.last_state, activity.has_left = self._state, False
        activity.asked_s, activity.worked_s = max(activity.asked_s, request.sent_s), now_s
        activity.rhythm.beat(now_s)
        activity.use_key(_text(request.key), now_s)
        if self.port not in activity.ports:
            activity.ports.append(self.port)
        if (read := self._traffic.misses.get(request.key, self._miss)) and read != activity.text:
            activity.fills, activity.filled = activity.fills + 1, read
        if _TAKES.search(request.command):
            self._taken[activity.id] = activity, request.sent_s

    def _succeeded(self, request: _Request, has_content: bool) -> None:
        if request.activity is None or self._side is not _Side.APPLICATION:
            return
        traffic, now_s = self._traffic, self._traffic.clock()
        traffic.totals.successes += 1
        self._was_refused = False
        for each in request.queued or [request]:
            if each.activity is not None:
                self._count_success(each.activity, each, now_s)
        if has_content:
            request.activity.commands[_text(request.command)] = now_s
        if request.digest is not None and request.digest in traffic.unanswered_writes:
            traffic.unanswered_writes[request.digest] -= 1
            if not traffic.unanswered_writes[request.digest]:
                del traffic.unanswered_writes[request.digest]
            _count(traffic.totals.resent, f"{_text(request.command.upper())} {request.activity.name}".strip())

    def _failed(self, request: _Request, reply: bytes) -> None:
        code = found[1].decode() if (found := _CODE.match(reply)) else "ERR"
        # Clients try commands such as CLIENT SETINFO, and expect that some servers lack them.
        if self._side is not _Side.APPLICATION or (request.activity is None and code not in _LOGIN_ERRORS):
            return
        _count(self._traffic.totals.errors, code)
        # EXECABORT would hide the error that has caused it.
        if (activity := request.activity) is None or code == "EXECABORT":
            return
        activity.failed_s, activity.error = self._traffic.clock(), code
        if not has_run(reply) or code == "NOGROUP":
            activity.refused_s, activity.refusal, self._was_refused = activity.failed_s, code, True
        if code == "READONLY" and self._by_endpoint:
            self._read_only = activity


def _take_errors(transaction: _Request, reply: bytes) -> list[tuple[_Request, bytes]]:
    """Remove the commands that have an error in the reply of EXEC from the transaction. Return each with its error."""
    if not transaction.queued or (b"\n-" not in reply and b"\n!" not in reply):
        return []
    elements = Replies()
    elements.buffer += reply.partition(b"\n")[2]
    results = list(zip(transaction.queued, iter(elements.take, b""), strict=False))
    transaction.queued = [request for request, result in results if not result.startswith((b"-", b"!"))]
    return [(request, result) for request, result in results if result.startswith((b"-", b"!"))]


def _work_of(name: bytes, words: Sequence[bytes], flags: Sequence[str]) -> Work | None:
    """Return None for a command that uses no data, and for what MIGRATE sends."""
    if name in SCRIPTS:
        return Work.SCRIPTS
    if "blocking" in flags and (not name.startswith(b"x") or any(word.upper() == b"BLOCK" for word in words)):
        return Work.BLOCKING
    if ("write" in flags and name != b"restore-asking") or name in (b"publish", b"spublish"):
        return Work.WRITES
    if "readonly" in flags:
        return Work.READS
    return Work.PINGS if name == b"ping" else None


def _meets_replica(activity: Activity) -> bool:
    return activity.refusal == "READONLY" and activity.refused_s > activity.worked_s


def _is_blocked(activity: Activity, waited_s: float) -> bool:
    least_s = _BLOCKED_AFTER_REFUSAL_S if activity.refused_s > activity.worked_s else _BLOCKED_AFTER_S
    return activity.work is Work.BLOCKING and waited_s >= least_s


def _settings(words: Sequence[bytes]) -> dict[str, bool]:
    """Return the settings that a request turns on or off, among those whose loss causes no error."""
    match [word.lower() for word in words[:3]]:
        case [b"client", setting, value, *_] if setting in _SETTINGS:
            return {f"CLIENT {setting.upper().decode()}": value not in (b"off", b"")}
        case [b"hello", version, *_]:
            return {"HELLO 3": version == b"3"}
    return {}


def _text(name: bytes) -> str:
    return name[:_NAME_MAX_BYTES].decode(errors="backslashreplace")


def _count(counts: dict[str, int], name: str) -> None:
    name = name if name in counts or len(counts) < _NAMES_MAX else "others"
    counts[name] = counts.get(name, 0) + 1
