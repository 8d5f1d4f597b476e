"""SORT and SORT_RO. (Redis: sort.c.)

Elements, or the values that BY finds for them, are compared as numbers. With ALPHA they are compared as text up to the
first NUL, or as whole values if the result is stored. Elements with equal numbers are ordered by their bytes. Elements
with equal texts keep their order, except with BY and LIMIT. A BY pattern without `*` means no sorting.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, FINDS_KEYS, READONLY, WRITE, Command, CommandError, KeySpec
from trivet_node.commands.arguments import integer, option
from trivet_node.commands.key_changes import store_result
from trivet_node.commands.keys.sort_patterns import Pattern
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.acl import may_read_any_key
from trivet_node.server.connections.notifications import LIST
from trivet_node.server.state import Server
from trivet_node.values.doubles import parse_double
from trivet_node.values.lists import List, from_values
from trivet_node.values.partial_sort import PartialSort
from trivet_node.values.progress import PROGRESS, release, sort_in_runs, with_progress
from trivet_node.values.sets import Set
from trivet_node.values.zsets import SortedSet
from trivet_wire import errors

_NOT_A_NUMBER: Final = b"ERR One or more scores can't be converted into double"
_SPACES: Final = b" \t\n\v\f\r"
_SMALLEST_NORMAL: Final = 2.0**-1022


@final
class SortOptions:
    """The arguments after the key."""

    def __init__(self, server: Server, arguments: list[bytes], may_store: bool) -> None:
        self.descending: bool = False
        self.alpha: bool = False
        self.start: int = 0
        self.count: int = -1
        # Any BY pattern had no `*`.
        self.keeps_order: bool = False
        self.by: Pattern | None = None
        self.gets: list[Pattern] = []
        self.target: bytes | None = None
        self.is_in_script: bool = server.scripts.is_running()
        position = 2
        while position < len(arguments):
            position += 1 + self._parse_option(server, arguments, position, may_store)

    def _parse_option(self, server: Server, arguments: list[bytes], position: int, may_store: bool) -> int:
        """Parse the option at `position`. Return the number of arguments after its word."""
        word = option(arguments[position])
        left = len(arguments) - position - 1
        if word in (b"ASC", b"DESC"):
            self.descending = word == b"DESC"
            return 0
        if word == b"ALPHA":
            self.alpha = True
            return 0
        if word == b"LIMIT" and left >= 2:
            self.start = integer(arguments[position + 1])
            self.count = integer(arguments[position + 2])
            return 2
        if left == 0:
            raise CommandError(errors.SYNTAX)
        if word == b"STORE" and may_store:
            self.target = arguments[position + 1]
        elif word == b"BY":
            self._parse_by(server, arguments[1], arguments[position + 1])
        elif word == b"GET":
            pattern = Pattern(arguments[position + 1])
            if server.config.cluster_enabled and not pattern.stays_in_slot_of(arguments[1]):
                raise CommandError(b"ERR GET option of SORT denied in Cluster mode.")
            self.gets.append(pattern)
        else:
            raise CommandError(errors.SYNTAX)
        return 1

    def _parse_by(self, server: Server, key: bytes, text: bytes) -> None:
        self.by = Pattern(text)
        if not self.by.names_keys:
            self.keeps_order = True
        elif server.config.cluster_enabled and not self.by.stays_in_slot_of(key):
            raise CommandError(b"ERR BY option of SORT denied in Cluster mode.")

    def range(self, length: int) -> tuple[int, int]:
        """Return the part of `length` elements that LIMIT selects: the first index and the one after the last."""
        start = min(max(self.start, 0), length)
        return start, length if self.count < 0 else min(start + self.count, length)


def _check_permission(client: Client, options: SortOptions, arguments: list[bytes]) -> None:
    """Refuse patterns of keys if the user may not read every key."""
    reads_others = options.by is not None and options.by.names_keys
    if not (reads_others or options.gets) or client.last_command is None:
        return
    if not may_read_any_key(client, client.last_command, arguments):
        option = b"BY" if reads_others else b"GET"
        raise CommandError(b"ERR %s option of SORT denied due to insufficient ACL permissions." % option)


def sort(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE destination]."""
    options = SortOptions(server, arguments, True)
    _check_permission(client, options, arguments)
    elements = _sort_elements(client.database, arguments[1], options)
    if options.target is None:
        _reply(client, elements, options)
    else:
        _store(server, client, elements, options, options.target)
    release(elements)


