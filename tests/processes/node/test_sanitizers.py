"""The C files, built with sanitizers and fuzzed."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.long


@pytest.mark.release
@pytest.mark.needs("gcc")
@pytest.mark.skipif(sys.platform != "linux", reason="the sanitizers are those of gcc")
@pytest.mark.parametrize("fuzzer", ["lua_libraries", "quick_io"])
def test_the_sanitizers_find_no_fault(fuzzer):
    command = [sys.executable, "-m", f"tests.fuzz.{fuzzer}"]
    subprocess.run(command, cwd=Path(__file__).parents[3], check=True)
