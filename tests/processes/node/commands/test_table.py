"""The row and the documentation of every command, compared with COMMAND INFO and COMMAND DOCS of redis-server."""

import re
import socket
from collections.abc import Iterator
from typing import Any, TypeVar

import pytest

from tests.support.documented_arguments import (
    CHANGED_SINCE_7_0,
    IN_SCRIPTS,
    ONLY_OURS,
    OWN_ARGUMENTS,
    arguments_of_7_0,
    is_in_redis_7_0,
)
from tests.support.processes import ServerProcess, read_reply
from trivet_node.command import FLAG_NAMES, Command, KeySpec
from trivet_node.commands.documentation import load
from trivet_node.commands.table import COMMANDS
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

T = TypeVar("T")

# Trivet has all commands of these groups.
COMPLETE_GROUPS = frozenset(
    [b"string", b"bitmap", b"list", b"set", b"sorted-set", b"hash", b"stream", b"geo", b"hyperloglog", b"generic"]
)


def all_rows() -> Iterator[Command]:
    for command in COMMANDS:
        yield command
        yield from command.subcommands.values()


ROWS = [command for command in all_rows() if is_in_redis_7_0(command.name)]


class RedisCommands:
    """COMMAND INFO and COMMAND DOCS of redis-server, by the full name of the command or subcommand."""

    def __init__(self, server: ServerProcess) -> None:
        with socket.create_connection(server.address, 10) as connection:
            self.info = _by_name(_ask(connection, b"COMMAND", b"INFO"))
            self.docs: dict[str, dict[bytes, Any]] = {}
            self._add_docs(_pairs(_ask(connection, b"COMMAND", b"DOCS")))

    def _add_docs(self, docs: dict[bytes, Any]) -> None:
        for name, fields in docs.items():
            entry = _pairs(fields)
            self.docs[name.decode()] = entry
            self._add_docs(_pairs(entry.get(b"subcommands", [])))


def _ask(connection: socket.socket, *arguments: bytes) -> Any:
    connection.sendall(encode_request(arguments))
    return read_reply(connection)


def _by_name(replies: list[Any]) -> dict[str, list[Any]]:
    found: dict[str, list[Any]] = {}
    for reply in replies:
        found[reply[0].decode()] = reply
        found |= _by_name(reply[9])
    return found


def _pairs(flat: list[Any]) -> dict[bytes, Any]:
    return dict(zip(flat[::2], flat[1::2], strict=True))


@pytest.fixture(scope="module")
def real(redis_server: ServerProcess) -> RedisCommands:
    return RedisCommands(redis_server)


def found(replies: dict[str, T], row: Command) -> T:
    """Return what redis-server replied about a command."""
    assert row.name in replies, (
        f'Redis 7.0 has no {row.name}: let its "difference" in docs.json begin with "{ONLY_OURS}"'
    )
    return replies[row.name]


def words(names: list[Any]) -> set[str]:
    """Return words that may be bytes or status replies, without the @ of categories."""
    return {(name if isinstance(name, str) else name.decode()).removeprefix("@") for name in names}


@pytest.mark.parametrize("row", [row for row in ROWS if row.name not in CHANGED_SINCE_7_0], ids=lambda row: row.name)
def test_row_says_what_command_info_says(row: Command, real: RedisCommands) -> None:
    _, arity, flags, first, last, step, categories, tips, key_specs, subcommands = found(real.info, row)
    assert row.arity == arity
    lifted = {"noscript"} if row.name in IN_SCRIPTS else set()
    assert {name for flag, name in FLAG_NAMES if row.flags & flag} == words(flags) - lifted
    assert row.key_range() == (first, last, step)
    assert set(row.categories) == words(categories)
    assert load()[row.name].get("tips", []) == [tip.decode() for tip in tips]
    assert [described(spec) for spec in row.key_specs] == [_real_spec(spec) for spec in key_specs]
    assert [bool(note) for note in _notes(row)] == [b"notes" in _pairs(spec) for spec in key_specs]
    ours = {command.name for command in row.subcommands.values() if is_in_redis_7_0(command.name)}
    assert ours <= _by_name(subcommands).keys()


