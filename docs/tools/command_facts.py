"""Writes trivet_wire/command_facts.py from the node's rows, for the packages that must not import the node."""

import textwrap
from pathlib import Path
from typing import Final

from trivet_node.command import BLOCKING, READONLY, WRITE, Command, KeySpec
from trivet_node.commands.table import COMMANDS

MODULE: Final = Path(__file__).parents[2] / "wire/trivet_wire/command_facts.py"
_FLAGS: Final = ((WRITE, "write"), (READONLY, "readonly"), (BLOCKING, "blocking"))
_HEAD: Final = '''# Generated from the rows of trivet_node/commands/ by docs/tools/command_facts.py. Do not edit.
"""The keys and flags of a node's commands, for clients, proxies and tools."""

from typing import Final

# Keyword, begin, last, step, limit, index of the number of keys, first key after that number. See the node's KeySpec.
KeyPlace = tuple[bytes | None, int, int, int, int, int | None, int]

# The commands that run a script or a function.
SCRIPTS: Final = frozenset(b"eval eval_ro evalsha evalsha_ro fcall fcall_ro".split())

# fmt: off
# Places of keys, flags, and the commands that have them. A subcommand is listed only if it differs from its container.
GROUPS: Final[tuple[tuple[tuple[KeyPlace, ...], str, str], ...]] = (
'''


def command_facts() -> str:
    """Return the text of the module."""
    groups: dict[str, list[str]] = {}
    for command in COMMANDS:
        for row in command.with_subcommands():
            if row is command or _facts(row) != _facts(command):
                groups.setdefault(_facts(row), []).append(row.name)
    rows = "".join(f"    (\n        {facts},\n{_names(names, 8)},\n    ),\n" for facts, names in sorted(groups.items()))
    reads = _names([command.name for command in COMMANDS if _only_reads(command)], 4)
    return (
        f"{_HEAD}{rows})\n# The commands that only read data, with all their subcommands.\n"
        f"_READS: Final = (\n{reads}\n)\n# fmt: on\nREADS: Final = frozenset(_READS.split())\n"
    )


def _facts(row: Command) -> str:
    places = tuple(_place(spec) for spec in row.key_specs if not spec.is_unknown)
    flags = " ".join(name for flag, name in _FLAGS if row.flags & flag)
    return f"{places}, {flags!r}".replace("'", '"')


def _place(spec: KeySpec) -> tuple[object, ...]:
    count = (spec.keynum, spec.first) if spec.keynum >= 0 else (None, 0)
    return (spec.keyword.encode() or None, spec.begin, spec.last, spec.step, spec.limit, *count)


def _only_reads(command: Command) -> bool:
    rows = [row for name, row in command.subcommands.items() if name != b"help"] or [command]
    return all(row.flags & READONLY for row in rows)


def _names(names: list[str], indent: int) -> str:
    lines = textwrap.wrap(" ".join(sorted(names)), 116 - indent, break_on_hyphens=False)
    return "\n".join(f'{" " * indent}"{line} "' for line in lines)


if __name__ == "__main__":
    MODULE.write_text(command_facts())
