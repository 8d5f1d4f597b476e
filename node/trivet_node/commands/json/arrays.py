"""The commands that change and search the arrays of a document."""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, READONLY, WRITE, Command, CommandError
from trivet_node.commands.json.lookup import (
    NO_PATH,
    READS,
    UPDATES,
    allowance_of,
    begin_edit,
    finish_edit,
    no_path_or,
    optional_path,
    parse_index,
    parse_operand,
    parse_values,
    read_document,
    wrong_arity,
    wrong_value_type,
)
from trivet_node.commands.json.replies import (
    EXPAND,
    EXPAND1,
    NO_FORMAT_IN_RESP2,
    WRONG_REPLY_FORMAT,
    reply_counts,
    reply_formatted,
)
from trivet_node.server.state import Server
from trivet_node.values.allocation import REFERENCE_BYTES
from trivet_node.values.json.edits import (
    Edit,
    change_rank,
    greatest_depth,
    inner_first,
    require_depth,
    require_few_repeats,
)
from trivet_node.values.json.paths import locate, parse_path, select
from trivet_node.values.json.sizes import Allowance, tree_bytes
from trivet_node.values.json.steps import Place
from trivet_node.values.json.text import Layout, copy_tree, json_text
from trivet_node.values.json.trees import are_equal
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_node.values.strings import parse_integer
from trivet_wire.replies import RESP2

_STRINGS: Final = b"STRINGS"


@final
class _Target:
    """An array that a path has matched, with its number among all matches."""

    def __init__(self, number: int, place: Place, elements: list[object]) -> None:
        self.number: int = number
        self.place: Place = place
        self.elements: list[object] = elements


@final
class _Arrays:
    """The arrays that a command changes, in the order of their changes."""

    def __init__(self, client: Client, key: bytes, path_text: bytes, only_appends: bool = False) -> None:
        self._client: Client = client
        self._key: bytes = key
        self._only_appends: bool = only_appends
        self.edit: Edit = begin_edit(client, key)
        path = parse_path(path_text)
        places = locate(path, self.edit.root)
        self.is_legacy: bool = path.is_legacy
        self.match_count: int = len(places)
        self.targets: list[_Target] = []
        for number in range(len(places)) if only_appends else inner_first(places):
            PROGRESS.step()
            value = places[number].value
            if isinstance(value, list):
                self.targets.append(_Target(number, places[number], value))
        if self.is_legacy and not self.targets:
            raise no_path_or(b"not an array")
        self._lengths: list[int | None] = [None] * len(places)

    def last(self) -> _Target:
        """Return the array whose result is the reply to a legacy path: the one that RedisJSON changes last."""
        if self._only_appends or len(self.targets) == 1:
            return self.targets[-1]
        return max(reversed(self.targets), key=lambda target: change_rank(target.place))

    def require_fit(self, values: list[object], allowance: Allowance) -> None:
        """Raise an error unless each array can take `values`."""
        if self.targets:
            require_depth(values, greatest_depth([target.place for target in self.targets]), allowance)
            self.edit.require_room(len(self.targets) * int(tree_bytes(values)), allowance)

    def insert(self, target: _Target, index: int, values: list[object]) -> None:
        """Insert `values`, or a copy if a later array needs them, too."""
        is_last = target is self.targets[-1]
        self.splice(target, index, index, values if is_last else [copy_tree(value) for value in with_progress(values)])

    def splice(self, target: _Target, start: int, stop: int, values: list[object]) -> None:
        self.edit.splice(target.elements, start, stop, values)
        self._lengths[target.number] = len(target.elements)

    def finish(self, server: Server, event: bytes) -> None:
        finish_edit(server, self._client, self._key, self.edit, event)

    def finish_with_lengths(self, server: Server, event: bytes) -> None:
        """Store the changes, and reply with the new lengths."""
        if self.targets:
            self.finish(server, event)
        if self.is_legacy:
            self._client.reply.integer(len(self.last().elements))
        else:
            reply_counts(self._client.reply, self._lengths)


