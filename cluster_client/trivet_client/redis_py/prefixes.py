"""Keeps the keys of a client under a prefix, which the program never sees.

A prefix acts like a database: it separates keys, and the notifications about them, but no channels. Were channels
prefixed, a script that takes a channel from ARGV would publish where nobody listens.

The key specifications of the command table say where a command has its keys. A command that could reach other keys is
refused, and so is one that the tables do not describe well enough.
"""

import random
import re
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from trivet_client.core.calls import Call, CallMaker, full_name
from trivet_client.core.command_table import KNOWN_COMMANDS, CommandInfo
from trivet_client.core.feeds import CHANNEL, PATTERN, Topic
from trivet_client.dispatcher import Dispatcher
from trivet_client.errors import ServerError
from trivet_client.redis_py.plans import Plan, Steps, Words, plan_commands, refused
from trivet_client.routes import matches_events, name_and_route
from trivet_client.slots import key_slot
from trivet_wire.command_facts import SCRIPTS
from trivet_wire.glob import glob_escape, glob_match, literal_prefix
from trivet_wire.reply_reader import Reply

FLUSHES: Final = frozenset({b"FLUSHDB", b"FLUSHALL"})
# The reply of each command, given all keys of the prefix.
FROM_KEYS: Final[dict[bytes, Callable[[list[bytes]], Reply]]] = {
    b"KEYS": list,
    b"DBSIZE": len,
    b"RANDOMKEY": lambda keys: random.choice(keys) if keys else None,
}
# A server would apply these to the keys of all prefixes. So the client scans for its own.
OVER_ALL_KEYS: Final = frozenset({*FLUSHES, *FROM_KEYS})

_POPS: Final = frozenset({b"BLPOP", b"BRPOP", b"BZPOPMIN", b"BZPOPMAX", b"LMPOP", b"BLMPOP", b"ZMPOP", b"BZMPOP"})
_STREAM_READS: Final = frozenset({b"XREAD", b"XREADGROUP"})
# These reach all keys, or name keys where their key specifications show none. So do all commands of search indexes.
_UNCONFINED: Final = frozenset(
    {b"SWAPDB", b"DEBUG", b"HOTKEYS", b"SCANDIGESTS", b"CLUSTERSCAN", b"TRIMSLOTS", b"CMS.MERGE", b"TDIGEST.MERGE"}
    | {b"TS.INFO", b"CLUSTER COUNTKEYSINSLOT", b"CLUSTER GETKEYSINSLOT"}
)
_TAGGED: Final = re.compile(rb"[^{]*\{[^}]+\}")
# The kind of a notification, its database, and the rest of its channel.
_EVENT: Final = re.compile(rb"__(key(?:space|event)|subkey(?:space|event|spaceitem|spaceevent))@(\d+)__:(.*)", re.S)
_KEY_IN_MESSAGE: Final = (b"keyevent", b"subkeyevent")
# In these kinds, the length of the key or the name of the event comes first, and ends with this sign.
_BEFORE_KEY: Final = {b"subkeyevent": b":", b"subkeyspaceevent": b"|"}


