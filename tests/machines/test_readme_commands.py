"""`make demo` passes on a machine that is less tidy than that of CI, and leaves it as it was.

An ordinary user works in a path with a space, beside a Redis on port 6379, with the oldest Python and no compiler.
After the installation, the demo runs in a network namespace that has only loopback.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.support import tools
from tests.support.manual import examples

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("make", "git", "unshare", "setpriv", "ip", "micromamba"),
    pytest.mark.timeout(900),
]

NOBODY = 65534
AS_USER = ("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups")
# The arguments are the directory with the programs of Redis, and a command.
BESIDE_REDIS = """
redis=$1 && shift
ip link set lo up
"$redis/redis-server" --bind 127.0.0.1 -::1 --save '' --unixsocket ../redis.sock >/dev/null &
trap "kill $!" EXIT
until [ -S ../redis.sock ]; do kill -0 $!; sleep 0.1; done
"$@" && echo "The commands have passed."
"$redis/redis-cli" -s ../redis.sock INFO stats
"""


class Machine:
    """A home directory, a fresh copy of the project, and a PATH."""

    def __init__(self, directory, log_path):
        self._directory, self._log_path = directory, log_path
        self.home, self.clone, self.programs = directory / "my home", directory / "my trivet", directory / "bin"
        self.home.mkdir()
        self.programs.mkdir()
        ignored = [line.rstrip("/") for line in (tools.ROOT / ".gitignore").read_text().split()]
        shutil.copytree(tools.ROOT, self.clone, ignore=shutil.ignore_patterns(".git", *ignored))
        subprocess.run(["chown", "-R", f"{NOBODY}:{NOBODY}", directory], check=True)
        # These say how pip reaches its index.
        kept = [f"{name}={value}" for name, value in os.environ.items() if re.match("(?i)PIP_|SSL_|.*_PROXY$", name)]
        self._shell = [*AS_USER, "env", "-i", *kept, f"HOME={self.home}", f"PATH={self.programs}", "sh", "-ec"]

    def link_programs(self, without):
        """Give the user the system's programs, except Python, Redis, and those that match a pattern."""
        for path in Path("/usr/bin").iterdir():
            if not re.search(f"^python|^pip|^redis|^docker|{without}", path.name):
                (self.programs / path.name).symlink_to(path)

    def install(self, package, version, pattern):
        """Install a package of conda-forge where the user can read it, and link the programs that match."""
        prefix = self._directory / package
        tools.create_conda_prefix(prefix, package, version)
        for path in prefix.glob(f"bin/{pattern}"):
            (self.programs / path.name).symlink_to(path)

    def run(self, commands, before=()):
        with self._log_path.open("w") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            status = subprocess.call([*before, *self._shell, commands], cwd=self.clone, **streams)
        output = self._log_path.read_text()
        assert status == 0, output
        return output

    def check_readme(self):
        [commands] = examples("README.md", "sh", "Run and test it")
        [demo] = [line for line in commands.splitlines() if line.startswith("make demo")]
        redis = tools.newer_server("redis-8").parent
        output = self.run(demo, before=["unshare", "--net", "sh", "-ec", BESIDE_REDIS, "sh", redis])
        has_passed = "HEALED: all 16384 slots serve again" in output and "The commands have passed." in output
        # One connection has asked for this number.
        connections = int(re.findall(r"total_connections_received:(\d+)", output)[-1]) - 1
        files = [path for path in self.home.rglob("*") if path.is_file() and "/.cache/pip/" not in str(path)]
        assert (has_passed, connections, files) == (True, 0, []), f"{output}\n{connections=}, {files=}"


@pytest.fixture
def machine(tmp_path):
    if sys.platform != "linux" or os.geteuid() != 0:
        tools.give_up("needs root on Linux, to become another user")
    # Only its owner can enter tmp_path.
    with tempfile.TemporaryDirectory() as directory:
        yield Machine(Path(directory), tmp_path / "commands.log")


def test_the_demo_heals_and_leaves_no_trace(machine):
    machine.link_programs(without=r"(^|-)(g?cc|[cg]\+\+|clang)\b")
    machine.install("python", "3.11", "python3")
    machine.run("make .venv/installed")
    machine.check_readme()
