"""Describes the public Python names and the command line of the Trivet that this Python imports.

    python public_names.py         prints the description as JSON
    python public_names.py FILE    prints a line for everything in such a description that does not work any more

Each version runs this file, so it imports nothing of the tests.
"""

import contextlib
import functools
import importlib
import inspect
import json
import math
import pkgutil
import re
import sys
import typing
from collections.abc import Iterator
from inspect import Parameter
from pathlib import Path
from typing import Any

import click

_BY_POSITION = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_BY_NAME = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
_PROTOCOLS = re.compile(r"__(a?(enter|exit|iter|next)|await|call|len|getitem|contains)__")
_PAGE = Path(__file__).resolve().parents[2] / "docs/releases.md"


def public_wire_modules() -> set[str]:
    """Return the modules of trivet_wire that the manual of the checkout lists, whichever version runs this file."""
    _, section = _PAGE.read_text(encoding="utf-8").split("### Public modules of trivet_wire\n")
    return set(re.findall(r"`(\w+)`", section.partition("\n#")[0]))


def public_objects() -> Iterator[tuple[str, Any]]:
    """Yield what docs/releases.md calls public, each with its path `module:name`."""
    for package in ("trivet_client", "trivet_deploy"):
        module = importlib.import_module(package)
        for name in getattr(module, "__all__", ()):
            yield f"{package}:{name}", getattr(module, name)
    listed = public_wire_modules()
    for found in pkgutil.iter_modules(importlib.import_module("trivet_wire").__path__):
        if found.name in listed:
            module = importlib.import_module(f"trivet_wire.{found.name}")
            defined = re.findall(
                r"^(?:async def |def |class )?([A-Za-z]\w*)(?:[(:]| =)", inspect.getsource(module), re.M
            )
            yield from (
                (f"{module.__name__}:{name}", getattr(module, name)) for name in defined if name in vars(module)
            )


def _is_ours(value: Any) -> bool:
    return getattr(value, "__module__", "").startswith("trivet_")


@functools.cache
def _members(cls: type) -> set[str]:
    """Return the public attributes of a class and of its instances."""
    names = set()
    for base in filter(_is_ours, cls.__mro__):
        names.update(vars(base), inspect.get_annotations(base))
        with contextlib.suppress(KeyError, OSError, TypeError):
            names.update(re.findall(r"self\.(\w+)(?::[^=\n]+)? = ", inspect.getsource(vars(base)["__init__"])))
    return {name for name in names if not name.startswith("_") or _PROTOCOLS.fullmatch(name)}


def _signature(value: Any) -> inspect.Signature | None:
    try:
        return inspect.signature(value)
    except (TypeError, ValueError):
        return None


def describe(value: Any) -> dict[str, Any]:
    """Return the parameters of a function, the parameters, bases and members of a class, and nothing for others."""
    description: dict[str, Any] = {}
    if not _is_ours(value):
        return description
    if signature := _signature(value):
        description["parameters"] = [
            (each.name, each.kind, each.default is Parameter.empty) for each in signature.parameters.values()
        ]
    if inspect.isclass(value):
        description["members"] = {name: describe(getattr(value, name, None)) for name in sorted(_members(value))}
        if issubclass(value, BaseException | tuple | dict | list | str | int):
            description["bases"] = [base.__name__ for base in value.__mro__[1:]]
    return description


def broken_uses(path: str, old: dict[str, Any], value: Any) -> Iterator[str]:
    """Yield the uses that the description `old` permits, and `value` does not."""
    if "parameters" in old:
        # A function with overloads takes the calls of each.
        attempts = [list(_broken_calls(old["parameters"], form)) for form in _forms(value)]
        yield from (f"{path}: {reason}" for reason in min(attempts, key=len))
    for base in old.get("bases", ()):
        if base not in [each.__name__ for each in value.__mro__]:
            yield f"{path} is no {base} any more"
    for name, member in old.get("members", {}).items():
        if hasattr(value, name):
            yield from broken_uses(f"{path}.{name}", member, getattr(value, name))
        elif name not in _members(value):
            yield f"{path}.{name} is missing"


def _forms(value: Any) -> list[Any]:
    return [value, *(typing.get_overloads(value) if inspect.isfunction(value) else ())]


