"""A process knows its own memory."""

import subprocess
import sys

import pytest

from trivet_wire.process import linux

pytestmark = [pytest.mark.long, pytest.mark.skipif(linux.IS_PORTABLE, reason="it needs /proc")]

PROGRAM = """
import os, resource
from trivet_wire.process.linux import memory_sizes

def grows():
    before = memory_sizes()
    data = b"x" * 50_000_000
    return all(new - old > 40_000_000 for old, new in zip(before, memory_sizes()))

memory_sizes()
if os.fork() == 0:
    os._exit(0 if grows() else 1)
assert os.wait()[1] == 0
resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
assert grows()
"""


def test_the_sizes_are_current_in_a_fork_and_at_the_limit_of_open_files():
    subprocess.run([sys.executable, "-c", PROGRAM], check=True)
