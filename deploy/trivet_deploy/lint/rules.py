"""What a cluster would refuse, or answer only in part.

A cluster sends a request to the shard of its keys. A request is a command, a script with the commands that it has run,
or a transaction with its WATCH. Any two slots can be on different shards, so a request is safe only within one slot.

A rule is one function and one row in RULES. The function yields each case that it finds in a request. The names of
rules appear in JSON and after `--ignore`.
"""

import enum
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Final

import attrs

from trivet_client.routes import EVENT_CHANNELS, SPLITS, Reach, Route, matches_events, name_and_route
from trivet_deploy.lint.calls import PLACES, Call, shown
from trivet_wire.command_facts import SCRIPTS
from trivet_wire.slots import key_slot

REFUSED: Final = "refused"
PARTIAL: Final = "partial"
UNCHECKED: Final = "unchecked"
WARNING: Final = "warning"

_CLIENT: Final = "trivet_client.redis_py.Redis"
# MONITOR does not show these, but INFO counts them. Tools send further ones all the time, such as CONFIG GET.
HIDDEN: Final = (
    *("acl|deluser", "acl|load", "acl|setuser", "config|rewrite", "config|set"),
    *("bgrewriteaof", "bgsave", "save", "client|kill", "client|pause", "client|unblock"),
)
# Clients load a missing script again, and tools send the others all the time. So these are no findings on their own.
_ROUTINE: Final = frozenset(["SCRIPT LOAD", "SCRIPT EXISTS", "INFO", "CLIENT LIST", "CLUSTER", "SENTINEL", "HOTKEYS"])
SENTINEL_CHANNEL: Final = b"__sentinel__:hello"
_TAG: Final = re.compile(rb"[^{]*\{([^}]+)\}")
_PART: Final = re.compile(rb"([:/.|{}#=,@ ]+)")
_GLOB: Final = re.compile(rb"[*?[\\]")
_NO_CLUSTER: Final = re.compile(rb"\A#!.*\bflags=\S*no-cluster|\A#!(?s:.*)\bflags\s*=\s*\{[^}]*no-cluster")
_INVALIDATIONS: Final = b"__redis__:invalidate"
_CALLS_SHOWN: Final = 6
_PREFIX_ADVICE: Final = f'If you cannot rename them, {_CLIENT} with key_prefix="{{app}}:" puts all keys into one slot.'
_SHARD_CHANNEL_COMMANDS: Final = (b"spublish", b"ssubscribe", b"sunsubscribe")


class Client(enum.IntEnum):
    """What the program talks through. Each handles the cases of those before it."""

    ANY = 0
    CLASSES = 1
    # The classes with `split_transactions`.
    SPLITTING_CLASSES = 2

    @classmethod
    def chosen(cls, classes: bool, split_transactions: bool) -> "Client":
        return cls.SPLITTING_CLASSES if split_transactions else cls.CLASSES if classes else cls.ANY


@attrs.define
class Request:
    """`calls` are those of the client. `inner` has each command of a script, behind the call of that script."""

    test: str | None
    is_transaction: bool
    has_multi: bool = False
    calls: list[Call] = attrs.Factory(list)
    inner: list[tuple[Call, Call]] = attrs.Factory(list)
    keys: list[bytes] = attrs.Factory(list)
    slots: set[int] = attrs.Factory(set)

    def add(self, call: Call) -> None:
        self.calls.append(call)
        self.keys += call.keys
        self.slots.update(map(key_slot, call.keys))

    @property
    def all_calls(self) -> list[Call]:
        return [*self.calls, *(call for _, call in self.inner)]


@attrs.frozen
class Case:
    command: str
    keys: Sequence[bytes]
    example: str
    remedy: str
    # The first client with which this case is no obstacle, or None.
    handled_by: Client | None = None


@attrs.frozen
class Rule:
    """The cases of one command are one finding. With `groups_by_keys`, they also need the same patterns of keys."""

    name: str
    severity: str
    problem: str
    find: Callable[[Request], Iterable[Case]]
    groups_by_keys: bool = True


def hashed_part(key: bytes) -> bytes:
    """Return the hash tag of a key, or else the whole key."""
    return match[1] if (match := _TAG.match(key)) else key