def _notes(row: Command) -> list[str]:
    return load()[row.name].get("key_notes", [""] * len(row.key_specs))


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_documentation_has_the_structure_of_command_docs(row: Command, real: RedisCommands) -> None:
    """Sentences are our own: summary, complexity and the texts of the history."""
    entry = load()[row.name]
    docs = {name.decode(): _decoded(value) for name, value in found(real.docs, row).items()}
    assert entry["summary"]
    assert ("complexity" in entry) == ("complexity" in docs)
    arguments = [argument for argument in entry.get("arguments", []) if argument["name"] != OWN_ARGUMENTS.get(row.name)]
    assert arguments_of_7_0(arguments) == [_real_argument(argument) for argument in docs.get("arguments", [])]
    if row.name in CHANGED_SINCE_7_0:
        return
    assert [version for version, _ in entry.get("history", [])] == [version for version, _ in docs.get("history", [])]
    for field in ("since", "group", "doc_flags", "deprecated_since"):
        assert entry.get(field) == docs.get(field), field
    # Both name the same commands and options.
    assert re.findall("[A-Z]+", entry.get("replaced_by", "")) == re.findall("[A-Z]+", docs.get("replaced_by", ""))


def _decoded(value: Any) -> Any:
    if isinstance(value, list):
        return [_decoded(item) for item in value]
    return value.decode() if isinstance(value, bytes) else value


def _real_argument(flat: list[Any]) -> dict[str, Any]:
    """Return an argument of COMMAND DOCS as docs.json has it."""
    argument: dict[str, Any] = dict(zip(flat[::2], flat[1::2], strict=True))
    if "arguments" in argument:
        argument["arguments"] = [_real_argument(part) for part in argument["arguments"]]
    return argument


def test_every_command_has_its_documentation() -> None:
    assert sorted(load()) == sorted(row.name for row in all_rows())


@pytest.mark.parametrize("row", [row for row in COMMANDS if b"help" in row.subcommands], ids=lambda row: row.name)
def test_help_names_every_subcommand(row: Command) -> None:
    named = {f"{row.name}|{syntax.split()[0].lower()}" for syntax in load()[row.name]["help"]}
    current = {each.name for each in row.subcommands.values() if "deprecated_since" not in load()[each.name]}
    assert current - {f"{row.name}|help"} <= named


def test_no_command_of_the_types_is_missing(real: RedisCommands) -> None:
    wanted = {name for name, docs in real.docs.items() if docs[b"group"] in COMPLETE_GROUPS}
    assert len(wanted) > 180
    assert wanted <= {row.name for row in ROWS}


def described(spec: KeySpec) -> tuple[set[str], dict[bytes, Any], dict[bytes, Any]]:
    begin: dict[bytes, Any] = {b"index": spec.begin}
    find = {b"lastkey": spec.last, b"keystep": spec.step, b"limit": spec.limit}
    if spec.keyword:
        begin = {b"keyword": spec.keyword.encode(), b"startfrom": spec.begin}
    if spec.keynum >= 0:
        find = {b"keynumidx": spec.keynum, b"firstkey": spec.first, b"keystep": spec.step}
    return set(spec.flags.split()), {} if spec.is_unknown else begin, {} if spec.is_unknown else find


def _real_spec(flat: list[Any]) -> tuple[set[str], dict[bytes, Any], dict[bytes, Any]]:
    spec = _pairs(flat)
    begin = _pairs(spec[b"begin_search"])
    find = _pairs(spec[b"find_keys"])
    return words(spec[b"flags"]), _pairs(begin[b"spec"]), _pairs(find[b"spec"])


def test_commands_that_redis_7_0_lacks_say_so(real: RedisCommands) -> None:
    assert [row.name for row in all_rows() if row.name in real.info and not is_in_redis_7_0(row.name)] == []


def test_every_row_is_found_in_any_case() -> None:
    names = [command.name for command in COMMANDS]
    assert len(names) == len(set(names))
    assert all(name == name.lower() for name in names)
