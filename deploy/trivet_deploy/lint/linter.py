"""Puts the lines of MONITOR together into requests, and groups what the rules find in them. No I/O.

Trivet, Redis 7 and Valkey show a command when it has run or begins to block, with these consequences:

- MULTI appears at once, but the queued commands only just before their EXEC. After DISCARD, or if a watched key has
  changed, they never appear. Lint can judge such a transaction only by its retry.
- A script appears before its commands, whose client is `lua`. No other command comes between.
- The end of a connection does not appear, and a later connection can have the same address.
- All clients of a Unix socket have the same address.
- Administrative commands such as CONFIG do not appear, nor do commands that the server has refused to begin.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Final

from trivet_deploy.faults.activities import Patterns
from trivet_deploy.lint.calls import Call, shown
from trivet_deploy.lint.report import Finding, Report
from trivet_deploy.lint.rules import (
    HOT_TAG,
    RULES,
    RULES_BY_NAME,
    SENTINEL_CHANNEL,
    UNSEEN,
    Case,
    Client,
    Request,
    Rule,
    hashed_part,
)
from trivet_wire.command_facts import SCRIPTS
from trivet_wire.glob import glob_match
from trivet_wire.slots import has_hash_tag, key_slot

# Connections, health checks, sentinels and replicas send these without any work of an application.
_IDLE: Final = frozenset(b"auth client cluster command hello info ping quit replconf reset role select".split())
_OPEN_TRANSACTIONS_MAX: Final = 10_000
# A longer request is judged in parts.
_CALLS_MAX: Final = 10_000
_HOT_CALLS_MIN: Final = 100


class Linter:
    """Judges the calls of one server, and adds its findings to `report`, with the name in `test`.

    Each of `ignored` is RULE, RULE:COMMAND or RULE:PATTERN. Raises ValueError for an unknown rule. What `client`
    handles is no finding.
    """

    def __init__(self, report: Report, ignored: Iterable[str] = (), client: Client = Client.ANY) -> None:
        self._client = client
        self.report = report
        self.test: str | None = None
        self._ignored: dict[str, list[str]] = defaultdict(list)
        for name, colon, text in (each.partition(":") for each in ignored):
            if name not in RULES_BY_NAME:
                raise ValueError(f"{name!r} is not one of the rules: {', '.join(RULES_BY_NAME)}")
            self._ignored[name].append(text if colon else "*")
        self._patterns = Patterns()
        self._transactions: dict[bytes, Request] = {}
        # The transactions that have lost their WATCH, by its keys, until a retry shows their commands.
        self._unseen: dict[frozenset[bytes], Request] = {}
        # The script that runs, with its request.
        self._script: tuple[Call, Request] | None = None
        self._calls_with_keys = 0
        # By slot: the calls whose first key has a hash tag, and the first of those keys with its example and test.
        self._tagged_calls: Counter[int] = Counter()
        self._first_tagged: dict[int, tuple[bytes, str, str | None]] = {}

    def feed(self, call: Call) -> None:
        self._count(call)
        if call.client != b"lua":
            self._end_script()
            self._feed_from_client(call)
        elif self._script is None:
            self.report.gaps.add("the server shows the commands of a script without their script")
        else:
            script, request = self._script
            request.inner.append((script, call))
            self._limit(request)

    def feed_hidden(self, call: Call, count: int) -> None:
        """Judge a command that has run this many times, and that MONITOR does not show."""
        self.report.commands += count
        self._judge(Request(self.test, is_transaction=False, calls=[call]), count)

    def _feed_from_client(self, call: Call) -> None:
        client, name = call.client, call.name
        request = self._transactions.get(client)
        if request is not None and _ends_transaction(call, request):
            self._judge(self._transactions.pop(client))
            if name == b"exec":
                self._note_exec(request)
            request = None
        if name in (b"watch", b"multi"):
            request = request or self._begin_transaction(client)
            request.has_multi |= name == b"multi"
        elif request is None or not request.has_multi:
            # A client can send the reads between WATCH and MULTI to any shard.
            request = Request(self.test, is_transaction=False)
        request.add(call)
        self._limit(request)
        if name in SCRIPTS:
            self._script = call, request
        elif not request.is_transaction:
            self._judge(request)

    def _note_exec(self, request: Request) -> None:
        watched = frozenset(key for call in request.calls if call.name == b"watch" for key in call.keys)
        if request.calls[-1].name != b"multi":
            self._unseen.pop(watched, None)
        elif watched:
            self._unseen.setdefault(watched, request)
            if len(self._unseen) > _OPEN_TRANSACTIONS_MAX:
                self._add_unseen(self._unseen.pop(next(iter(self._unseen))))

    def _add_unseen(self, request: Request) -> None:
        remedy = "Let it run once without a conflict, or check that its keys share a slot, and accept it with --ignore."
        example = f"{request.calls[0].example}; MULTI; ...; EXEC"
        self._add(UNSEEN, Case("MULTI", request.keys, example, remedy), request.test)

    def _begin_transaction(self, client: bytes) -> Request:
        if len(self._transactions) >= _OPEN_TRANSACTIONS_MAX:
            self._judge(self._transactions.pop(next(iter(self._transactions))))
        if client.startswith(b"unix:"):
            self.report.notes.add("The clients of a Unix socket look alike, so their transactions may be mixed up.")
        return self._transactions.setdefault(client, Request(self.test, is_transaction=True))

    def _end_script(self) -> None:
        if self._script is not None and not self._script[1].is_transaction:
            self._judge(self._script[1])
        self._script = None

    def _limit(self, request: Request) -> None:
        if len(request.calls) + len(request.inner) >= _CALLS_MAX:
            self._judge(request)
            # The next part must have the slot of this one.
            first = next((call for call in request.calls if call.keys), request.calls[0])
            request.calls, request.inner, request.keys, request.slots = [], [], [], set()
            request.add(first)

    def finish(self) -> None:
        """Judge what is unfinished, and the run as a whole. Call this once."""
        self._end_script()
        while self._transactions:
            self._judge(self._transactions.popitem()[1])
        for request in self._unseen.values():
            self._add_unseen(request)
        for slot, count in self._tagged_calls.most_common(1):
            if count >= _HOT_CALLS_MIN and 2 * count > self._calls_with_keys:
                key, example, test = self._first_tagged[slot]
                remedy = f"If one shard cannot carry {count / self._calls_with_keys:.0%} of the load, use several tags."
                self._add(HOT_TAG, Case(f"{{{shown(hashed_part(key))}}}", [key], example, remedy), test, count)

    def _count(self, call: Call) -> None:
        self.report.commands += call.name not in _IDLE and SENTINEL_CHANNEL not in call.words[1:2]
        if call.keys:
            self._calls_with_keys += 1
            if has_hash_tag(key := call.keys[0]):
                self._tagged_calls[slot := key_slot(key)] += 1
                if slot not in self._first_tagged:
                    self._first_tagged[slot] = key[:1000], call.example, self.test

    def _judge(self, request: Request, count: int = 1) -> None:
        for rule in RULES:
            for case in rule.find(request):
                if case.handled_by is None or case.handled_by > self._client:
                    self._add(rule, case, request.test, count)

    def _add(self, rule: Rule, case: Case, test: str | None, count: int = 1) -> None:
        if self._is_ignored(rule, case):
            self.report.ignored += count
        else:
            patterns = sorted({self._patterns.of("", shown(key)) for key in dict.fromkeys(case.keys)})
            self.report.add(Finding(rule.name, case.command, count, patterns, case.example, case.remedy, test))

    def _is_ignored(self, rule: Rule, case: Case) -> bool:
        texts = self._ignored.get(rule.name, ())
        if any(text == "*" or text.upper() in (case.command.upper(), case.command.split()[0]) for text in texts):
            return True
        globs = [text.encode(errors="surrogateescape") for text in texts]
        return bool(case.keys) and all(any(glob_match(glob, key) for glob in globs) for key in case.keys)


def _ends_transaction(call: Call, request: Request) -> bool:
    if call.name in (b"unwatch", b"auth", b"hello", b"client"):
        # A handshake belongs to a new connection with the same address. Inside MULTI, these commands were queued.
        is_handshake = call.name != b"client" or b"".join(call.words[1:2]).lower() in (b"setinfo", b"setname")
        return is_handshake and not request.has_multi
    # A second MULTI or a late WATCH is an error, unless the first connection has ended.
    is_new = request.has_multi and call.name in (b"multi", b"watch")
    return is_new or call.name in (b"exec", b"discard", b"reset", b"quit")
