"""The last release, installed from the git history, and this checkout.

A release runs interpreted, with the Python and the dependencies of the tests.
"""

import contextlib
import functools
import os
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

import attrs

from tests.support.programs import require
from tests.support.tools import give_up

ROOT = Path(__file__).resolve().parents[2]
# The last release, from which a running cluster upgrades.
RELEASES = ("0.11",)
# The release before it. Its servers are refused.
TOO_OLD = "0.10"
COMMITS = {"0.10": "dbad8629", "0.11": "774ab20d"}
# git ignores this directory.
_INSTALLED = ROOT / ".venv-releases"
_SOURCES = ("wire", "node", "sentinel", "cluster_client", "deploy")


@attrs.frozen
class Version:
    """A version of Trivet, whose sources are in `root`."""

    root: Path

    @property
    def python(self) -> list[str]:
        """The command of a Python that imports this version."""
        path = os.pathsep.join(str(self.root / source) for source in _SOURCES)
        return ["env", f"PYTHONPATH={path}", sys.executable, "-P"]

    @property
    def trivet(self) -> list[str]:
        """The command `trivet`."""
        return [*self.python, "-m", "trivet_deploy.cli"]


CHECKOUT = Version(ROOT)


def install(name: str) -> Version:
    return install_commit(COMMITS[name])


@functools.cache
def install_commit(commit: str) -> Version:
    """Return the version of a commit. Skip the test if the history lacks it; in CI, fail instead."""
    root = _INSTALLED / commit
    if root.exists():
        return Version(root)
    require("git")
    try:
        archive = subprocess.check_output(
            ["git", "-c", f"safe.directory={ROOT}", "archive", commit, "pyproject.toml", *_SOURCES], cwd=ROOT
        )
    except (OSError, subprocess.CalledProcessError):
        give_up(f"commit {commit} is not in the git history; `git fetch --unshallow` gets it")
    _INSTALLED.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=_INSTALLED) as unpacked:
        subprocess.run(["tar", "-x", "-C", unpacked], input=archive, check=True)
        _write_metadata(Path(unpacked))
        # Another test process can be faster.
        with contextlib.suppress(OSError):
            os.rename(unpacked, root)
    assert root.exists()
    return Version(root)


def _write_metadata(root: Path) -> None:
    """Let a release report its own version. It would otherwise find that of the installed checkout."""
    number = tomllib.loads((root / "pyproject.toml").read_text())["project"]["version"]
    directory = root / _SOURCES[0] / f"trivet-{number}.dist-info"
    directory.mkdir()
    (directory / "METADATA").write_text(f"Metadata-Version: 2.1\nName: trivet\nVersion: {number}\n")


def output_of(*command: str | int | Path) -> str:
    """Run a command that must succeed, and return what it prints."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
