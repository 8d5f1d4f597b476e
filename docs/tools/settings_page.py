"""Write docs/settings.md: `make docs`. Names and defaults come from the servers, meanings from settings.toml."""

import textwrap
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import attrs

from trivet_node.config.kinds import Choice
from trivet_node.config.options import Setting
from trivet_node.config.settings import SETTINGS
from trivet_sentinel.commands.settings import _GLOBAL_OPTIONS
from trivet_sentinel.config import process_options
from trivet_sentinel.config.options import SETTING_ROWS, yes_no
from trivet_sentinel.config.redis_options import WITHOUT_EFFECT
from trivet_sentinel.machine.state import Settings
from trivet_wire.process.files import DISK

PAGE: Final = Path(__file__).parents[1] / "settings.md"
MEANINGS: Final = Path(__file__).with_name("settings.toml")
_INTRODUCTION: Final = """# Settings

These are the settings of [nodes](#nodes) and [sentinels](#sentinels). `make docs` writes this page from the servers'
own tables and from `docs/tools/settings.toml`.

A setting is a line `NAME VALUE` in the configuration file, or `--NAME VALUE` on the [command line](command-line.md).
Nodes and sentinels also read `include FILE` and `user NAME RULES`.

## Nodes

`CONFIG SET` changes the changeable settings of a running node, and `CONFIG REWRITE` saves them in its file.
For those marked as protected, `enable-protected-configs` must allow the change. Sizes can have units, as in `2gb`.
The line `rename-command COMMAND NEW` renames a command, or removes it if `NEW` is `""`."""
_GROUPS: Final = """### For each primary or cluster

`sentinel monitor NAME HOST PORT QUORUM` watches a primary, and `sentinel monitor-cluster` with the same arguments all
shards of a cluster. `QUORUM` sentinels must agree that a primary is down.
The other lines are `sentinel SETTING NAME VALUE`. `SENTINEL SET NAME SETTING VALUE` changes them, and `quorum`."""
_COLUMNS: Final = ("setting", "default", "changeable", "meaning")


def settings_page() -> str:
    """Return the page. Raises ValueError if settings.toml lacks a setting, or has one too many."""
    meanings = tomllib.loads(MEANINGS.read_text())
    of_nodes = {name: text for section in meanings["node"].values() for name, text in section.items()}
    rows = [row for name, row in SETTINGS.items() if name == row.name]
    _check([row.name for row in rows if not row.no_effect_reason], of_nodes)
    parts = [_INTRODUCTION]
    for title, section in meanings["node"].items():
        parts += [f"### {title}", _table(_node_cells(SETTINGS[name], text) for name, text in section.items())]
    ignored = [_node_cells(row, f"No effect: {row.no_effect_reason}.") for row in rows if row.no_effect_reason]
    parts += ["### Accepted without effect", _table(ignored), *_sentinel_parts(meanings["sentinel"], of_nodes)]
    return "\n\n".join(parts) + "\n"


def _node_cells(row: Setting, meaning: str) -> list[str]:
    if isinstance(row.kind, Choice) and not row.no_effect_reason:
        meaning += f" Values: {', '.join(map(_code, row.kind.choices))}."
    changeable = "protected" if row.protected else yes_no(row.mutable)
    # CONFIG GET shows `async` for a node that names no mode, until `sync` has begun by itself.
    default = "not set" if row.name == "replication-mode" else _code(row.kind.show(row.default))
    return [", ".join(map(_code, [row.name, *row.aliases])), default, changeable, meaning]


def _sentinel_parts(meanings: Mapping[str, dict[str, str]], of_nodes: dict[str, str]) -> list[str]:
    _check([row.name for row in SETTING_ROWS], meanings["group"])
    _check(process_options.GLOBAL_DIRECTIVES, meanings["global"])
    group, defaults, of_process = Settings(quorum=1), _process_defaults(), of_nodes | meanings["process"]
    names = [*process_options._OPTIONS, *process_options._FIELDS, *process_options._TLS_FIELDS]
    # The tables for nodes explain these already.
    as_for_nodes = [
        name
        for name in names
        if name not in meanings["process"]
        and name not in _GLOBAL_OPTIONS
        and _code(defaults[name]) == _code(SETTINGS[name].kind.show(SETTINGS[name].default))
    ]
    warned = " and ".join(f"`{name}` ({reason})" for name, reason in WITHOUT_EFFECT.items())
    return [
        "## Sentinels",
        _GROUPS,
        _table(
            [_code(row.name), _code(getattr(group, row.field)), "yes", meanings["group"][row.name]]
            for row in SETTING_ROWS
        ),
        "### For the sentinel",
        "These lines are `sentinel SETTING VALUE`. `SENTINEL CONFIG SET` changes the changeable ones.",
        _table(
            [_code(name), _code(defaults[name]), yes_no(name in _GLOBAL_OPTIONS), text]
            for name, text in meanings["global"].items()
        ),
        "### For its process",
        _table(
            [_code(name), _code(defaults[name]), yes_no(name in _GLOBAL_OPTIONS), of_process[name]]
            for name in names
            if name not in as_for_nodes
        ),
        "These have the same meaning and default as for a [node](#nodes), but a running sentinel cannot change them:",
        textwrap.fill(", ".join(map(_code, as_for_nodes)) + ".", 120, break_on_hyphens=False),
        f"A sentinel accepts the other settings of nodes without effect.\nIt warns about {warned}.",
    ]


def _process_defaults() -> dict[str, object]:
    config = process_options.Config(DISK, Path())
    fields = attrs.asdict(config.options) | attrs.asdict(config)
    fields |= {f"tls_{name}": value for name, value in attrs.asdict(config.tls).items()}
    defaults = {name.replace("_", "-"): value for name, value in fields.items()}
    defaults |= {name: fields[field] for name, (field, _) in process_options._FIELDS.items()}
    return defaults | {"dir": ".", "myid": config.my_id}


def _check(names: Iterable[str], meanings: Mapping[str, str]) -> None:
    if differing := set(names) ^ set(meanings):
        raise ValueError(f"add to or remove from {MEANINGS}: {', '.join(sorted(differing))}")


def _code(value: object) -> str:
    if isinstance(value, bool):
        value = yes_no(value)
    elif isinstance(value, list | dict):
        value = " ".join(value)
    return "" if value in ("", None) else f"`{value}`"


def _table(rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in [_COLUMNS, ["---"] * len(_COLUMNS), *rows])


if __name__ == "__main__":
    PAGE.write_text(settings_page())
