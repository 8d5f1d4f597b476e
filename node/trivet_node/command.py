"""The row of a command: name, arity, handler, flags, ACL categories and the positions of its keys.

Each file of commands/ defines short handlers, and then the rows that use them. Descriptions for people are in
commands/*/docs.json. (Redis: COMMAND INFO, "Command key specifications".)
"""

import re
from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, Final, final

from mypy_extensions import i64

from trivet_node.metrics.histogram import Histogram
from trivet_wire.acl.categories import all_categories
from trivet_wire.errors import CommandError as CommandError  # noqa: PLC0414 (handlers import it with their rows)
from trivet_wire.errors import c_string
from trivet_wire.option_keys import KEY_FINDERS, KeyFinder

if TYPE_CHECKING:
    # Both import this module.
    from trivet_node.clients.client import Client
    from trivet_node.server.state import Server

# The flags of COMMAND INFO.
WRITE: Final = 1 << 0
READONLY: Final = 1 << 1
DENYOOM: Final = 1 << 2
ADMIN: Final = 1 << 3
PUBSUB: Final = 1 << 4
NOSCRIPT: Final = 1 << 5
BLOCKING: Final = 1 << 6
LOADING: Final = 1 << 7
STALE: Final = 1 << 8
SKIP_MONITOR: Final = 1 << 9
SKIP_SLOWLOG: Final = 1 << 10
ASKING: Final = 1 << 11
FAST: Final = 1 << 12
NO_AUTH: Final = 1 << 13
MAY_REPLICATE: Final = 1 << 14
NO_ASYNC_LOADING: Final = 1 << 15
NO_MULTI: Final = 1 << 16
ALLOW_BUSY: Final = 1 << 17
MOVABLE_KEYS: Final = 1 << 18
NO_MANDATORY_KEYS: Final = 1 << 19
# Trivet's own flags, which COMMAND INFO does not show.
# The command can read keys that its arguments do not name.
FINDS_KEYS: Final = 1 << 20
# In a cluster, the node has the primaries of all shards do the write. So a replica accepts the command, too.
WRITES_ON_PRIMARIES: Final = 1 << 21

# In the order in which COMMAND INFO lists them.
FLAG_NAMES: Final[list[tuple[int, str]]] = [
    (WRITE, "write"),
    (READONLY, "readonly"),
    (DENYOOM, "denyoom"),
    (ADMIN, "admin"),
    (PUBSUB, "pubsub"),
    (NOSCRIPT, "noscript"),
    (BLOCKING, "blocking"),
    (LOADING, "loading"),
    (STALE, "stale"),
    (SKIP_MONITOR, "skip_monitor"),
    (SKIP_SLOWLOG, "skip_slowlog"),
    (ASKING, "asking"),
    (FAST, "fast"),
    (NO_AUTH, "no_auth"),
    (NO_MANDATORY_KEYS, "no_mandatory_keys"),
    (NO_ASYNC_LOADING, "no_async_loading"),
    (NO_MULTI, "no_multi"),
    (ALLOW_BUSY, "allow_busy"),
    (MOVABLE_KEYS, "movablekeys"),
]

_QUICK_ARGUMENTS_MAX: Final = 1000

