"""The C forms of the libraries of scripts give the same results as their forms in Lua and Python."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.fuzz.lua_libraries import CASES, Forms
from trivet_wire.build import IS_COMPILED

pytestmark = pytest.mark.skipif(not IS_COMPILED, reason="only the compiled build has the C forms")


@pytest.mark.parametrize("library", CASES)
def test_both_forms_agree_on_random_input(library):
    forms = Forms()
    for seed in range(5):
        assert forms.differences(library, seed) == []


@pytest.mark.release
@pytest.mark.skipif(sys.platform != "linux", reason="the sanitizers are those of gcc")
def test_the_sanitizers_find_no_fault():
    command = [sys.executable, "-m", "tests.fuzz.lua_libraries", "--seconds", "60"]
    subprocess.run(command, cwd=Path(__file__).parents[4], check=True)