def _tag_advice(keys: Sequence[bytes]) -> str:
    """Prefer a tag with an ID that all keys have, because that spreads the data over the shards."""
    split = [_PART.split(key.translate(None, b"{}")) for key in dict.fromkeys(keys)]
    common = set(split[0][::2]).intersection(*(parts[::2] for parts in split))
    candidates = [part for part in split[0][::2] if part and part in common]
    tag = max(candidates, key=lambda part: len(part) * bool(re.search(rb"\d", part)), default=b"app")
    tagged = []
    for parts in split[:2]:
        at = parts.index(tag) if candidates else 0
        marked = [b"{%s}" % tag] if candidates else [b"{%s}:" % tag, parts[0]]
        tagged.append(shown(b"".join([*parts[:at], *marked, *parts[at + 1 :]])))
    price = "" if re.search(rb"\d", tag) else ", although that puts all such keys on one shard"
    return f"Give the keys one hash tag, as in {' and '.join(tagged)}{price}."


def _can_be_prefixed(request: Request) -> bool:
    """A client prefixes neither channels nor the keys that a script builds."""
    has_channel = any(call.name in _SHARD_CHANNEL_COMMANDS for call in request.all_calls)
    return not has_channel and all(key in script.keys for script, call in request.inner for key in call.keys)


def _whole(request: Request, advice: str = "", handled_by: Client | None = None) -> Case:
    """Return a case for all keys of a request. The examples begin with two keys that do not belong together."""
    first = request.keys[0]
    other = next(key for key in request.keys if hashed_part(key) != hashed_part(first))
    prefix_advice = _PREFIX_ADVICE if handled_by is not Client.CLASSES and _can_be_prefixed(request) else ""
    remedy = " ".join(filter(None, [_tag_advice([first, other, *request.keys]), prefix_advice, advice]))
    if not request.is_transaction:
        return Case(request.calls[0].title, request.keys, request.calls[0].example, remedy, handled_by)
    calls = list(request.calls)
    if len(calls) > _CALLS_SHOWN:
        calls = [call for call in calls if first in call.keys][:1] + [call for call in calls if other in call.keys][:1]
    examples = [call.example for call in calls] + ["..."] * (len(calls) < len(request.calls))
    return Case("MULTI", request.keys, "; ".join(examples), remedy, handled_by)


def _cross_slot_command(request: Request) -> Iterator[Case]:
    if len(request.slots) > 1 and not request.is_transaction and (name := request.calls[0].name) not in SCRIPTS:
        if (split := SPLITS.get(name.upper())) is None:
            yield _whole(request)
        elif split.needs_consent:
            advice = f"If it need not be atomic, {_CLIENT} with split_transactions=True runs it once for each slot."
            yield _whole(request, advice, Client.SPLITTING_CLASSES)
        else:
            advice = f"Or use {_CLIENT}, which splits this command by slot. The parts are not atomic together."
            yield _whole(request, advice, Client.CLASSES)


def _cross_slot_transaction(request: Request) -> Iterator[Case]:
    if len(request.slots) > 1 and request.is_transaction:
        advice = f"If it need not be atomic, {_CLIENT} with split_transactions=True runs one transaction for each slot."
        can_split = all(map(_can_run_apart, request.calls))
        yield _whole(request, advice, Client.SPLITTING_CLASSES) if can_split else _whole(request)


def _can_run_apart(call: Call) -> bool:
    return call.name != b"watch" and (call.name.upper() in SPLITS or len(set(map(key_slot, call.keys))) <= 1)


def _cross_slot_script(request: Request) -> Iterator[Case]:
    if len(request.slots) > 1 and not request.is_transaction and request.calls[0].name in SCRIPTS:
        yield _whole(request)


def _undeclared_key(request: Request) -> Iterator[Case]:
    # A script without keys runs on the shard of its transaction. Outside of one, it runs on any shard.
    for script, call in request.inner:
        if keys := [key for key in call.keys if key_slot(key) not in request.slots]:
            remedy = "Pass the script's keys in KEYS, and give them one hash tag."
            if request.keys:
                remedy = _tag_advice([request.keys[0], *keys])
            remedy += " The option key_prefix cannot prefix a key that a script builds."
            yield Case(script.title, keys, f"{script.example} runs {call.example}", remedy)


def _built_key(request: Request) -> Iterator[Case]:
    # The keys in other slots belong to the rule undeclared-key.
    remedy = "Pass each key in KEYS. A cluster checks only those, and the option key_prefix cannot prefix others."
    for script, call in request.inner:
        if keys := [key for key in call.keys if key not in script.keys and key_slot(key) in request.slots]:
            yield Case(script.title, keys, f"{script.example} runs {call.example}", remedy)


