"""Which test runs when.

| tier | marker | command |
| --- | --- | --- |
| quick | none | `make test` |
| long | `long` | `make test-all`, as CI runs it for each change |
| release | `release` | `make test-release`, as CI runs it each night |

A test gets its marker from a decorator, from its file's `pytestmark`, or from its directory. tests/run.py runs a tier
in stages, one for each call of pytest, and `stages_of()` gives each test at least one of them.

Tests with real or simulated servers are expensive. So outside unit/, the quick tier has only the QUICK_FILES, and the
long tier runs the other files even if they have no marker.
"""

import functools
import itertools
import re
from collections.abc import Set
from enum import StrEnum
from pathlib import Path
from typing import Final

# The CPU time that each tier may take at 2 GHz, without the installation into .venv.
BUDGETS_CPU_S: Final = {"quick": 300, "long": 5400, "release": 10_800}
# By directory, without "test_" and ".py". They include a failover of processes, the client, the proxy and seeds.
_QUICK_NAMES: Final = {
    "client": "cluster deadlines_and_order near_cache single subscriptions transactions",
    "client/commands": "arguments interface json keys newer_commands scripting server sets sorted_sets streams strings",
    "client/recipes": "cache leaderboard limits lock queue sessions",
    "differential": "server_commands",
    "interop": "clients",
    "processes": "handover",
    "processes/deploy/admin": "check",
    "processes/deploy/drills": "command",
    "processes/deploy/testing": "embedded_store local_servers proxy_kit",
    "simulation": "seeds tools",
    "simulation/application": "races time",
    "simulation/chaos": "classic_bugs",
    "simulation/client": "exactly_once",
    "simulation/persistence": "starts",
    "simulation/search": "cursors",
}
QUICK_FILES: Final = frozenset(
    f"{directory}/test_{name}.py" for directory, names in _QUICK_NAMES.items() for name in names.split()
)
# The markers of whole directories. The QUICK_FILES are exempt from `long`.
DIRECTORIES: Final = {
    "long": ("crashes/", "differential/", "docker/", "installation/", "interop/", "manual/", "operation/", "releases/"),
    "release": ("kubernetes/", "machines/"),
    # The simulation of applications replaces parts of Python.
    "other_python": ("simulation/application/",),
    "whole_path": ("docker/", "installation/", "kubernetes/", "machines/"),
}
# The long tests of these directories need not declare redis-server one by one.
BESIDE_REDIS: Final = ("differential/", "docker/", "interop/", "operation/")
# The tests of modules that mypyc compiles.
COMPILED: Final = (
    "differential/",
    "interop/",
    "processes/node/",
    "processes/wire/",
    "simulation/",
    "unit/node/",
    "unit/wire/",
)
# The markers of single tests that decide their stages. `other_python` and `heavy` are only for whole files.
MARKERS: Final = ("long", "release", "interpreted", "benchmark")


class Stage(StrEnum):
    """The values of pytest's option --stage."""

    QUICK = "quick"
    LONG = "long"
    COMPILED = "compiled"
    CONTAINERS = "containers"
    RELEASE_INTERPRETED = "release-interpreted"
    RELEASE_COMPILED = "release-compiled"
    RELEASE_CONTAINERS = "release-containers"
    OTHER_PYTHON = "other-python"
    KUBERNETES = "kubernetes"
    MACHINES = "machines"
    HEAVY = "heavy"
    BENCHMARKS = "benchmarks"


@functools.cache
def _text_of(path: str) -> str:
    return (Path(__file__).parent / path).read_text(encoding="utf-8")


@functools.cache
def file_markers(path: str) -> frozenset[str]:
    """Return the markers that all tests of a file have, without importing it."""
    text = _text_of(path)
    # The tests of the plugin keep suites in strings. Parsing all files would cost each worker seconds.
    code = re.sub(r"(?s)(\"{3}|'{3}).*?\1", "", text) if "pytestmark" in text else ""
    statements = re.findall(r"(?m)^pytestmark = .*(?:\n[ )\]].*)*", code)
    own = frozenset(re.findall(r"pytest\.mark\.(\w+)", " ".join(statements)))
    inherited = {marker for marker, directories in DIRECTORIES.items() if path.startswith(directories)}
    return own | (inherited - {"long"} if path in QUICK_FILES else inherited)


def stages_of(path: str, markers: Set[str]) -> set[Stage]:
    """Return the stages that run a test with these markers."""
    is_release = "release" in markers
    if path.startswith("kubernetes/"):
        return {Stage.KUBERNETES}
    if path.startswith("machines/"):
        return {Stage.MACHINES}
    # Each node calls setsid(), so Linux's autogroup scheduling gives it as much CPU time as all workers of pytest
    # together. A few busy nodes would starve the other tests of their stage.
    if "heavy" in markers:
        return {Stage.HEAVY}
    if path.startswith("docker/"):
        return {Stage.RELEASE_CONTAINERS if is_release else Stage.CONTAINERS}
    stages = {Stage.BENCHMARKS} if "benchmark" in markers else set()
    if "other_python" in markers:
        stages.add(Stage.OTHER_PYTHON)
    is_in_quick_file = path in QUICK_FILES or path.startswith(("unit/", "test_"))
    is_quick = is_in_quick_file and "long" not in markers and not is_release
    if is_quick:
        stages.add(Stage.QUICK)
    if path.startswith(COMPILED) and "interpreted" not in markers:
        # This stage repeats the tests of the other tiers with all their seeds.
        stages.add(Stage.RELEASE_COMPILED)
        # A simulation spends most of its time in interpreted code, so a quick one need not run in both builds.
        if not is_release and not (is_quick and path.startswith("simulation/")):
            stages.add(Stage.COMPILED)
        if not is_quick and path.startswith(("processes/", "unit/")):
            stages.add(Stage.RELEASE_INTERPRETED)
    elif is_release:
        stages.add(Stage.RELEASE_INTERPRETED)
    elif not is_quick:
        stages.add(Stage.LONG)
    return stages


def possible_stages(path: str) -> set[Stage]:
    """Return the stages that the tests of a file can have, whatever their decorators."""
    # Few files name this marker, and without it the long stage has no use for the tests of compiled modules.
    possible = [each for each in MARKERS if each != "interpreted" or each in _text_of(path)]
    choices = (itertools.combinations(possible, count) for count in range(len(possible) + 1))
    return {
        stage
        for markers in itertools.chain.from_iterable(choices)
        for stage in stages_of(path, file_markers(path).union(markers))
    }