class KeyPrefix:
    """`database` is the number that follows `common` as in `db1:`, or None if the server keeps the databases apart.

    Raises ValueError for a prefix that would not keep keys apart, or would change the meaning of their hash tags.
    """

    def __init__(self, common: bytes, database: int | None) -> None:
        if common.decode(errors="replace")[-1:].isalnum():
            raise ValueError("key_prefix must end with a separator such as ':', or app1 would see the keys of app10")
        if b"{" in common and not _TAGGED.match(common):
            raise ValueError("a '{' in key_prefix must begin a whole hash tag, as in '{app}:'")
        if database is not None and database < 0:
            raise ValueError("DB index is out of range")
        self.common = common
        self.has_databases = database is not None
        self.text = common if database is None else b"%sdb%d:" % (common, database)
        # The slot of all keys, if the prefix has a hash tag.
        self.slot = key_slot(common) if b"{" in common else None
        # It matches the prefix of each database, whose number is its group.
        self.of_any_database = re.compile(re.escape(common) + (rb"db(0|[1-9]\d*):" if self.has_databases else b""))

    def added(self, keys: Iterable[bytes]) -> Words:
        return [self.text + key for key in keys]

    def removed(self, keys: Iterable[bytes]) -> Words:
        return [key.removeprefix(self.text) for key in keys]

    def scan_options(self, options: Words) -> Words:
        """Return the options of a SCAN that sees only this prefix. Of several patterns, a server takes the last."""
        confined = [b"MATCH", glob_escape(self.text) + b"*", *options]
        for at in range(3, len(confined), 2):
            if confined[at - 1].upper() == b"MATCH":
                confined[at] = glob_escape(self.text) + confined[at]
        return confined

    def pattern_for(self, words: Words) -> bytes:
        """Return the pattern of the keys that a command of OVER_ALL_KEYS concerns. Raises ServerError."""
        name, arguments = words[0].upper(), words[1:]
        if name in FLUSHES:
            if [word.upper() for word in arguments] not in ([], [b"SYNC"], [b"ASYNC"]):
                raise ServerError("ERR syntax error")
        elif len(arguments) != (name == b"KEYS"):
            raise ServerError(f"ERR wrong number of arguments for '{name.lower().decode()}' command")
        return glob_escape(self.common if name == b"FLUSHALL" else self.text) + (
            arguments[0] if name == b"KEYS" else b"*"
        )

    def anchor(self, maker: CallMaker) -> Call:
        """Return a call that makes its transaction run where all keys of a prefix with a hash tag are.

        No node redirects KEYS or SCAN. But a node redirects a command with keys, and while their slot is half moved,
        both nodes refuse a command with two missing keys.
        """
        return maker.call((b"EXISTS", *self.added([b"\0", b"\0\0"])))

    def plan_commands(
        self, dispatcher: Dispatcher, commands: Sequence[Words], allows_split: bool, in_transaction: bool
    ) -> Steps[list[Plan]]:
        """Like `plans.plan_commands`. Outside a transaction, the runner answers SCAN and OVER_ALL_KEYS itself."""
        plans, table = [], dispatcher.calls.table
        for words in commands:
            if not table.describes(words[0]):
                yield dispatcher.learn(words[0])
            try:
                sent, keys = self._command(words, table.info(words))
            except ServerError as error:
                plans.append(refused(str(error)))
                continue
            if sent[0] == b"KEYS" and self.slot is not None:
                listing = dispatcher.calls.call(tuple(sent))
                listing.slot, listing.is_broadcast = self.slot, True
                plan = Plan((listing, self.anchor(dispatcher.calls)))
            else:
                [plan] = yield from plan_commands(dispatcher, [sent], allows_split, in_transaction)
            plans.append(self._without_prefix(plan, words[0].upper(), keys) if plan.calls else plan)
        return plans

    def _command(self, words: Words, info: CommandInfo) -> tuple[Words, Words]:
        """Return the command for the server, and its keys. Raises ServerError if it cannot be kept in the prefix."""
        name = full_name(words)
        if name in FROM_KEYS:
            return [b"KEYS", self.pattern_for(words)], []
        if name == b"SCAN":
            return [*words[:2], *self.scan_options(words[2:])], []
        if (reason := self._obstacle(name, words, info)) is not None:
            raise ServerError(f"ERR trivet_client cannot run {name.decode(errors='replace')} with a prefix: {reason}")
        # The key specification of SPUBLISH stands for its channel.
        places = set() if name == b"SPUBLISH" else set(info.key_positions(words))
        if name in (b"SORT", b"SORT_RO"):
            places.update(_sort_patterns(words))
        elif name == b"CLUSTER KEYSLOT" and len(words) > 2:
            places.add(2)
        sent = list(words)
        for at in places:
            sent[at] = self.text + words[at]
        return sent, [sent[at] for at in places]

    def _obstacle(self, name: bytes, words: Words, info: CommandInfo) -> str | None:
        if name in FLUSHES:
            return "the client deletes the keys one by one, so send it outside a transaction"
        if name in _UNCONFINED or name.startswith((b"FT.", b"_FT.")):
            return "it would reach other keys. Use a client without key_prefix and db_as_prefix"
        if self.has_databases and (
            name in (b"MOVE", b"MIGRATE") or (name == b"COPY" and b"DB" in map(bytes.upper, words[3:]))
        ):
            return "db_as_prefix cannot take a key to another database. Use DUMP and RESTORE"
        if name in (b"SORT", b"SORT_RO") and b"*" in self.text and _sort_patterns(words):
            return "the server would take the '*' of key_prefix for that of the pattern"
        if not info.key_specs:
            is_described = name_and_route(words) is not None
        else:
            # Without flags, the table has only guessed. With `movablekeys`, its key specifications may miss keys.
            is_described = words[0].lower() in KNOWN_COMMANDS or bool(info.flags and "movablekeys" not in info.flags)
        return None if is_described else "the command is unknown, or the server does not tell where its keys are"

    def _without_prefix(self, plan: Plan, name: bytes, keys: Words) -> Plan:
        return Plan(plan.calls, lambda replies: self._reply(name, keys, plan.join(replies)))

    def _reply(self, name: bytes, keys: Words, reply: Reply) -> Reply:
        if name.lower() in SCRIPTS:
            return self._script_reply(reply, frozenset(keys))
        if name in FROM_KEYS:
            return FROM_KEYS[name](self.removed(reply))
        if name == b"SCAN":
            return [reply[0], self.removed(reply[1])]
        if name in _POPS and reply:
            return [reply[0].removeprefix(self.text), *reply[1:]]
        if name in _STREAM_READS and reply:
            # RESP3 has a map, and RESP2 a list of pairs.
            pairs = reply.items() if isinstance(reply, dict) else reply
            return type(reply)([key.removeprefix(self.text), entries] for key, entries in pairs)
        return reply

    def _script_reply(self, reply: Reply, keys: Collection[bytes]) -> Reply:
        """A string that equals one of the script's KEYS has come from there, as the program never sees the prefix."""
        if isinstance(reply, bytes):
            return reply.removeprefix(self.text) if reply in keys else reply
        if isinstance(reply, dict):
            return {self._script_reply(key, keys): self._script_reply(value, keys) for key, value in reply.items()}
        if isinstance(reply, list | set):
            return type(reply)(self._script_reply(each, keys) for each in reply)
        return reply