def _key_as_value(request: Request) -> Iterator[Case]:
    remedy = "With the option key_prefix, this value or channel would have the prefix. Pass it in ARGV."
    for script, call in request.inner:
        values = {word for index, word in enumerate(call.words) if index and index not in call.key_indices}
        # What the script also gets in ARGV has probably come from there.
        if keys := [key for key in script.keys if key in values and script.words[3:].count(key) == 1]:
            yield Case(script.title, keys, f"{script.example} runs {call.example}", remedy)


def _no_cluster_flag(request: Request) -> Iterator[Case]:
    for call in request.calls:
        is_load = call.name in (b"script", b"function")
        texts = call.words[2:][-1:] if is_load else call.words[1:2] if call.name in (b"eval", b"eval_ro") else ()
        if any(map(_NO_CLUSTER.match, texts)):
            yield Case(call.title, (), call.example, "Keep the script's keys in one slot, and remove the flag.")


def _other_database(request: Request) -> Iterator[Case]:
    remedy = "Use database 0, and keep the data apart by a prefix of their keys."
    for call in request.all_calls:
        options = [word.lower() for word in call.words[3:]] if call.name == b"copy" else []
        copies_out = b"db" in options and options[options.index(b"db") + 1 :][:1] != [b"0"]
        if call.name in (b"move", b"swapdb") or copies_out:
            yield Case(call.title, call.keys, call.example, remedy)
        elif call.database:
            # A connection may have chosen its database before MONITOR began.
            example = f"{call.example} in database {call.database}"
            advice = f"{remedy} {_CLIENT} does that with db_as_prefix=True, or with key_prefix."
            yield Case(f"SELECT {call.database}", call.keys, example, advice)


def _sort_pattern(request: Request) -> Iterator[Case]:
    for call in request.all_calls:
        if call.name in (b"sort", b"sort_ro") and call.keys:
            key = call.keys[0]
            for option, pattern in _sort_patterns(call.words):
                # The pattern's hash tag must end before its first wildcard.
                fixed = _GLOB.split(pattern, maxsplit=1)[0]
                if (fixed != pattern and not _TAG.match(fixed)) or key_slot(fixed) != key_slot(key):
                    remedy = f"Sort in the application, or begin the pattern with {{{shown(hashed_part(key))}}}."
                    yield Case(call.title, [key, pattern], f"SORT {shown(key)} {option} {shown(pattern)}", remedy)
                    break


def _sort_patterns(words: Sequence[bytes]) -> Iterator[tuple[str, bytes]]:
    rest = iter(words[2:])
    for option in map(bytes.lower, rest):
        value = next(rest, b"#") if option in (b"by", b"get", b"store") else b"#"
        if (option == b"by" and b"*" in value) or (option == b"get" and value != b"#"):
            yield option.upper().decode(), value


def _of_one_node(call: Call) -> tuple[Case, Route] | None:
    """Return a case if the client's table says that one node cannot answer for a cluster."""
    if call.keys or (found := name_and_route(call.words)) is None:
        return None
    title, route = found
    if title == "INFO" and b"keyspace" in map(bytes.lower, call.words):
        title = "INFO KEYSPACE"
    if title in _ROUTINE or route.reach in (Reach.ANY, Reach.SAME, Reach.CONNECTION) or call.name == b"swapdb":
        return None
    words = {b"keys": [b"match", *call.words[1:]], b"scan": call.words[2:]}.get(call.name, ())
    patterns = [value for word, value in pairwise(words) if word.lower() == b"match"][:1]
    example = " ".join([title, *map(shown, patterns)])
    if route.reach is Reach.REFUSED:
        return Case(title, patterns, example, route.note), route
    return Case(title, patterns, example, f"Send it to {route.reach.value}, as {_CLIENT} does.", Client.CLASSES), route


def _one_shard(request: Request) -> Iterable[Case]:
    return () if request.has_multi else [case for case, _ in filter(None, map(_of_one_node, request.calls))]


