"""The `trivet` command as a fork of a process that has imported it. The imports take longer than most commands.

Unlike run_trivet(), it is a process of its own, so it can start servers, and threads can run several at once.
"""

import functools
import importlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from unittest import mock

from trivet_deploy import cli
from trivet_deploy.servers.supervisor.owner import Supervisor
from trivet_deploy.servers.supervisor.programs import Program

_ROOT: Final = Path(__file__).resolve().parents[2]
_COMMANDS: Final = ("group", "up", "status", "control", "cluster", "backup", "form")

for _module in (*(f"trivet_deploy.cli.{name}" for name in _COMMANDS), "trivet_sentinel.system.process"):
    importlib.import_module(_module)


def run_forked(
    *arguments: object, variables: Mapping[str, str] | None = None, timeout_s: float = 120
) -> subprocess.CompletedProcess[str]:
    """Run a command that ends by itself. `variables` are added to its environment.

    The fork runs no exit handlers, and has read TRIVET_PORTABLE already.
    """
    words = [str(each) for each in arguments]
    with tempfile.TemporaryDirectory() as folder:
        output, errors = Path(folder, "output"), Path(folder, "errors")
        argv = (json.dumps({**os.environ, **(variables or {})}), str(errors), *words)
        child = _supervisor().spawn(Program("trivet", f"{__name__}:main", argv, output, Path.cwd()))
        try:
            status = child.wait(timeout_s)
        finally:
            child.kill()
        return subprocess.CompletedProcess(words, status, output.read_text(), errors.read_text())


def main(argv: list[str]) -> int:
    """Run the command in the fork."""
    environment, errors, *words = argv
    with open(errors, "w") as file:
        os.dup2(file.fileno(), sys.stderr.fileno())
    os.environ.clear()
    os.environ.update(json.loads(environment))
    sys.argv[1:] = words
    return cli.main(words)


@functools.cache
def _supervisor() -> Supervisor:
    # It must find this module.
    path = os.pathsep.join(filter(None, [str(_ROOT), os.environ.get("PYTHONPATH")]))
    with mock.patch.dict(os.environ, PYTHONPATH=path):
        return Supervisor()