def sort_ro(server: Server, client: Client, arguments: list[bytes]) -> None:
    """SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA]."""
    options = SortOptions(server, arguments, False)
    _check_permission(client, options, arguments)
    elements = _sort_elements(client.database, arguments[1], options)
    _reply(client, elements, options)
    release(elements)


def _reply(client: Client, elements: list[bytes], options: SortOptions) -> None:
    reply = client.reply
    if not options.gets:
        reply.bulk_array(elements)
        return
    reply.array(len(elements) * len(options.gets))
    for element in elements:
        PROGRESS.step()
        for pattern in options.gets:
            found = pattern.look_up(client.database, element)
            if found is None:
                reply.null()
            else:
                reply.bulk(found)


def _store(server: Server, client: Client, elements: list[bytes], options: SortOptions, target: bytes) -> None:
    database = client.database
    if options.gets:
        elements = [
            pattern.look_up(database, element) or b"" for element in with_progress(elements) for pattern in options.gets
        ]
    result = from_values(elements, server.encoding_limits.list_max_listpack_size) if elements else None
    replaces_list = isinstance(database.find_raw(target), List)
    store_result(server, database, target, result, event_class=LIST, event=b"sortstore")
    if replaces_list:
        # A replaced value serves no blocked client, but BLMOVEM with EXACTLY may wait for this list to grow.
        database.mark_ready(target)
    # Each element counts as a change. put() counted one.
    server.keyspace.dirty += max(len(elements) - 1, 0)
    client.reply.integer(len(elements))


def _sort_elements(database: Database, key: bytes, options: SortOptions) -> list[bytes]:
    """Return the sorted elements that LIMIT selects."""
    value = database.read(key)
    if value is None:
        return []
    if isinstance(value, SortedSet):
        # As in Redis, sorting changes the encoding of the sorted set. OBJECT ENCODING shows it.
        value = database.unpack(key)
        assert isinstance(value, SortedSet)
        value.unpack()
        database.count_changes(key, 0)
    length = _length(value)
    start, stop = options.range(length)
    by = options.by
    alpha = options.alpha
    if options.keeps_order:
        if not isinstance(value, Set) or (options.target is None and not options.is_in_script):
            return _in_order(value, start, stop, options.descending)
        # A set has no order. A stored result must be the same on every replica, that of a script on every run.
        by = None
        alpha = True
    elements = _in_order(value, 0, length, False)
    if alpha and by is None and (options.target is not None or not _has_nul(elements)):
        return sort_in_runs(elements, reverse=options.descending)[start:stop]
    if not alpha:
        return _sort_by_numbers(elements, _numeric_weights(database, elements, by), options.descending, start, stop)
    weights = _text_weights(database, elements, by, options.target is None)
    if by is not None and stop - start != length:
        found = [elements[index] for index in with_progress(_partial_order(weights, options.descending, start, stop))]
    else:
        order = sort_in_runs(list(range(length)), key=weights.__getitem__, reverse=options.descending)
        found = [elements[order[index]] for index in with_progress(range(start, stop))]
        release(order)
    release(weights)
    return found


def _sort_by_numbers(
    elements: list[bytes], weights: list[float], descending: bool, start: i64, stop: i64
) -> list[bytes]:
    """Return the elements from rank `start` to before `stop`.

    Python compares floats several times faster than pairs of a float and bytes. So the elements of each weight are
    sorted afterwards.
    """
    order = sort_in_runs(list(range(len(weights))), key=weights.__getitem__, reverse=descending)
    found: list[bytes] = []
    end: i64 = 0
    while end < stop:
        first = end
        weight = weights[order[first]]
        while end < len(order) and weights[order[end]] == weight:
            PROGRESS.step()
            found.append(elements[order[end]])
            end += 1
        if end - first > 1 and end > start:
            found[first:] = sort_in_runs(found[first:], reverse=descending)
    release(order)
    release(weights)
    return found[start:stop]


