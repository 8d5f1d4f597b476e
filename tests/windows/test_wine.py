"""Runs the tests for Windows under Wine. There, each start of Python with its imports takes several seconds."""

import contextlib
import platform
import re

import pytest

from tests.support.systems import ON_WINDOWS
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
SAMPLE = (
    "windows/test_laptop.py::test_the_readme_passes_beside_tests_that_need_unix",
    "windows/test_laptop.py::test_each_command_has_help_or_says_what_to_use",
    "windows/test_laptop.py::test_a_cluster_with_faults_ends_with_its_killed_owner",
    "windows/test_laptop.py::test_another_process_that_connects_first_gets_no_channel",
    "windows/test_laptop.py::test_tls_carries_a_large_value",
    "windows/test_laptop.py::test_scripts_have_integers_of_64_bits",
    "client/commands/test_scripting.py",
    "client/recipes/test_leaderboard.py",
    "processes/deploy/testing/test_embedded_owner.py::test_keys_follow_the_fixed_value_of_a_mock",
)


def count_passed(*parts):
    with (
        contextlib.chdir(ROOT),
        windows_python(*PYTEST, "--up-to=long", *(f"tests/{each}" for each in parts)) as process,
    ):
        output, _ = process.communicate()
    assert process.returncode == 0, output
    return int(re.findall(r"(\d+) passed", output)[-1])


def test_a_sample():
    assert count_passed(*SAMPLE) >= 20


# The numbers are somewhat below the true ones. They notice if whole groups of tests begin to be skipped.
# On a busy machine, a system call under Wine takes milliseconds, and tests with short leases or long pipelines fail.
@pytest.mark.alone
@pytest.mark.release
@pytest.mark.parametrize(
    ("area", "passed_min"), [("windows", 15), ("client", 900), ("deploy", 100), ("scripting", 100)]
)
def test_all_of_an_area(area, passed_min):
    assert count_passed(*(each for each in ON_WINDOWS if area in each)) >= passed_min
