"""Write docs/command-line.md from the definitions of the `trivet` commands: `make docs`.

The page does not quote `--help`, whose layout depends on the terminal and the version of click.
"""

import inspect
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from trivet_deploy.cli.group import _TASKS, trivet

PAGE: Final = Path(__file__).parents[1] / "command-line.md"
_INTRODUCTION: Final = """# Command line

These are the commands of `trivet`. Each one explains itself with `--help`, and `make docs` writes this page from the
same texts. `trivet --version` shows the version, and whether the build is compiled or interpreted."""
_SHARED: Final = "## Shared options\n\nThese options mean the same in each command that links here."
# An option is explained only once if at least this many commands have it with the same default and meaning.
_SHARED_FROM: Final = 4


def command_line_page() -> str:
    index = ["| task | command | purpose |", "| --- | --- | --- |"]
    pages = {"node": "settings.md#nodes", "sentinel": "settings.md#sentinels", "proxy": "proxy.md#settings"}
    index += [
        f"| {'' if place else task} | [`{name}`]({pages.get(name, f'#trivet-{name}')}) | {line} |"
        for task, commands in _TASKS.items()
        for place, (name, _, line) in enumerate(commands)
    ]
    commands = dict(_subcommands("trivet", trivet))
    uses = Counter(_row(option) for command in commands.values() for option in _options(command))
    shared = [row for row, count in uses.items() if count >= _SHARED_FROM]
    sections = [part for path, command in commands.items() for part in _section(path, command, shared)]
    return "\n\n".join([_INTRODUCTION, "\n".join(index), _SHARED, _table(shared), *sections]) + "\n"


def _subcommands(path: str, group: click.Command) -> Iterator[tuple[str, click.Command]]:
    if not isinstance(group, click.Group):
        return
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if command is not None and not command.hidden:
            yield f"{path} {name}", command
            yield from _subcommands(f"{path} {name}", command)


def _options(command: click.Command) -> list[click.Option]:
    return [each for each in command.params if isinstance(each, click.Option) and not each.hidden]


def _section(path: str, command: click.Command, shared: list[str]) -> Iterator[str]:
    yield f"{'#' * len(path.split())} {path}"
    options = _options(command)
    arguments = [_argument(each) for each in command.params if isinstance(each, click.Argument)]
    if isinstance(command, click.Group):
        arguments.append("COMMAND")
    # Without arguments, this line would only repeat the heading.
    if arguments:
        yield f"`{' '.join([path, *(['[OPTIONS]'] if options else []), *arguments])}`"
    for text in filter(None, (command.help, command.epilog)):
        for paragraph in inspect.cleandoc(text).split("\n\n"):
            # This mark tells click to keep the lines of a paragraph.
            yield f"```{paragraph[1:]}\n```" if paragraph.startswith("\b") else paragraph
    rows = [row for row in map(_row, options) if row not in shared]
    names = ", ".join(f"`{each.opts[0]}`" for each in options if _row(each) in shared)
    if rows:
        yield _table([*rows, f"| {names} |  | See the [shared options](#shared-options). |"] if names else rows)
    elif names:
        yield f"It takes these [shared options](#shared-options): {names}."


def _table(rows: list[str]) -> str:
    return "\n".join(["| option | default | meaning |", "| --- | --- | --- |", *rows])


def _argument(argument: click.Argument) -> str:
    if argument.metavar:
        return argument.metavar
    name = _choices(argument) or str(argument.name).upper()
    return (name if argument.required else f"[{name}]") + ("..." if argument.nargs < 0 else "")


def _choices(parameter: click.Parameter) -> str:
    return "|".join(map(str, parameter.type.choices)) if isinstance(parameter.type, click.Choice) else ""


def _variables(option: click.Option) -> str:
    names = [option.envvar] if isinstance(option.envvar, str) else option.envvar or ()
    return " or ".join(f"`{name}`" for name in names)


def _row(option: click.Option) -> str:
    usage = ", ".join([*option.opts, *option.secondary_opts])
    if not option.is_flag:
        usage += f" {option.metavar or _choices(option) or option.type.name.split()[0].upper()}"
    notes = {
        "Required.": option.required,
        "Repeatable.": option.multiple and "Repeat" not in (option.help or ""),
        f"Variable: {_variables(option)}.": option.envvar,
    }
    # If click cannot know the default, the help ends with it.
    text, _, default = " ".join((option.help or "").split()).partition(" [default: ")
    meaning = " ".join([*text.split(), *(note for note, applies in notes.items() if applies)])
    cells = f"`{usage}`", default.removesuffix("]") or _default(option), meaning
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"


def _default(option: click.Option) -> str:
    if isinstance(option.show_default, str):
        return option.show_default
    values = option.default if isinstance(option.default, list | tuple) else [option.default]
    shown = [value for value in values if isinstance(value, str | int | float | Path) and value != ""]
    return ", ".join(f"`{value}`" for value in shown) if option.show_default else ""


if __name__ == "__main__":
    PAGE.write_text(command_line_page())