# The replies of these commands depend on data or confirm a write, although their flags do not say so.
_SHOWING_DATA: Final = frozenset(
    [
        "exec",
        "wait",
        "waitaof",
        "receipts|since",
        "function|list",
        "function|dump",
        "cluster|countkeysinslot",
        "cluster|getkeysinslot",
        "cluster|setslot",
    ]
)
# The options of SET and DELEX that compare the present value.
VALUE_CONDITIONS: Final = frozenset([b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE"])
# The number of arguments after the reading operations of BITFIELD.
_READING: Final = {b"GET": 2, b"OVERFLOW": 1}
# A number of keys, as C's atoi reads it.
_NUMBER: Final = re.compile(rb"\s*\+?[0-9]{1,18}(?![0-9])")

# handler(server, client, arguments)
Handler = Callable[["Server", "Client", list[bytes]], None]


@final
class KeySpec:
    """The positions of keys among the arguments, as COMMAND INFO describes them.

    The beginning is the index `begin`. With `keyword`, it is the argument after that word. The search for the word
    starts at `begin`, and goes backwards if `begin` is negative.

    A range of keys ends `last` arguments after the beginning. A negative `last` counts from the end of the request.
    With a `limit` of 2, 3, ... only the first half, third, ... of these arguments are keys.

    With a `keynum` of 0 or more, the request contains the number of keys, `keynum` arguments after the beginning. The
    first key is `first` arguments after the beginning.

    Every `step`th argument is a key. `is_unknown`: no such rule describes the keys.

    `keyword`, `limit` and `is_unknown` only inform clients. Such a command needs a finder in option_keys.py.

    `flags` are those of Redis, such as `RW access update`.
    (Redis: "Command key specifications", db.c getKeysUsingKeySpecs.)
    """

    def __init__(
        self,
        flags: str,
        *,
        begin: int = 1,
        last: int = 0,
        step: int = 1,
        limit: int = 0,
        keyword: str = "",
        keynum: int = -1,
        first: int = 1,
        is_unknown: bool = False,
    ) -> None:
        self.flags: str = flags
        self.begin: int = begin
        self.last: int = last
        self.step: int = step
        self.limit: int = limit
        self.keyword: str = keyword
        self.keynum: int = keynum
        self.first: int = first
        self.is_unknown: bool = is_unknown

    def is_range(self) -> bool:
        """Return whether fixed positions limit the keys: no keyword, no number of keys."""
        return not self.keyword and self.keynum < 0 and not self.is_unknown

    def positions(self, arguments: list[bytes]) -> range:
        """Return the indices of the keys, none if the arguments are malformed."""
        begin = self.begin
        if begin >= len(arguments):
            return range(0)
        if self.keynum >= 0:
            return self._counted_positions(arguments, begin)
        last = begin + self.last if self.last >= 0 else len(arguments) + self.last
        return range(begin, last + 1, self.step) if last < len(arguments) else range(0)

    def add_keys(self, arguments: list[bytes], keys: list[bytes]) -> None:
        """Append the arguments at positions() to `keys`."""
        if self.keynum >= 0:
            keys.extend([arguments[position] for position in self.positions(arguments)])
            return
        # A cluster node needs the keys of each request, and a `range` object costs more than this loop.
        count: i64 = len(arguments)
        index: i64 = self.begin
        last: i64 = self.last
        last += index if last >= 0 else count
        while index <= last < count:
            keys.append(arguments[index])
            index += self.step

    def _counted_positions(self, arguments: list[bytes], begin: int) -> range:
        position = begin + self.keynum
        number = _leading_number(arguments[position]) if position < len(arguments) else 0
        first = begin + self.first
        if number < 1 or first + (number - 1) * self.step >= len(arguments):
            return range(0)
        return range(first, first + number * self.step, self.step)


@cache
def _categories_of(flags: int, given: str) -> list[str]:
    """Return a list that many rows share."""
    return all_categories([word for flag, word in FLAG_NAMES if flags & flag], given.split())


@final
class Command:
    """One command or subcommand, with its statistics.

    `name` is in lower case; that of a subcommand is `container|name`. `arity` counts the name, too; a negative one is a
    minimum. `categories` are the ACL categories that `flags` do not imply. `last_option` is a word, in upper case,
    that may follow a fixed number of arguments. Any other word there is an error of arity, which aborts a transaction.
    `like` is for copy(): the row from which the new one takes all that is slow to derive.
    """

    def __init__(
        self,
        name: str,
        arity: int,
        handler: Handler,
        flags: int,
        categories: str = "",
        *keys: KeySpec,
        subcommands: "tuple[Command, ...]" = (),
        last_option: bytes = b"",
        like: "Command | None" = None,
    ) -> None:
        self.name: str = name
        self.arity: i64 = arity
        self.handler: Handler = handler
        self.flags: i64 = flags
        self.key_specs: tuple[KeySpec, ...] = keys
        self.find_keys: KeyFinder | None = KEY_FINDERS.get(name.encode())
        assert like or self.find_keys is not None or not any(spec.keyword or spec.is_unknown for spec in keys), name
        self.last_option: bytes = last_option
        self.subcommands: dict[bytes, Command] = {}
        for command in subcommands:
            self.subcommands[command.name.partition("|")[2].encode()] = command
        self.categories: list[str] = like.categories if like else _categories_of(flags, categories)
        # It runs or manages scripts.
        self.is_scripting: bool = "scripting" in self.categories
        # Its time belongs to the commands that it runs. Those that only manage scripts are left out with them.
        self.runs_others: bool = self.is_scripting or name == "exec"
        # The first argument is the only key. The slot check of cluster mode has a fast path for these commands.
        self.has_single_key: bool = like.has_single_key if like else len(keys) == 1 and self.key_range() == (1, 1, 1)
        self.is_keyless: bool = not keys
        # Its reply shows no data, and so does not wait for the members of synchronous replication.
        self.is_dataless: bool = (
            self.is_keyless and flags & (WRITE | READONLY | MAY_REPLICATE) == 0 and name not in _SHOWING_DATA
        )
        # Its reply shows only the keys that it names.
        self.reads_named_keys: bool = len(keys) > 0 and flags & (READONLY | FINDS_KEYS) == READONLY
        # The slot depends on the names of shard channels, not on keys.
        self.uses_shard_channels: bool = (
            like.uses_shard_channels if like else len(keys) > 0 and all("not_key" in spec.flags for spec in keys)
        )
        if keys and not like and self._has_movable_keys():
            self.flags |= MOVABLE_KEYS
        # Statistics, reset by CONFIG RESETSTAT.
        self.calls: i64 = 0
        self.rejected_calls: i64 = 0
        self.failed_calls: i64 = 0
        self.microseconds: i64 = 0
        self.durations: Histogram = Histogram()

    def copy(self) -> "Command":
        """Return the same row without statistics. Each node of a process counts its own calls."""
        return Command(
            self.name,
            int(self.arity),
            self.handler,
            int(self.flags),
            "",
            *self.key_specs,
            subcommands=tuple(map(Command.copy, self.subcommands.values())) if self.subcommands else (),
            last_option=self.last_option,
            like=self,
        )

    def with_subcommands(self) -> "list[Command]":
        return [self, *self.subcommands.values()]

    def reset_statistics(self) -> None:
        self.calls = 0
        self.rejected_calls = 0
        self.failed_calls = 0
        self.microseconds = 0
        self.durations.clear()

    def accepts(self, arguments: list[bytes]) -> bool:
        """Return whether a request has the right arity."""
        count: i64 = len(arguments)
        if self.arity < 0:
            return count >= -self.arity
        return count == self.arity or (count == self.arity + 1 and self._is_last_option(arguments[-1]))

    def _is_last_option(self, word: bytes) -> bool:
        return self.last_option != b"" and c_string(word).upper() == self.last_option

    def keys(self, arguments: list[bytes]) -> list[bytes]:
        """Return the keys or shard channels that decide the slot. The arity of `arguments` must be right.

        If keys and values do not pair, return none: the command itself then replies with the error.
        """
        if self.find_keys is not None:
            positions = self.find_keys(arguments)
            limit = self.key_specs[0].limit
            if limit > 1 and positions and (len(arguments) - positions[0]) % limit != 0:
                return []
            return [arguments[position] for position in positions]
        keys: list[bytes] = []
        for spec in self.key_specs:
            spec.add_keys(arguments, keys)
        return keys

    def quick_keys(self, arguments: list[bytes]) -> list[bytes] | None:
        """Return keys(), or None if there are none, or if it would take long to look at them."""
        if self.has_single_key:
            return [arguments[1]]
        keys = self.keys(arguments) if len(arguments) <= _QUICK_ARGUMENTS_MAX else []
        return keys if keys else None

    def has_keys(self) -> bool:
        """Return whether the command can have keys."""
        return bool(self.key_specs) and not self.uses_shard_channels

    def key_range(self) -> tuple[int, int, int]:
        """Return the first key, last key and step of COMMAND INFO, zeros if no range describes the keys.

        Adjacent ranges count as one. (Redis: populateCommandLegacyRangeSpec.)
        """
        first = last = step = 0
        for spec in self.key_specs:
            if not spec.is_range() or (first and (spec.step != 1 or spec.begin != last + 1)):
                continue
            first = first or spec.begin
            last = spec.begin + spec.last if spec.last >= 0 else spec.last
            step = step or spec.step
        return first, last, step

    def _has_movable_keys(self) -> bool:
        """Return whether key_range() misses some keys."""
        return any(not spec.is_range() or "incomplete" in spec.flags for spec in self.key_specs)


def _leading_number(text: bytes) -> int:
    """Return the integer at the beginning of `text`, 0 if there is none or it is too large.

    Redis is less strict here than in the command itself. (Redis: genericGetKeys, atoi.)
    """
    match = _NUMBER.match(text)
    return int(match[0]) if match is not None else 0


def look_up(table: dict[bytes, Command], arguments: list[bytes]) -> Command | None:
    """Return the command or subcommand of a request, in any case, or None if `table` has none."""
    command = table.get(arguments[0].lower())
    if command is None or not command.subcommands or len(arguments) < 2:
        return command
    return command.subcommands.get(arguments[1].lower())


def add_to_table(table: dict[bytes, Command], name: bytes, command: Command) -> None:
    """Add a command under the spellings that clients use most. look_up() finds all others, too."""
    table[name.lower()] = command
    table[name.upper()] = command


def container(name: str, *subcommands: Command) -> Command:
    """Return the row of a command that only has subcommands."""
    return Command(name, -2, _run_container, 0, subcommands=subcommands)


def _run_container(server: object, client: object, arguments: list[bytes]) -> None:
    """Never run: look_up() returns a subcommand or None."""
    raise AssertionError(arguments)


def keys_with_flags(command: Command, request: list[bytes]) -> list[tuple[bytes, str]]:
    """Return the keys of a request, each with the flags of its key specification. The arity must be right."""
    if command.find_keys is not None:
        return _add_flags(command, [request[position] for position in command.find_keys(request)])
    found: list[tuple[bytes, str]] = []
    for spec in command.key_specs:
        positions = spec.positions(request)
        if spec.keynum >= 0 and len(positions) == 0:
            # The number of keys is wrong. Then the target of ZUNIONSTORE is no key either.
            return []
        found += [(request[index], _flags_of_request(command, spec.flags, request)) for index in positions]
    return found


def _add_flags(command: Command, keys: list[bytes]) -> list[tuple[bytes, str]]:
    """Return the keys that a KeyFinder found, with flags. The first key has those of the first specification."""
    first = command.key_specs[0].flags
    rest = command.key_specs[-1].flags.removesuffix(" incomplete")
    return [(key, rest if index else first) for index, key in enumerate(keys)]


def _flags_of_request(command: Command, flags: str, request: list[bytes]) -> str:
    """Return the flags of a key in this request. Those of SET, DELEX and BITFIELD depend on the options."""
    if command.name == "set":
        # An option ends at a NUL, also for the handler.
        words = [argument.partition(b"\0")[0].upper() for argument in request[3:]]
        if b"GET" in words:
            return "RW access update"
        return "OW update" if VALUE_CONDITIONS.isdisjoint(words) else "RW update"
    if command.name == "delex":
        return "RW delete" if any(word.upper() in VALUE_CONDITIONS for word in request[2:]) else "RM delete"
    if command.name == "bitfield":
        return "RO access" if _only_reads(request) else "RW access update"
    return flags


def _only_reads(request: list[bytes]) -> bool:
    """Return whether a valid BITFIELD has no writing operation. (Redis: bitfieldGetKeys.)"""
    position = 2
    while position < len(request):
        following = _READING.get(request[position].upper(), len(request))
        if following > len(request) - position - 1:
            return False
        position += 1 + following
    return True