class PrefixedTopics:
    """Translates the keyspace notifications of one connection. Several of its topics can need one at the server."""

    def __init__(self, prefix: KeyPrefix) -> None:
        self._prefix = prefix
        self._served: dict[Topic, dict[Topic, None]] = {}

    def at_server(self, topics: Iterable[Topic]) -> list[Topic]:
        return list(dict.fromkeys(map(self._at_server, topics)))

    def add(self, topics: Iterable[Topic]) -> None:
        for topic in topics:
            self._served.setdefault(self._at_server(topic), {})[topic] = None

    def remove(self, topics: Sequence[Topic]) -> list[Topic]:
        """Return the topics at the server that the connection no longer needs."""
        for topic in topics:
            source = self._at_server(topic)
            self._served.get(source, {}).pop(topic, None)
            if not self._served.get(source):
                self._served.pop(source, None)
        return [source for source in self.at_server(topics) if source not in self._served]

    def messages(self, message: Words) -> list[Words]:
        """Return what the connection gets for a message of the server."""
        kind, *_, channel, payload = message
        if kind == b"smessage":
            return [message]
        source = Topic(PATTERN if kind == b"pmessage" else CHANNEL, message[1])
        if (event := _EVENT.fullmatch(channel)) is not None:
            if (own := self._own_event(event[1], event[2], event[3], payload)) is None:
                return []
            channel, payload = own
        names = [topic.name for topic in self._served.get(source, ())]
        if source.kind == PATTERN:
            return [[kind, name, channel, payload] for name in names if glob_match(name, channel)]
        return [[kind, channel, payload]] if channel in names else []

    def _at_server(self, topic: Topic) -> Topic:
        is_pattern, prefix = topic.kind == PATTERN, self._prefix
        event = _EVENT.fullmatch(topic.name) if is_pattern or topic.kind == CHANNEL else None
        if event is None:
            # It is not known where such a pattern has its key. So the server sends more, and messages() chooses.
            is_open = is_pattern and matches_events(topic.name)
            return Topic(PATTERN, literal_prefix(topic.name).partition(b"@")[0] + b"*") if is_open else topic
        kind, database, rest = event.groups()
        text = prefix.common
        if prefix.has_databases:
            text, database = b"%sdb%s:" % (text, database), b"0"
        if kind == b"subkeyspaceevent":
            rest = b"*" if is_pattern else rest.replace(b"|", b"|" + text, 1)
        elif kind not in _KEY_IN_MESSAGE:
            rest = (glob_escape(text) if is_pattern else text) + rest
        return Topic(topic.kind, b"__%s@%s__:%s" % (kind, database, rest))

    def _own_event(self, kind: bytes, database: bytes, rest: bytes, payload: bytes) -> tuple[bytes, bytes] | None:
        """Return the channel and the message without the prefix, or None if the key has another one."""
        text = payload if kind in _KEY_IN_MESSAGE else rest
        start = text.find(_BEFORE_KEY[kind]) + 1 if kind in _BEFORE_KEY else 0
        found = self._prefix.of_any_database.match(text, start)
        if found is None or (self._prefix.has_databases and database != b"0"):
            return None
        head = text[:start]
        if kind == b"subkeyevent" and head[:-1].isdigit():
            head = b"%d:" % (int(head[:-1]) - len(found[0]))
        text = head + text[found.end() :]
        rest, payload = (rest, text) if kind in _KEY_IN_MESSAGE else (text, payload)
        return b"__%s@%s__:%s" % (kind, found[1] if self._prefix.has_databases else database, rest), payload


def _sort_patterns(words: Words) -> list[int]:
    """Return the indices of the patterns after BY and GET. One without `*` names no key."""
    places, at = [], 2
    while at < len(words) - 1:
        option = words[at].upper()
        if option in (b"BY", b"GET") and b"*" in words[at + 1]:
            places.append(at + 1)
        at += 2 if option in (b"BY", b"GET", b"STORE") else 1
    return places
