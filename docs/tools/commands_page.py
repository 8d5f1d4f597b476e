"""Write docs/commands.md from the documentation of the commands: `make docs`, or `python docs/tools/commands_page.py`.

It also formats the files that hold this documentation, node/trivet_node/commands/*/docs.json.
"""

import json
from pathlib import Path
from typing import Any, Final

PAGE: Final = Path(__file__).parents[1] / "commands.md"
DATA_FILES: Final = sorted(Path(__file__).parents[2].glob("node/trivet_node/commands/*/docs.json"))
_LINE_LENGTH: Final = 120
# The sections of the page, in their order.
_GROUPS: Final = {
    "generic": "Keys of any type",
    "string": "Strings",
    "bitmap": "Bitmaps",
    "hyperloglog": "HyperLogLogs",
    "list": "Lists",
    "set": "Sets",
    "hash": "Hashes",
    "sorted-set": "Sorted sets",
    "geo": "Geo",
    "stream": "Streams",
    "json": "JSON",
    "search": "Search",
    "transactions": "Transactions",
    "scripting": "Scripts and functions",
    "pubsub": "Publish and subscribe",
    "connection": "Connections",
    "server": "Server",
    "cluster": "Cluster",
}
_HEAD: Final = """# Commands

These are the commands of a node. Their replies, errors and checks are those of Redis 7.4, unless a row or
[Compatibility](compatibility.md) says otherwise. In the syntax, `[...]` is optional and `<a | b>` is a choice.
`make docs` writes this page from the `docs.json` files, whose texts COMMAND DOCS returns too.
"""
_TABLE_HEAD: Final = ("| command | what it does | complexity | since |", "|-|-|-|-|")


def commands_page(entries: dict[str, dict[str, Any]]) -> str:
    """Return the page in Markdown."""
    containers = {name.partition("|")[0] for name in entries if "|" in name}
    rows: dict[str, list[str]] = {name: [] for name in _GROUPS}
    for name, entry in sorted(entries.items()):
        if name not in containers:
            rows[entry["group"]].append(_row(name, entry))
    parts = ["\n".join([f"## {_GROUPS[group]}\n", *_TABLE_HEAD, *each, ""]) for group, each in rows.items() if each]
    return "\n".join([_HEAD, *parts])


def formatted(value: Any, indent: str = "", label: str = "") -> str:
    """Return the text of a data file. A value is on one line if it fits; commands and their fields never share one."""
    line = f"{indent}{label}{json.dumps(value, ensure_ascii=False)}"
    is_command = isinstance(value, dict) and len(indent) <= len("  ")
    if not isinstance(value, dict | list) or not value or (len(line) < _LINE_LENGTH and not is_command):
        return line
    deeper = indent + "  "
    if isinstance(value, dict):
        items = [formatted(item, deeper, f"{json.dumps(key)}: ") for key, item in value.items()]
    else:
        items = [formatted(item, deeper) for item in value]
    first, last = "{}" if isinstance(value, dict) else "[]"
    return f"{indent}{label}{first}\n" + ",\n".join(items) + f"\n{indent}{last}"


def _row(name: str, entry: dict[str, Any]) -> str:
    syntax = " ".join([name.upper().replace("|", " "), *map(_shown, entry.get("arguments", []))])
    cells = [f"`{syntax}`", _description(entry), entry.get("complexity", "-").replace("*", r"\*"), entry["since"]]
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _description(entry: dict[str, Any]) -> str:
    sentences = [f"{entry['summary']}."]
    if "deprecated_since" in entry:
        sentences.append(f"Deprecated since {entry['deprecated_since']}: use {entry['replaced_by']}.")
    if "difference" in entry:
        sentences.append(f"**Differs from Redis:** {entry['difference']}")
    return " ".join(sentences)


def _shown(argument: dict[str, Any]) -> str:
    """Return the syntax of an argument: [optional], <one | of | these>, [repeated ...]."""
    text = _value(argument)
    token = argument.get("token", "")
    flags = argument.get("flags", [])
    is_token_repeated = "multiple_token" in flags
    if argument["type"] == "pure-token":
        text = token or '""'
    elif token and ("multiple" not in flags or is_token_repeated):
        text = f"{token} {text}"
    if "multiple" in flags:
        text = f"{text} [{text} ...]"
        if token and not is_token_repeated:
            text = f"{token} {text}"
    if "optional" in flags:
        return f"[{text}]"
    return f"<{text}>" if argument["type"] == "oneof" and "multiple" not in flags else text


def _value(argument: dict[str, Any]) -> str:
    parts = [_shown(part) for part in argument.get("arguments", [])]
    if argument["type"] == "oneof":
        return " | ".join(parts)
    return " ".join(parts) if parts else str(argument["name"])


def main() -> None:
    """Write the page, and format the data files."""
    entries: dict[str, dict[str, Any]] = {}
    for file in DATA_FILES:
        family = json.loads(file.read_text())
        file.write_text(formatted(family) + "\n")
        entries |= family
    PAGE.write_text(commands_page(entries))


if __name__ == "__main__":
    main()
