"""The titles of processes."""

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.long, pytest.mark.linux("/proc")]

# It hides the value of --password among its arguments, and prints its title and its short name.
_PROGRAM = """
import sys
from pathlib import Path
from trivet_wire.process.title import hide_password

hide_password(sys.argv[1:])
print(Path("/proc/self/cmdline").read_text().replace("\\0", " ").splitlines()[-1].strip())
print(Path("/proc/self/comm").read_text())
"""


def shown(*arguments: str) -> list[str]:
    command = [sys.executable, "-c", _PROGRAM, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout.splitlines()


@pytest.mark.parametrize(
    ("arguments", "title"),
    [
        (["up", "--password", "secret", "--detach"], "trivet up --password (redacted) --detach"),
        (["top", "--password=secret"], "trivet top --password=(redacted)"),
    ],
)
def test_a_password_is_hidden(arguments: list[str], title: str) -> None:
    assert shown(*arguments)[0] == title


def test_without_a_password_the_title_and_the_short_name_stay() -> None:
    title, short_name = shown("up", "--password")[:2]
    assert title == "up --password"
    assert short_name == shown("up", "--password", "secret")[1]
