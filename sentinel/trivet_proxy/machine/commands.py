"""The kinds of requests. The proxy looks into only those that change a connection, or that it must not repeat."""

from typing import Final

from mypy_extensions import i64

from trivet_wire import command_facts, waits

# These kinds are pipelined.
PLAIN: Final = 0
MULTI: Final = 1
EXEC: Final = 2
DISCARD: Final = 3
WATCH: Final = 4
UNWATCH: Final = 5
# All further kinds are alone on the connection: they wait for the earlier replies, and later requests wait for theirs.
# SETTING changes at most the connection, so it can be repeated. ADMIN has no receipt, so it is never repeated.
SETTING: Final = 6
SCRIPT: Final = 7
CACHING: Final = 8
ADMIN: Final = 9
LOGIN: Final = 10
SUBSCRIPTION: Final = 11
MONITOR: Final = 12
SNAPSHOT: Final = 13
# The proxy answers these itself.
REPLY_MODE: Final = 14
NOTIFICATIONS: Final = 15
PROXY: Final = 16
REFUSED: Final = 17
RESET: Final = 18
QUIT: Final = 19
HTTP: Final = 20
MALFORMED: Final = 21
# The proxy's own requests. Their replies never reach the client.
OWN_PROBE: Final = 22
OWN_BOOKMARKS: Final = 23
OWN_RESTORE: Final = 24
OWN_GET_EVENTS: Final = 25
OWN_SET_EVENTS: Final = 26
OWN_MESSAGES_SINCE: Final = 27
OWN_OPEN: Final = 28
OWN_RESUME: Final = 29
OWN_CLOSE: Final = 30
OWN_ROLE: Final = 31
OWN_SCRIPTS: Final = 32
OWN_WATCH: Final = 33
OWN_WATCH_SINCE: Final = 34
OWN_MULTI: Final = 35
OWN_REPLAY: Final = 36
OWN_PING: Final = 37


def _names(text: str) -> list[bytes]:
    return text.encode().split()


def _kinds(rows: list[tuple[int, str]]) -> dict[bytes, int]:
    return {name: kind for kind, names in rows for name in _names(names)}


# A subcommand (`container|name`) takes precedence over its container.
_KINDS: Final = _kinds(
    [
        (MULTI, "multi"),
        (EXEC, "exec"),
        (DISCARD, "discard"),
        (WATCH, "watch"),
        (UNWATCH, "unwatch"),
        (SETTING, "select hello client readonly readwrite config|get function|stats slowlog|get slowlog|len"),
        (SETTING, "acl|whoami acl|cat acl|list acl|users acl|getuser acl|dryrun acl|genpass"),
        (SCRIPT, "script|load script|exists"),
        (CACHING, "client|caching"),
        (ADMIN, "acl bgrewriteaof bgsave cluster config debug failover hotkeys latency module replicaof save script"),
        (ADMIN, "shutdown slaveof slowlog client|kill client|pause client|unpause client|unblock function|kill"),
        # It changes another server before it has a receipt.
        (ADMIN, "migrate"),
        # It moves a cursor, so a second one would skip rows.
        (ADMIN, "ft.cursor"),
        (PLAIN, "function eval eval_ro"),
        (PLAIN, b" ".join(waits.NAMES).decode()),
        (LOGIN, "auth"),
        (SUBSCRIPTION, "subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe"),
        (MONITOR, "monitor"),
        (REPLY_MODE, "client|reply"),
        (NOTIFICATIONS, "client|maint_notifications"),
        (PROXY, "proxy"),
        (REFUSED, "receipts sync psync replconf"),
        (RESET, "reset"),
        (QUIT, "quit"),
        (HTTP, "post host:"),
    ]
)
_ONLY_SNAPSHOT: Final = b"replconf rdb-only 1"
# Of replication, only these requests and REPLCONF version pass: see snapshots.py.
_FOR_SNAPSHOTS: Final[dict[bytes, int]] = {
    _ONLY_SNAPSHOT: SETTING,
    b"replconf capa eof": SETTING,
    b"sync": SNAPSHOT,
    b"psync ? -1": SNAPSHOT,
}
_CONTAINERS: Final = frozenset([name.partition(b"|")[0] for name in _KINDS if b"|" in name])

# Without receipts, only these plain commands are repeated. A command that is not known here counts as a write.
READS: Final[frozenset[bytes]] = frozenset(
    _names("command echo info lastsave ping pubsub role time") + [name.encode() for name in command_facts.READS]
)
# The reads that may precede a client's session. Only for a session does a node replicate a script, or announce that the
# reply to a blocked request is late. PING is missing so that it shows whether the primary serves. INFO is included,
# so that a tool can ask a primary why it does not serve.
FIRST_READS: Final[frozenset[bytes]] = frozenset(
    [name.encode() for name in ("info", *command_facts.READS) if name not in ("eval_ro", "evalsha_ro", "xread")]
)
EVALS: Final = frozenset(_names("eval eval_ro"))


def fingerprint(length: i64, first: i64, last: i64) -> i64:
    """Return the index of a name in MAY_BE_SPECIAL, from its length and its first and last letter in either case."""
    return (length & 15) << 10 | (first & 31) << 5 | (last & 31)


def _fingerprints() -> bytes:
    table = bytearray(1 << 14)
    for name in _KINDS:
        if b"|" not in name:
            table[fingerprint(len(name), name[0], name[-1])] = 1
    return bytes(table)


# A name whose entry is 0 is PLAIN. So most requests need no object for their name.
MAY_BE_SPECIAL: Final = _fingerprints()


def is_special(name: bytes) -> bool:
    """Return whether kind_of() must look at a request with this name."""
    return name.lower() in _KINDS


def kind_of(arguments: list[bytes]) -> int:
    name = arguments[0].lower()
    kind = _KINDS.get(name, PLAIN)
    if name in _CONTAINERS and len(arguments) > 1:
        return _KINDS.get(name + b"|" + arguments[1].lower(), kind)
    if name == b"hello" and b"auth" in [word.lower() for word in arguments[2:]]:
        return LOGIN
    if kind == REFUSED:
        return _FOR_SNAPSHOTS.get(b" ".join(arguments).lower(), SETTING if _names_version(arguments) else REFUSED)
    return kind


def is_only_snapshot(arguments: list[bytes]) -> bool:
    """Return whether a request tells the primary to send no stream of writes after its snapshot."""
    return len(arguments) == 3 and [word.lower() for word in arguments] == _ONLY_SNAPSHOT.split()


def _names_version(arguments: list[bytes]) -> bool:
    return len(arguments) == 3 and arguments[0].lower() == b"replconf" and arguments[1].lower() == b"version"
