"""The C files of the sandbox, built with sanitizers and fuzzed."""

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.release
@pytest.mark.skipif(sys.platform != "linux", reason="the sanitizers are those of gcc")
def test_the_sanitizers_find_no_fault():
    command = [sys.executable, "-m", "tests.fuzz.lua_libraries", "--seconds", "60"]
    subprocess.run(command, cwd=Path(__file__).parents[3], check=True)