def _has_nul(elements: list[bytes]) -> bool:
    for element in elements:
        PROGRESS.step()
        if 0 in element:
            return True
    return False


def _partial_order(weights: list[bytes], descending: bool, start: int, stop: int) -> list[int]:
    """Return the indices of the weights from rank `start` to before `stop`.

    With BY and LIMIT, Redis only sorts this part. Its algorithm is not stable, and the order of equal weights must
    agree.
    """
    sign = -1.0 if descending else 1.0
    order = sort_in_runs(list(range(len(weights))), key=weights.__getitem__)
    ranks = [0.0] * len(weights)
    for position in with_progress(range(1, len(order))):
        index, previous = order[position], order[position - 1]
        ranks[index] = ranks[previous] if weights[index] == weights[previous] else sign * position
    release(order)
    sorting = PartialSort(ranks, start, stop)
    sorting.sort(0, len(weights))
    return sorting.positions[start:stop]


def _length(value: object) -> int:
    if isinstance(value, List):
        return value.length()
    if isinstance(value, (Set, SortedSet)):
        return len(value)
    raise CommandError(errors.WRONG_TYPE)


def _in_order(value: object, start: i64, stop: i64, from_end: bool) -> list[bytes]:
    """Return a range of the elements in the order of the value. `from_end` counts from the end, except in sets."""
    if isinstance(value, Set):
        return value.members()[start:stop]
    if from_end:
        length: i64 = _length(value)
        found = _in_order(value, length - stop, length - start, False)
        found.reverse()
        return found
    if isinstance(value, List):
        return value.values(start, stop)
    members: list[bytes] = []
    if isinstance(value, SortedSet):
        value.collect(start, stop, members, [])
    return members


def _numeric_weights(database: Database, elements: list[bytes], by: Pattern | None) -> list[float]:
    """Return the weights for numeric sorting. A missing key has the weight 0."""
    weights: list[float] = []
    failed = False
    for element in elements:
        PROGRESS.step()
        text = element if by is None else by.look_up(database, element)
        number = 0.0 if text is None else _parse_number(text)
        # All keys are looked up before the error is raised, for the same hits and misses as in Redis.
        failed = failed or number is None
        weights.append(number or 0.0)
    if failed:
        raise CommandError(_NOT_A_NUMBER)
    return weights


def _parse_number(text: bytes) -> float | None:
    """Return `text` as a number, or None if it is none. As in Redis, an empty text is 0."""
    number = parse_double(text)
    if number is None:
        text = errors.c_string(text)
        number = parse_double(text.lstrip(_SPACES)) if text else 0.0
    return None if number is None or 0.0 < abs(number) < _SMALLEST_NORMAL else number


def _text_weights(database: Database, elements: list[bytes], by: Pattern | None, as_text: bool) -> list[bytes]:
    """Return the weights for ALPHA. `as_text` cuts the texts at the first NUL."""
    weights: list[bytes] = []
    for element in elements:
        PROGRESS.step()
        word = element if by is None else by.look_up(database, element)
        # A missing key comes before an empty text.
        weights.append(b"" if word is None else b"+" + (errors.c_string(word) if as_text else word))
    return weights


COMMANDS: Final[tuple[Command, ...]] = (
    Command(
        "sort",
        -2,
        sort,
        WRITE | DENYOOM | FINDS_KEYS,
        "set sortedset list dangerous",
        KeySpec("RO access"),
        KeySpec("RO access", is_unknown=True),
        KeySpec("OW update", is_unknown=True),
    ),
    Command(
        "sort_ro",
        -2,
        sort_ro,
        READONLY | FINDS_KEYS,
        "set sortedset list dangerous",
        KeySpec("RO access"),
        KeySpec("RO access", is_unknown=True),
    ),
)
