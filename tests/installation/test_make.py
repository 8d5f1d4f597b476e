"""make finds a Python that is new enough, and replaces the environment of another."""

import shutil
import subprocess
import sys

import pytest

from tests.support.tools import ROOT, which

pytestmark = [pytest.mark.long, pytest.mark.needs("make")]

# The real Python with another version. Its environments have a pip that only records its calls.
PYTHON = """#!/bin/sh
case $1 in
-c) exec '{real}' -c "import sys; sys.version_info, sys.version = (3, {minor}), '3.{minor}'
$2" ;;
-m) mkdir -p "$3/bin"; cp "$0" "$3/bin/python"; touch "$3/pyvenv.cfg"
    printf '#!/bin/sh\\necho 3.{minor} >> installations' > "$3/bin/pip"; chmod +x "$3/bin/pip" ;;
*) echo Python 3.{minor} ;;
esac
"""


class Clone:
    def __init__(self, root):
        self.root, self.bin = root, root / "bin"
        self.bin.mkdir(parents=True)
        (root / "deploy").mkdir()
        for name in ("Makefile", "deploy/venv.sh", "pyproject.toml", "setup.py"):
            shutil.copy(ROOT / name, root / name)
        for name in ("make", "mkdir", "cp", "touch", "chmod", "rm"):
            (self.bin / name).symlink_to(which(name))
        self.add_python("python3", 9)

    def add_python(self, name, minor):
        (self.bin / name).write_text(PYTHON.format(real=sys.executable, minor=minor))
        (self.bin / name).chmod(0o755)

    def run(self, *command):
        options = {"cwd": self.root, "env": {"PATH": str(self.bin)}, "capture_output": True, "text": True}
        return subprocess.run(command, check=False, **options)

    def install(self, *options):
        """Return the versions for which pip has run so far."""
        done = self.run("make", ".venv/installed", *options)
        assert done.returncode == 0, done.stderr
        return (self.root / "installations").read_text().split()


@pytest.fixture
def clone(tmp_path):
    return Clone(tmp_path / "with space")


@pytest.mark.parametrize("target", ["demo", "test", "up"])
def test_make_says_what_to_install(clone, target):
    clone.add_python("python3.10", 10)
    done = clone.run("make", target)
    assert done.returncode != 0
    assert "needs Python 3.11 or newer" in done.stderr and "brew install" in done.stderr
    assert not list(clone.root.glob(".venv*"))


def test_a_newer_python_replaces_the_environment_of_an_old_one(clone):
    clone.run("python3", "-m", "venv", ".venv")
    (clone.root / ".venv/installed").touch()
    clone.add_python("python3.13", 13)
    (clone.bin / "python3.11").symlink_to(which("false"))
    assert clone.install() == ["3.13"]


def test_a_good_environment_stays_until_another_python_is_named(clone):
    clone.add_python("python3.13", 13)
    assert clone.install() == ["3.13"]
    clone.add_python("python3.11", 11)
    assert "python3 is older" in clone.run("make", "demo", "PYTHON=python3").stderr
    assert clone.run("/bin/sh", "-c", "PYTHON=python3.11 make .venv/installed").returncode == 0
    assert clone.install() == clone.install("PYTHON=python3.13") == ["3.13"]
    assert clone.install(f"PYTHON={clone.bin}/python3.11") == ["3.13", "3.11"]
