"""The commands that change numbers, booleans and strings.

Each computes all results before it stores any. A path may match a value twice, which then changes twice.
"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.command import DENYOOM, WRITE, Command, CommandError
from trivet_node.commands.json.lookup import (
    UPDATES,
    allowance_of,
    begin_edit,
    finish_edit,
    no_path_or,
    parse_operand,
    wrong_value_type,
)
from trivet_node.commands.json.replies import reply_counts, reply_scalar
from trivet_node.server.state import Server
from trivet_node.values.json.edits import Edit, require_few_repeats
from trivet_node.values.json.numbers import ADD, MULTIPLY, POWER, calculate
from trivet_node.values.json.paths import locate, parse_path
from trivet_node.values.json.sizes import Allowance, tree_bytes
from trivet_node.values.json.steps import Place
from trivet_node.values.json.text import json_text, utf8_length
from trivet_node.values.json.trees import is_number
from trivet_node.values.progress import PROGRESS, with_progress
from trivet_wire.replies import RESP2


@final
class _Changes:
    """The matches of a path, and the values that they are going to have."""

    def __init__(self, client: Client, key: bytes, path_text: bytes) -> None:
        self._client: Client = client
        self._key: bytes = key
        self.edit: Edit = begin_edit(client, key)
        path = parse_path(path_text)
        self.is_legacy: bool = path.is_legacy
        self.places: list[Place] = locate(path, self.edit.root)
        self._planned: dict[tuple[int, object], Place] = {}

    def value_at(self, place: Place) -> object:
        """Return the value that a place has after the changes that are planned so far."""
        PROGRESS.step()
        return self._planned.get(place.identity(), place).value if self._planned else place.value

    def plan(self, place: Place, value: object) -> None:
        self._planned[place.identity()] = Place(place.parent, place.key, value)

    def store(self, server: Server, event: bytes) -> None:
        for place in self._planned.values():
            self.edit.replace(place, place.value)
        if self._planned:
            finish_edit(server, self._client, self._key, self.edit, event)


def _last(results: list[object], missing: bytes) -> object:
    """Return the result for a legacy path. `missing` says in the error which type no match has."""
    for result in reversed(results):
        if result is not None:
            return result
    raise no_path_or(missing)


def json_numincrby(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.NUMINCRBY key path number."""
    _calculate(server, client, arguments, ADD, b"json.numincrby")


def json_nummultby(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.NUMMULTBY key path number."""
    _calculate(server, client, arguments, MULTIPLY, b"json.nummultby")


def json_numpowby(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.NUMPOWBY key path number."""
    _calculate(server, client, arguments, POWER, b"json.numpowby")


def _calculate(server: Server, client: Client, arguments: list[bytes], operation: int, event: bytes) -> None:
    changes = _Changes(client, arguments[1], arguments[2])
    operand: object = None
    results: list[object] = []
    for place in changes.places:
        value = changes.value_at(place)
        result: object = None
        if is_number(value):
            operand = _parse_number(arguments[3], allowance_of(server, client)) if operand is None else operand
            result = calculate(operation, value, operand, isinstance(place.key, int))
            changes.plan(place, result)
        results.append(result)
    changes.store(server, event)
    if operation == POWER and server.propagation.enabled and any(isinstance(each, float) for each in results):
        # Unlike that of a sum or a product, the last bit of a power depends on the processor and the C library.
        path, tree = (arguments[2], results[0]) if len(results) == 1 else (b"$", changes.edit.root)
        server.propagation.rewrite_as([[b"JSON.SET", arguments[1], path, json_text(tree)]])
    if client.reply.protocol == RESP2:
        client.reply.bulk(json_text(_last(results, b"does not contains a number") if changes.is_legacy else results))
        return
    client.reply.array(len(results))
    for number in with_progress(results):
        reply_scalar(client.reply, number)


def _parse_number(text: bytes, allowance: Allowance) -> object:
    number = parse_operand(text, allowance)
    if not is_number(number):
        raise CommandError(b"bad input number")
    return number


def json_toggle(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.TOGGLE key path."""
    changes = _Changes(client, arguments[1], arguments[2])
    results: list[int | None] = []
    for place in changes.places:
        value = changes.value_at(place)
        if isinstance(value, bool):
            changes.plan(place, not value)
        results.append(None if not isinstance(value, bool) else 0 if value else 1)
    changes.store(server, b"json.toggle")
    if changes.is_legacy:
        client.reply.bulk(b"true" if _last(list(results), b"not a bool") else b"false")
    else:
        reply_counts(client.reply, results)


def json_strappend(server: Server, client: Client, arguments: list[bytes]) -> None:
    """JSON.STRAPPEND key [path] string."""
    has_path = len(arguments) > 3
    changes = _Changes(client, arguments[1], arguments[2] if has_path else b".")
    strings = [place for place in changes.places if isinstance(place.value, str)]
    allowance = allowance_of(server, client)
    suffix = parse_operand(arguments[3 if has_path else 2], allowance) if strings else ""
    if not isinstance(suffix, str):
        raise wrong_value_type(b"string")
    changes.edit.require_room(len(strings) * int(tree_bytes(suffix)), allowance)
    require_few_repeats(strings, utf8_length(suffix))
    lengths: list[int | None] = []
    for place in changes.places:
        value = changes.value_at(place)
        if isinstance(value, str):
            longer = value + suffix
            PROGRESS.step_bytes(len(longer))
            changes.plan(place, longer)
            lengths.append(utf8_length(longer))
        else:
            lengths.append(None)
    changes.store(server, b"json.strappend")
    if changes.is_legacy:
        reply_scalar(client.reply, _last(list(lengths), b"not a string"))
    else:
        reply_counts(client.reply, lengths)


COMMANDS: Final[list[Command]] = [
    Command("json.numincrby", 4, json_numincrby, WRITE, "json", UPDATES),
    Command("json.nummultby", 4, json_nummultby, WRITE, "json", UPDATES),
    Command("json.numpowby", 4, json_numpowby, WRITE, "json", UPDATES),
    Command("json.toggle", 3, json_toggle, WRITE, "json", UPDATES),
    Command("json.strappend", -3, json_strappend, WRITE | DENYOOM, "json", UPDATES),
]
