"""CONFIG REWRITE: write the current settings into the text of a configuration file.

Comments, unknown lines and the order stay the same. Several blank lines become one. Lines of options are replaced in
their place. Options without a line are added at the end, unless they have their default value. If an option has several
lines (`save`), they are reused in order, and the rest becomes blank. (Redis: config.c rewriteConfig.)
"""

from collections.abc import Sequence
from typing import Final

from trivet_node.config.options import Setting
from trivet_node.config.settings import SETTINGS, USERS_MARK, Config
from trivet_wire.config_text import GENERATED_MARK, lines_of, words_of
from trivet_wire.newer_options import OLDER_NAMES

_BLANKS: Final = " \t\r\n"


def rewrite(text: str, config: Config, every: bool = False, users: Sequence[str] = ()) -> str:
    """Return the new text of the file whose text is `text`. With `every`, default values are written, too.

    `users` are the new lines about users.
    """
    return _rewrite(text, config, _rows(), every, users)


def rewrite_users(text: str, config: Config, users: Sequence[str]) -> str:
    """Do the same only for `users` and `requirepass`, which undoes no edit of the file's other lines."""
    return _rewrite(text, config, [SETTINGS["requirepass"]], False, users)


def _rewrite(text: str, config: Config, rows: list[Setting], every: bool, users: Sequence[str]) -> str:
    lines = [line.strip(_BLANKS) for line in lines_of(text)]
    if not lines[-1]:
        lines.pop()
    places = _places(lines)
    last_include = max([index for index, line in enumerate(lines) if _name_in(line) == "include"], default=-1)
    added: list[str] = []
    for row in rows:
        value = getattr(config, row.attribute)
        own = places.get(row.name, [])
        if row.name in config.included_values and (row.name == "save" or value != config.included_values[row.name]):
            # Only lines after the included files override them, and even a default needs one.
            # A relative path of `include` depends on `dir`.
            for place in [each for each in own if each < last_include and row.name != "dir"]:
                lines[place] = ""
            own = [place for place in own if place > last_include]
            fresh = row.kind.lines(row.name, value) or [f"{row.name} no one"]
            if row.name == "save" and value:
                fresh.insert(0, 'save ""')
        elif own or value != row.default or every or (row.name == "appendonly" and not _names_save(places, config)):
            # An empty string needs no line.
            fresh = row.kind.lines(row.name, value) if value != "" else []
        else:
            continue
        for line in fresh:
            if own:
                lines[own.pop(0)] = line
            else:
                added.append(line)
        for place in own:
            lines[place] = ""
    added += _replace_users(lines, list(users))
    if added and GENERATED_MARK not in lines:
        lines += ["", GENERATED_MARK]
    return "".join([line + "\n" for line in _without_blank_runs(lines) + added])


def _names_save(places: dict[str, list[int]], config: Config) -> bool:
    """Return whether the new text has a line `save`. Without one, a missing line `appendonly` means yes."""
    return "save" in places or "save" in config.included_values or config.save != SETTINGS["save"].default


def _replace_users(lines: list[str], users: list[str]) -> list[str]:
    """Put the lines about users in the places of the old ones. Return those that are left over."""
    for index, line in enumerate(lines):
        if _name_in(line) == "user" or line.startswith(USERS_MARK):
            lines[index] = users.pop(0) if users else ""
    return users


def _rows() -> list[Setting]:
    """Return every setting once, in the order of Config."""
    return [row for name, row in SETTINGS.items() if name == row.name]


def _places(lines: list[str]) -> dict[str, list[int]]:
    """Return the line numbers of each setting, by its main name."""
    places: dict[str, list[int]] = {}
    for index, line in enumerate(lines):
        name = _name_in(line)
        row = SETTINGS.get(OLDER_NAMES.get(name, name))
        if row is not None:
            places.setdefault(row.name, []).append(index)
    return places


def _name_in(line: str) -> str:
    """Return the first word of a line in lower case, or an empty text."""
    words = words_of(line)
    return words[0].lower() if words else ""


def _without_blank_runs(lines: list[str]) -> list[str]:
    """Return the lines with at most one blank line in a row."""
    return [line for index, line in enumerate(lines) if line or index == 0 or lines[index - 1]]