def json_arrappend(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.ARRAPPEND key path value [value ...]."""
    if len(arguments) < 4:
        raise wrong_arity(arguments)
    allowance = allowance_of(server, client)
    values = parse_values(arguments[3:], allowance)
    arrays = _Arrays(client, arguments[1], arguments[2], only_appends=True)
    arrays.require_fit(values, allowance)
    for target in arrays.targets:
        arrays.insert(target, len(target.elements), values)
    arrays.finish_with_lengths(server, b"json.arrappend")


def json_arrinsert(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.ARRINSERT key path index value [value ...]."""
    index = parse_index(arguments[3])
    allowance = allowance_of(server, client)
    values = parse_values(arguments[4:], allowance)
    arrays = _Arrays(client, arguments[1], arguments[2])
    if any(abs(index) > len(target.elements) for target in arrays.targets):
        raise CommandError(b"ERR index out of bounds")
    arrays.require_fit(values, allowance)
    require_few_repeats([target.place for target in arrays.targets], len(values) * REFERENCE_BYTES)
    for target in arrays.targets:
        arrays.insert(target, index if index >= 0 else len(target.elements) + index, values)
    arrays.finish_with_lengths(server, b"json.arrinsert")


def json_arrtrim(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.ARRTRIM key path start stop."""
    start, stop = parse_index(arguments[3]), parse_index(arguments[4])
    arrays = _Arrays(client, arguments[1], arguments[2])
    for target in arrays.targets:
        length = len(target.elements)
        first, end = _nearest(start, length), _nearest(stop, length) + 1
        if start >= length or first >= end or length == 0:
            first = end = 0
        arrays.splice(target, end, length, [])
        arrays.splice(target, 0, first, [])
    arrays.finish_with_lengths(server, b"json.arrtrim")


def _nearest(index: int, length: int) -> int:
    """Return the index of the nearest element; 0 if there is none. A negative index counts from the end."""
    return max(0, length + index if index < 0 else min(index, length - 1))


def json_arrpop(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.ARRPOP key [FORMAT STRINGS | EXPAND1 | EXPAND] [path [index]]."""
    has_format = len(arguments) > 3 and arguments[2].upper() == b"FORMAT"
    position = 4 if has_format else 2
    kind = _pop_format(client, arguments[3], optional_path(arguments, position)) if has_format else _STRINGS
    # As in RedisJSON, an index that is no integer means the last element.
    given = parse_integer(arguments[position + 1]) if len(arguments) > position + 1 else None
    arrays = _Arrays(client, arguments[1], optional_path(arguments, position))
    popped: dict[int, object] = {}
    for target in arrays.targets:
        if target.elements:
            index = _nearest(-1 if given is None else given, len(target.elements))
            popped[target.number] = target.elements[index]
            arrays.splice(target, index, index + 1, [])
    if popped or arrays.is_legacy:
        arrays.finish(server, b"json.arrpop")
    if not arrays.is_legacy:
        client.reply.array(arrays.match_count)
    for number in [arrays.last().number] if arrays.is_legacy else list(range(arrays.match_count)):
        PROGRESS.step()
        if number not in popped:
            client.reply.null()
        elif kind == _STRINGS:
            client.reply.bulk(json_text(popped[number]))
        else:
            reply_formatted(client.reply, popped[number], kind, Layout())


def _pop_format(client: Client, kind: bytes, path: bytes) -> bytes:
    if kind not in (_STRINGS, EXPAND, EXPAND1):
        raise CommandError(WRONG_REPLY_FORMAT)
    if client.reply.protocol == RESP2:
        raise CommandError(NO_FORMAT_IN_RESP2)
    if kind != _STRINGS and parse_path(path).is_legacy:
        raise CommandError(b"Legacy paths are supported only with FORMAT STRINGS")
    return kind


def json_arrindex(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.ARRINDEX key path value [start [stop]]. The element at `stop` is not searched; 0 means the end."""
    if len(arguments) > 6:
        raise wrong_arity(arguments)
    start = parse_index(arguments[4]) if len(arguments) > 4 else 0
    stop = parse_index(arguments[5]) if len(arguments) > 5 else 0
    wanted = parse_operand(arguments[3], allowance_of(server, client))
    document = read_document(client, arguments[1])
    if document is None:
        raise CommandError(NO_PATH)
    path = parse_path(arguments[2])
    values = select(path, document.root())
    if not path.is_legacy:
        # A path may match one array many times, which is searched only once.
        distinct = {id(value): value for value in with_progress(values)}
        indices = {identity: _index_in(value, wanted, start, stop) for identity, value in distinct.items()}
        reply_counts(client.reply, [indices[id(value)] for value in values])
        return
    if not values:
        raise CommandError(NO_PATH)
    index = _index_in(values[0], wanted, start, stop)
    if index is None:
        raise wrong_value_type(b"array")
    client.reply.integer(index)


def _index_in(elements: object, wanted: object, start: int, stop: int) -> int | None:
    """Return the first index of `wanted`, or -1; None if `elements` is no array. Here 1 does not equal 1.0."""
    if not isinstance(elements, list):
        return None
    length = len(elements)
    for index in range(_nearest(start, length), min(stop, length) if stop > 0 else length + stop):
        if are_equal(elements[index], wanted, False):
            return index
    return -1


COMMANDS: Final[list[Command]] = [
    Command("json.arrappend", -3, json_arrappend, WRITE | DENYOOM, "json", UPDATES),
    Command("json.arrinsert", -5, json_arrinsert, WRITE | DENYOOM, "json", UPDATES),
    Command("json.arrtrim", 5, json_arrtrim, WRITE, "json", UPDATES),
    Command("json.arrpop", -2, json_arrpop, WRITE, "json", UPDATES),
    Command("json.arrindex", -4, json_arrindex, READONLY, "json", READS),
]
