"""The `trivet` command inside the test's process, which saves the half second of its imports."""

import os
from collections.abc import Mapping
from subprocess import CompletedProcess
from typing import Final
from unittest import mock

from click.testing import CliRunner

from trivet_deploy.cli.group import trivet

# These fork servers, so they need a process of their own.
STARTING_COMMANDS: Final = ("up", "restart")


def run_trivet(*arguments: object, variables: Mapping[str, str] | None = None) -> CompletedProcess[str]:
    """Run a command that ends by itself and starts no process. `variables` are added to its environment."""
    words = [str(each) for each in arguments]
    # A command can set variables of its own, which the processes of later tests must not inherit.
    with mock.patch.dict(os.environ):
        result = CliRunner().invoke(trivet, words, prog_name="trivet", env=variables, catch_exceptions=False)
    return CompletedProcess(words, result.exit_code, result.stdout, result.stderr)