def _nested_one_shard(request: Request) -> Iterator[Case]:
    queued = [("MULTI", call) for call in request.calls] if request.has_multi else []
    for outer, call in [*queued, *((script.title, call) for script, call in request.inner)]:
        if found := _of_one_node(call):
            case, route = found
            remedy = "It cannot reach the other shards from there. Send it on its own, to each primary."
            handled_by = Client.SPLITTING_CLASSES if outer == "MULTI" and route.reach is Reach.PRIMARIES else None
            yield Case(outer, case.keys, f"{outer} runs {case.example}", remedy, handled_by)


def _publish_count(request: Request) -> Iterator[Case]:
    remedy = "The message reaches all subscribers. If you do not use the count, add --ignore publish-count."
    for call in request.all_calls:
        if call.name == b"publish" and (channels := call.words[1:2]) and SENTINEL_CHANNEL not in channels:
            yield Case(call.title, channels, f"PUBLISH {shown(channels[0])} ?", remedy)


def _unknown_command(request: Request) -> Iterator[Case]:
    remedy = "Check that its keys share a slot, and accept it with --ignore."
    return (Case(call.title, (), call.title, remedy) for call in request.all_calls if call.name not in PLACES)


def _keyspace_notifications(request: Request) -> Iterator[Case]:
    remedy = f"Subscribe at each primary, and again when the primaries change, as {_CLIENT} does."
    for call in request.calls:
        if call.name in (b"subscribe", b"psubscribe"):
            if channels := [each for each in call.words[1:] if _gets_notifications(each, call.name == b"psubscribe")]:
                handled_by = None if _INVALIDATIONS in channels else Client.CLASSES
                yield Case(call.title, channels, f"{call.title} {shown(channels[0])}", remedy, handled_by)
        elif call.name == b"client" and {b"bcast", b"redirect"}.intersection(map(bytes.lower, call.words[3:])):
            advice = "Turn tracking on at each primary, with a connection for its invalidations."
            yield Case("CLIENT TRACKING", (), "CLIENT TRACKING ON ?", advice)


def _gets_notifications(channel: bytes, is_pattern: bool) -> bool:
    return matches_events(channel) if is_pattern else channel.startswith(EVENT_CHANNELS) or channel == _INVALIDATIONS


def _same_slot_by_chance(request: Request) -> Iterator[Case]:
    if len(request.slots) == 1 and len(set(map(hashed_part, request.keys))) > 1:
        yield _whole(request)


# Only a whole run shows these, so the linter finds their cases.
UNSEEN: Final = Rule("unseen-transaction", UNCHECKED, "MONITOR hides a transaction whose WATCH fails", lambda _: ())
HOT_TAG: Final = Rule("hot-tag", WARNING, "one hash tag puts most of the traffic on one shard", lambda _: (), False)
RULES: Final = (
    Rule("cross-slot-command", REFUSED, "the keys of a command are in several slots", _cross_slot_command),
    Rule("cross-slot-transaction", REFUSED, "the keys of a transaction are in several slots", _cross_slot_transaction),
    Rule("cross-slot-script", REFUSED, "the declared keys of a script are in several slots", _cross_slot_script),
    Rule("undeclared-key", REFUSED, "a script uses a key outside the slot of its KEYS", _undeclared_key, False),
    Rule("no-cluster-flag", REFUSED, "a script or function has the flag no-cluster", _no_cluster_flag),
    Rule("other-database", REFUSED, "a cluster has only database 0 by default", _other_database, False),
    Rule("sort-pattern", REFUSED, "a pattern of SORT can name keys in other slots", _sort_pattern),
    Rule("one-shard", PARTIAL, "the command sees only the node that gets it", _one_shard),
    Rule("nested-one-shard", PARTIAL, "a script or transaction sees only its own shard", _nested_one_shard),
    Rule("publish-count", PARTIAL, "PUBLISH counts only the subscribers of one node", _publish_count, False),
    Rule("keyspace-notifications", PARTIAL, "a node notifies only of its own keys", _keyspace_notifications),
    Rule("unknown-command", UNCHECKED, "lint does not know which arguments are keys", _unknown_command),
    UNSEEN,
    Rule("built-key", WARNING, "a script uses a key that is not in its KEYS", _built_key, False),
    Rule("key-as-value", WARNING, "a script uses one of its KEYS as a value or a channel", _key_as_value, False),
    Rule("same-slot-by-chance", WARNING, "the keys share a slot, but no hash tag", _same_slot_by_chance),
    HOT_TAG,
)
RULES_BY_NAME: Final = {rule.name: rule for rule in RULES}