def _broken_calls(old: list[tuple[str, int, bool]], function: Any) -> Iterator[str]:
    signature = _signature(function)
    if signature is None:
        yield "has no signature"
        return
    kinds = [each.kind for each in signature.parameters.values()]
    positions = [each.name for each in signature.parameters.values() if each.kind in _BY_POSITION]
    for position, (name, kind, _) in enumerate(old):
        if kind in (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD) and kind not in kinds:
            yield f"*{name} is missing"
        # Nothing shows whether `**options` takes the name.
        if kind in _BY_NAME and name not in signature.parameters:
            yield f"{name}= is missing"
        if kind in _BY_POSITION and name in positions and positions.index(name) != position:
            yield f"{name} has moved"
    # The shortest and the longest call, each with as many and as few keywords as possible.
    for given in ([each for each in old if each[2]], old):
        for unnamed in (_BY_POSITION, (Parameter.POSITIONAL_ONLY,)):
            arguments = [name for name, kind, _ in given if kind in unnamed or name == "self"]
            keywords = {name: name for name, kind, _ in given if kind in _BY_NAME and name not in arguments}
            try:
                signature.bind(*arguments, **keywords)
            except TypeError as error:
                yield f"({', '.join([*arguments, *[f'{name}=' for name in keywords]])}) fails: {error}"
                return


def describe_commands(command: click.Command, path: str = "trivet") -> dict[str, dict[str, Any]]:
    """Return what a command and its subcommands accept and require."""
    accepts, requires = [], []
    words = least_words = 0
    for parameter in command.params:
        if isinstance(parameter, click.Option):
            for flag in (*parameter.opts, *parameter.secondary_opts):
                accepts.append(flag if parameter.is_flag else f"{flag} VALUE")
                accepts += [f"{flag} {choice}" for choice in getattr(parameter.type, "choices", ())]
                accepts += [f"{flag} repeated"] if parameter.multiple else []
            variables = [parameter.envvar] if isinstance(parameter.envvar, str) else parameter.envvar or ()
            accepts += [f"${name}" for name in variables]
            requires += parameter.opts[:1] if parameter.required else []
        else:
            words += parameter.nargs if parameter.nargs > 0 else math.inf
            least_words += abs(parameter.nargs) if parameter.required else 0
    found = {path: {"accepts": accepts, "requires": requires, "words": words, "least_words": least_words}}
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            found |= describe_commands(command.get_command(context, name) or click.Command(name), f"{path} {name}")
    return found


def broken_commands(old: dict[str, dict[str, Any]], new: dict[str, dict[str, Any]]) -> Iterator[str]:
    """Compare two results of describe_commands()."""
    for path, before in old.items():
        now = new.get(path)
        if now is None:
            yield f"{path} is missing"
            continue
        yield from (f"{path} {flag} is missing" for flag in before["accepts"] if flag not in now["accepts"])
        yield from (f"{path} requires {flag}" for flag in now["requires"] if flag not in before["requires"])
        if now["words"] < before["words"] or now["least_words"] > before["least_words"]:
            yield f"{path} does not take {before['least_words']} to {before['words']} arguments"


def _broken_names(old: dict[str, dict[str, Any]]) -> Iterator[str]:
    for path, description in old.items():
        try:
            value = pkgutil.resolve_name(path)
        except (ImportError, AttributeError):
            yield f"{path} is missing"
        else:
            yield from broken_uses(path, description, value)


def main() -> None:
    # In the releases, `cli` is a single module.
    module = "cli.group" if hasattr(importlib.import_module("trivet_deploy.cli"), "__path__") else "commands"
    commands = describe_commands(pkgutil.resolve_name(f"trivet_deploy.{module}:trivet"))
    if len(sys.argv) == 1:
        json.dump(
            {"names": {path: describe(value) for path, value in public_objects()}, "commands": commands}, sys.stdout
        )
        return
    old = json.loads(Path(sys.argv[1]).read_text())
    sys.stdout.writelines(
        f"{line}\n" for line in (*_broken_names(old["names"]), *broken_commands(old["commands"], commands))
    )


if __name__ == "__main__":
    main()
