"""Describes a process to start."""

import importlib
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Never

import attrs

# The entry of a program whose `argv` is a command line.
COMMAND = "trivet_deploy.servers.supervisor.programs:run_command"

Main = Callable[[list[str]], int]


@attrs.frozen
class Program:
    """A process to start.

    entry           the `module:function` of its main(argv), which returns the exit status; or COMMAND
    directory       its working directory; empty: that of its parent
    environment     variables in addition to those of its parent
    """

    name: str
    entry: str
    argv: tuple[str, ...]
    log_path: Path
    directory: Path | str = ""
    environment: Mapping[str, str] = attrs.field(factory=dict)


def load_main(entry: str) -> Main:
    """Import the module of a `Program.entry`, and return its main()."""
    module, _, function = entry.partition(":")
    main: Main = getattr(importlib.import_module(module), function)
    return main


def run_command(argv: list[str]) -> Never:
    """Replace this process by a command."""
    try:
        os.execvpe(argv[0], argv, os.environ)
    except OSError as error:
        raise SystemExit(f"cannot run {argv[0]}: {error.strerror}") from error
