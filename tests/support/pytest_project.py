"""A project with tests of its own, which pytest runs in a process of its own."""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.processes import KEEPS_ENVIRONMENT, processes_with


class PytestProject:
    """A folder for tests, and one for the temporary files of all their processes."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder / "project"
        self.folder.mkdir()
        self._temporary = folder / "temporary"
        self._temporary.mkdir()
        plugins = "-p trivet_deploy.pytest_plugin -p xdist -p no:cacheprovider"
        self._environment = {
            **os.environ,
            **KEEPS_ENVIRONMENT,
            "TMPDIR": str(self._temporary),
            # Other plugins of this project's tests would take seconds to import.
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
            "PYTEST_ADDOPTS": f"{plugins} --basetemp {self.folder.as_posix()}/tmp",
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        }

    def start(self, tests: str, *options: str) -> subprocess.Popen[str]:
        """Start pytest with the given text as tests."""
        (self.folder / "test_shop.py").write_text(tests, encoding="utf-8")
        return self.start_command(sys.executable, "-m", "pytest", "-q", *options)

    def run(self, tests: str, *options: str) -> str:
        """Run the tests, check that nothing is left behind, and return the output."""
        return self._finish(self.start(tests, *options))

    def run_command(self, *command: str) -> str:
        """Run a command in the folder, check that nothing is left behind, and return the output."""
        return self._finish(self.start_command(*command))

    def left_behind(self) -> list[object]:
        """Return the processes that still run, and the temporary files."""
        return [*processes_with(str(self._temporary)), *self._temporary.iterdir()]

    def start_command(self, *command: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            command,
            cwd=self.folder,
            env=self._environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def _finish(self, running: subprocess.Popen[str]) -> str:
        output, _ = running.communicate(timeout=300)
        assert self.left_behind() == [], output
        return output
