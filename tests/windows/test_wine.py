"""Runs some of the tests for Windows under Wine. There, each start of Python with its imports takes several seconds."""

import contextlib
import platform
import re

import pytest

from tests.support.tools import ROOT
from tests.support.wine import windows_python

pytestmark = [
    pytest.mark.long,
    pytest.mark.linux("Wine"),
    pytest.mark.skipif(platform.machine() != "x86_64", reason="needs x86, for Wine"),
    pytest.mark.needs("wine"),
    pytest.mark.timeout(1800),
]

# With `-ptrio`, pytest would import trio in its own way, past wine_workarounds.py.
PYTEST = ("-m", "pytest", "-q", "--disable-plugin-autoload", "-ptimeout", "-ppytest_trio.plugin", "-pno:cacheprovider")
MAIN = (
    "windows/test_laptop.py::test_the_readme_passes_beside_tests_that_need_unix",
    "windows/test_laptop.py::test_tls_carries_a_large_value",
    "windows/test_laptop.py::test_scripts_have_integers_of_64_bits",
)
# The workflow for Windows runs all that systems.py lists.
FURTHER = (
    "windows/test_laptop.py",
    "client/commands/test_scripting.py",
    "client/recipes/test_leaderboard.py",
    "processes/deploy/testing/test_embedded_owner.py",
)


def count_passed(*parts):
    with (
        contextlib.chdir(ROOT),
        windows_python(*PYTEST, "--up-to=long", *(f"tests/{each}" for each in parts)) as process,
    ):
        output, _ = process.communicate()
    assert process.returncode == 0, output
    return int(re.findall(r"(\d+) passed", output)[-1])


def test_the_test_kit_and_the_client_work():
    assert count_passed(*MAIN) == 5


# On a busy machine, a system call under Wine takes milliseconds, and tests with short leases fail.
@pytest.mark.alone
@pytest.mark.release
def test_the_commands_and_what_differs_on_windows_work():
    """The number is somewhat below the true one. It shows if whole groups of tests begin to be skipped."""
    assert count_passed(*FURTHER) >= 30
