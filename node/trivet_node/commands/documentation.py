"""The documentation of all commands, for COMMAND DOCS, COMMAND INFO and `CONTAINER HELP`.

Each family has a `docs.json` beside its handlers, with one entry for each command. An entry holds the fields of
COMMAND DOCS as clients receive them, and:

- `tips`: the tips of COMMAND INFO, `key_notes`: its note on each key specification
- `help`: the syntax of each subcommand, and lines that follow its summary in `CONTAINER HELP`
- `difference`: how the command differs from that of Redis, for docs/commands.md. It begins with "Only Trivet has it."
  if no version of Redis has the command. Tests derive from this and from `since` which servers they can compare with
- `samples`: requests that tests and benchmarks run (bench/growth/samples.py of the tools), or `no_sample`: why not
"""

import json
from collections.abc import Callable, Sequence
from functools import cache
from importlib import resources
from typing import Any, Final

from trivet_node.clients.client import Client
from trivet_node.command import Command
from trivet_node.server.state import Server
from trivet_wire.commands.command import reply_words
from trivet_wire.help import reply_help
from trivet_wire.replies import ReplyBuffer

# In the order of COMMAND DOCS.
_FIELDS: Final[tuple[str, ...]] = (
    *("summary", "since", "group", "complexity", "doc_flags", "deprecated_since", "replaced_by", "history"),
    "arguments",
)

Describe = Callable[[ReplyBuffer, Command], None]
# Descriptions never change. They are encoded once for each protocol and command name.
_ENCODED: Final[dict[tuple[Describe, int], dict[str, bytes]]] = {}


@cache
def load() -> dict[str, dict[str, Any]]:
    """Return the entries of all commands and subcommands by name. The first call reads the files."""
    entries: dict[str, dict[str, Any]] = {}
    for family in resources.files("trivet_node.commands").iterdir():
        file = family / "docs.json"
        if file.is_file():
            entries.update(json.loads(file.read_bytes()))
    return entries


def reply_descriptions(reply: ReplyBuffer, describe: Describe, commands: Sequence[Command]) -> None:
    """Append what `describe` writes about each command."""
    encoded = _ENCODED.setdefault((describe, int(reply.protocol)), {})

    def encode(command: Command) -> bytes:
        description = ReplyBuffer()
        description.protocol = reply.protocol
        describe(description, command)
        return encoded.setdefault(command.name, description.take())

    reply.raw(b"".join([encoded.get(command.name) or encode(command) for command in commands]))


def help_(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CONTAINER HELP, for every command with subcommands."""
    client.reply.raw(_encoded_help(arguments[0].decode().lower()))


@cache
def _encoded_help(container: str) -> bytes:
    entries = load()
    lines: list[str] = []
    for syntax, details in entries[container]["help"].items():
        subcommand = entries.get(f"{container}|{syntax.split()[0].lower()}")
        summary = [] if subcommand is None else [subcommand["summary"]]
        lines += [syntax, *(f"    {line}" for line in summary + details)]
    reply = ReplyBuffer()
    reply_help(reply, container.upper(), lines)
    return reply.take()


def reply_documentation(reply: ReplyBuffer, command: Command) -> None:
    """Append the documentation of a command as in COMMAND DOCS: its name, then a map."""
    entry = load()[command.name]
    fields = {field: entry[field] for field in _FIELDS if field in entry}
    reply.bulk_text(command.name)
    reply.map(len(fields) + bool(command.subcommands))
    _reply_fields(reply, fields)
    if command.subcommands:
        reply.bulk(b"subcommands")
        reply.map(len(command.subcommands))
        for subcommand in command.subcommands.values():
            reply_documentation(reply, subcommand)


def _reply_fields(reply: ReplyBuffer, fields: dict[str, Any]) -> None:
    for name, value in fields.items():
        reply.bulk_text(name)
        if name == "arguments":
            reply.array(len(value))
            for argument in value:
                # Redis 7.2 and later show this text instead of the name. A group of arguments has none.
                shown = argument if "arguments" in argument else {**argument, "display_text": argument["name"]}
                reply.map(len(shown))
                _reply_fields(reply, shown)
        elif name == "history":
            reply.set(len(value))
            for version, change in value:
                reply.bulk_array([version.encode(), change.encode()])
        elif isinstance(value, list):
            reply_words(reply, value)
        elif isinstance(value, int):
            reply.integer(value)
        else:
            reply.bulk_text(value)
