"""Where a command for one server must go in a cluster, if its keys do not decide that.

`ROUTES` has a row for each command without keys, and `SPLITS` one for each command that can run once for each slot. The
classes for redis-py follow both tables, the typed methods in `broadcast` follow the first, and `trivet lint` judges by
them. A command without keys that has no row is refused, because one node's answer could pass for that of the cluster.
"""

import enum
import functools
import random
import re
from collections import Counter
from collections.abc import Callable, Sequence
from itertools import chain
from typing import Final

from attrs import frozen

from trivet_client.slots import key_slot
from trivet_wire.glob import glob_match
from trivet_wire.reply_parsing import as_dict, entry_fields, info_fields
from trivet_wire.reply_reader import Reply

# Makes one reply of the nodes' replies. It also gets the words of the command.
Join = Callable[[list[Reply], Sequence[bytes]], Reply]


class Reach(enum.Enum):
    PRIMARIES = "all primaries"
    NODES = "all nodes"
    IN_TURN = "one primary after the other"
    SAME = "the same node"
    ANY = "any node"
    CONNECTION = "the connection"
    REFUSED = "an error"


def _first(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    return replies[0]


def _sum(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    return sum(replies)


def _least(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    return min(replies)


def _most(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    return max(replies)


def _union(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    return list(dict.fromkeys(chain(*replies)))


def _lines(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    return b"".join(replies)


def _any_key(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    return random.choice([key for key in replies if key is not None] or [None])


def _on_all(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    return [min(answers) for answers in zip(*replies, strict=True)]


def _counts(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    counts: Counter[bytes] = Counter()
    for reply in replies:
        counts.update(as_dict(reply))
    return list(chain(*counts.items()))


def _newest_commands(replies: list[Reply], words: Sequence[bytes]) -> Reply:
    return _limited(sorted(chain(*replies), key=lambda entry: -entry[1]), words)


def _newest_refusals(replies: list[Reply], words: Sequence[bytes]) -> Reply:
    return _limited(sorted(chain(*replies), key=lambda entry: float(as_dict(entry)[b"age-seconds"])), words)


def _limited(entries: list[Reply], words: Sequence[bytes]) -> Reply:
    """The third word is the number of entries. A negative one asks for all."""
    count = int(words[2]) if len(words) > 2 else _LOG_ENTRIES
    return entries if count < 0 else entries[:count]


def _info(replies: list[Reply], _words: Sequence[bytes]) -> Reply:
    """Return the first reply, with the sums for what concerns keys. Its section on the keyspace may be empty."""
    nodes = [info_fields(reply) for reply in replies]
    lines = []
    for line in replies[0].decode(errors="surrogateescape").split("\r\n"):
        name = line.partition(":")[0]
        if name in _KEY_COUNTERS:
            lines.append(f"{name}:{sum(int(fields.get(name, 0)) for fields in nodes)}")
        elif line == "# Keyspace":
            names = sorted({name for fields in nodes for name in fields if _DATABASE.fullmatch(name)})
            lines += [line, *(f"{name}:{_database([it[name] for it in nodes if name in it])}" for name in names)]
        elif not _DATABASE.fullmatch(name):
            lines.append(line)
    return "\r\n".join(lines).encode(errors="surrogateescape")


def _database(texts: Sequence[str]) -> str:
    """Join values such as `keys=3,expires=1,avg_ttl=900`."""
    sums: Counter[str] = Counter()
    for fields in map(entry_fields, texts):
        counts = {name: int(value) for name, value in fields.items()}
        sums.update(counts | {"avg_ttl": counts["avg_ttl"] * counts["expires"]})
    sums["avg_ttl"] //= max(sums["expires"], 1)
    return ",".join(f"{name}={value}" for name, value in sums.items())


@frozen
class Route:
    """`note` describes the reply. For a command that is refused, it is the remedy.

    A command that `only_asks` can do without a replica that cannot be reached. Any other must reach each live one.
    """

    reach: Reach
    note: str
    join: Join = _first
    only_asks: bool = False


_LOG_ENTRIES: Final = 10
_DATABASE: Final = re.compile(r"db\d+")
_KEY_COUNTERS: Final = ("keyspace_hits", "keyspace_misses", "expired_keys", "evicted_keys")
_SECTIONS_ON_KEYS: Final = frozenset({b"KEYSPACE", b"STATS", b"DEFAULT", b"ALL", b"EVERYTHING"})
_NAME_BYTES_MAX: Final = 32
_EXECUTE_ON: Final = "Send it to the node that you mean, with redis.Redis or with execute_on() of a ClusterClient."
_OF_ONE_NODE: Final = Route(Reach.REFUSED, f"It concerns a single node. {_EXECUTE_ON}")
_BY_CLIENT_ID: Final = Route(Reach.REFUSED, "Each node numbers its own clients. Use CLIENT KILL with ADDR or USER.")
_UNKNOWN: Final = Route(Reach.REFUSED, f"It has no keys, and the client does not know its nodes. {_EXECUTE_ON}")
_ANY: Final = Route(Reach.ANY, "The nodes agree, or the node passes the command on.")
_DESCRIBES_NODE: Final = Route(Reach.ANY, "The reply describes one primary, or the client's connection to it.")

# The names of commands, with subcommands after `|`, and their route. The longest name that fits a command applies.
ROWS: Final = (
    ("DBSIZE", Route(Reach.PRIMARIES, "The sum.", _sum)),
    ("KEYS", Route(Reach.PRIMARIES, "All keys.", _union)),
    ("RANDOMKEY", Route(Reach.PRIMARIES, "The key of a random primary that has one.", _any_key)),
    (
        "FLUSHALL FLUSHDB SAVE BGSAVE BGREWRITEAOF SCRIPT|LOAD FUNCTION|LOAD FUNCTION|DELETE FUNCTION|FLUSH "
        "FUNCTION|RESTORE",
        Route(Reach.PRIMARIES, "The first reply."),
    ),
    ("SCRIPT|EXISTS", Route(Reach.PRIMARIES, "Whether all have the script.", _on_all)),
    ("LASTSAVE", Route(Reach.PRIMARIES, "The earliest time.", _least)),
    (
        "INFO",
        Route(
            Reach.PRIMARIES,
            f"The sums for the keyspace and for {', '.join(_KEY_COUNTERS)}. The other fields describe one primary, and "
            "only one is asked for sections without these sums.",
            _info,
        ),
    ),
    (
        "ACL|SETUSER ACL|LOAD ACL|SAVE ACL|LOG|RESET CONFIG|SET CONFIG|REWRITE CONFIG|RESETSTAT FT.CONFIG|SET "
        "SCRIPT|FLUSH SLOWLOG|RESET COMMANDLOG|RESET MEMORY|PURGE CLIENT|PAUSE CLIENT|UNPAUSE MODULE|LOAD "
        "MODULE|LOADEX MODULE|UNLOAD",
        Route(Reach.NODES, "The first reply."),
    ),
    ("ACL|DELUSER LATENCY|RESET", Route(Reach.NODES, "The greatest count.", _most)),
    ("CLIENT|KILL", Route(Reach.NODES, "The sum. The filter ID and the form without filters are refused.", _sum)),
    ("CLIENT|LIST", Route(Reach.NODES, "All lines. The filter ID is refused.", _lines, only_asks=True)),
    ("PUBSUB|NUMPAT SLOWLOG|LEN COMMANDLOG|LEN", Route(Reach.NODES, "The sum.", _sum, only_asks=True)),
    ("PUBSUB|CHANNELS PUBSUB|SHARDCHANNELS", Route(Reach.NODES, "All channels.", _union, only_asks=True)),
    ("PUBSUB|NUMSUB PUBSUB|SHARDNUMSUB", Route(Reach.NODES, "The sum for each channel.", _counts, only_asks=True)),
    ("SLOWLOG|GET COMMANDLOG|GET", Route(Reach.NODES, "The newest entries.", _newest_commands, only_asks=True)),
    ("ACL|LOG", Route(Reach.NODES, "The newest entries.", _newest_refusals, only_asks=True)),
    ("SCAN", Route(Reach.IN_TURN, "One cursor leads through all shards.")),
    (
        "FT.AGGREGATE FT.CURSOR",
        Route(Reach.SAME, "A cursor stays on the primary for the slot of the index's name. It ends if that changes."),
    ),
    (
        "PING ECHO TIME LOLWUT PFSELFTEST COMMAND CONFIG|GET MODULE|LIST FUNCTION|LIST FUNCTION|DUMP SCRIPT|SHOW "
        "ACL|CAT ACL|DRYRUN ACL|GENPASS ACL|GETUSER ACL|LIST ACL|USERS ACL|WHOAMI CLUSTER|INFO CLUSTER|KEYSLOT "
        "CLUSTER|NODES CLUSTER|REPLICAS CLUSTER|SLAVES CLUSTER|SHARDS CLUSTER|SLOTS FT.CREATE FT.ALTER FT.DROP "
        "FT.DROPINDEX FT.ALIASADD FT.ALIASDEL FT.ALIASLIST FT.ALIASUPDATE FT.INFO FT._LIST FT.SEARCH FT.HYBRID "
        "FT.TAGVALS FT.PROFILE FT.EXPLAIN FT.EXPLAINCLI FT.SPELLCHECK FT.DICTADD FT.DICTDEL FT.DICTDUMP FT.SYNDUMP "
        "FT.SYNUPDATE FT.CONFIG|GET",
        _ANY,
    ),
    ("PUBLISH", Route(Reach.ANY, "All subscribers get the message, but the reply counts only those of one node.")),
    ("CLUSTER|COUNTKEYSINSLOT CLUSTER|GETKEYSINSLOT", Route(Reach.ANY, "The slot's primary answers.")),
    ("ROLE CLIENT|ID CLIENT|INFO CLIENT|GETNAME CLIENT|GETREDIR CLIENT|SETINFO CLIENT|TRACKINGINFO", _DESCRIBES_NODE),
    (
        "MULTI EXEC DISCARD UNWATCH SELECT AUTH QUIT CLIENT|SETNAME SUBSCRIBE PSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE",
        Route(Reach.CONNECTION, "The client keeps this state, and applies it at each node that needs it."),
    ),
    (
        "HELLO RESET MONITOR ASKING READONLY READWRITE SYNC PSYNC REPLCONF RECEIPTS SCRIPT|DEBUG CLIENT|CACHING "
        "CLIENT|CAPA CLIENT|IMPORT-SOURCE CLIENT|NO-EVICT CLIENT|NO-TOUCH CLIENT|REPLY CLIENT|TRACKING",
        Route(Reach.CONNECTION, "An error, because calls share their connections. Use connection() of a client."),
    ),
    ("WAIT WAITAOF", Route(Reach.REFUSED, "Use synchronous replication, or wait() of a Trivet pipeline.")),
    ("SWAPDB", Route(Reach.REFUSED, "The shards cannot swap at one moment. Switch between two prefixes of keys.")),
    ("CLIENT|UNBLOCK", _BY_CLIENT_ID),
    (
        "CLUSTER DEBUG FAILOVER HOTKEYS LATENCY REPLICAOF SLAVEOF SHUTDOWN SENTINEL TRIMSLOTS SCANDIGESTS FT._DUMP "
        "MEMORY|DOCTOR MEMORY|MALLOC-STATS MEMORY|STATS SCRIPT|KILL FUNCTION|KILL FUNCTION|STATS ACL|SHARE",
        _OF_ONE_NODE,
    ),
)
ROUTES: Final = {tuple(name.encode().split(b"|")): route for names, route in ROWS for name in names.split()}


def name_and_route(words: Sequence[bytes]) -> tuple[str, Route] | None:
    """Return the name under which a command has its row, such as "ACL DELUSER", and its route. None means no row."""
    upper = tuple(word[:_NAME_BYTES_MAX].upper() for word in words)
    name = next((upper[:length] for length in (3, 2, 1) if upper[:length] in ROUTES), ())
    route = ROUTES.get(name)
    if upper[1:] == (b"HELP",) and (route is None or route.reach in (Reach.REFUSED, Reach.SAME)):
        name, route = upper, _ANY
    elif name == (b"INFO",) and upper[1:] and _SECTIONS_ON_KEYS.isdisjoint(upper):
        route = _DESCRIBES_NODE
    elif name == (b"CLIENT", b"KILL") and (len(upper) == 3 or b"ID" in upper[2::2]):
        # The same ID belongs to other clients on the other nodes. The form without filters fails on all nodes but one.
        route = _BY_CLIENT_ID
    elif name == (b"CLIENT", b"LIST") and b"ID" in upper[2::2]:
        route = _BY_CLIENT_ID
    return None if route is None else (b" ".join(name).decode(errors="replace"), route)


def route_of(words: Sequence[bytes]) -> Route:
    """Return the route of a command without keys. One without a row is refused."""
    found = name_and_route(words)
    return _UNKNOWN if found is None else found[1]


def cursor_slot(words: Sequence[bytes]) -> int | None:
    """Return the slot whose primary must run a command that opens or uses a cursor of an index, or else None."""
    name = words[0].upper()
    if name == b"FT.CURSOR" and len(words) > 2:
        return key_slot(words[2])
    if name == b"FT.AGGREGATE" and b"WITHCURSOR" in map(bytes.upper, words[3:]):
        return key_slot(words[1])
    return None


@frozen
class Split:
    """Each key begins a group of `step` words, and `trailing` words follow the last group.

    Without a `join`, the reply has one value for each key. Programs choose a command that `needs_consent` because it
    writes all or nothing. The others mean the same as one command for each key.
    """

    join: Join | None
    step: int = 1
    trailing: int = 0
    needs_consent: bool = False


SPLITS: Final = {
    b"MGET": Split(None),
    b"JSON.MGET": Split(None, trailing=1),
    **dict.fromkeys((b"DEL", b"UNLINK", b"EXISTS", b"TOUCH"), Split(_sum)),
    b"MSET": Split(_first, step=2, needs_consent=True),
    b"JSON.MSET": Split(_first, step=3, needs_consent=True),
}

# A node publishes the events of its keys only to its own subscribers. It forwards all other messages.
EVENT_CHANNELS: Final = (
    *(b"__keyspace@", b"__keyevent@"),
    *(b"__subkeyspace@", b"__subkeyevent@", b"__subkeyspaceitem@", b"__subkeyspaceevent@"),
)
_PATTERN_BYTES_MAX: Final = 100


def matches_events(pattern: bytes) -> bool:
    """Return whether a pattern of channels can match one of the EVENT_CHANNELS, as `__key*` and `*` can."""
    return pattern.startswith((b"_", b"*", b"?", b"[", b"\\")) and _begins_like_events(pattern[:_PATTERN_BYTES_MAX])


@functools.lru_cache(1024)
def _begins_like_events(pattern: bytes) -> bool:
    # After the fixed beginning come the names of keys, so any rest of the pattern can match.
    return any(glob_match(pattern[: end + 1], each) for end in range(len(pattern)) for each in EVENT_CHANNELS)
