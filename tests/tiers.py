"""Which test runs when.

| tier | marker | command |
| --- | --- | --- |
| quick | none | `make test` |
| long | `long` | `make test-all`, as CI runs it for each change |
| release | `release` | `make test-release`, as CI runs it each night |

A test gets its marker from a decorator, from its file's `pytestmark`, or from its directory. tests/run.py runs a tier
in stages, one for each call of pytest, and `stages_of()` gives each test at least one of them.
"""

import ast
import functools
import itertools
import re
from collections.abc import Set
from enum import StrEnum
from pathlib import Path
from typing import Final

# The markers of whole directories. A file with the marker `quick` is exempt from `long`.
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
# The markers of single tests that decide their stages. `quick`, `other_python` and `heavy` are only for whole files.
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


def _text_of(path: str) -> str:
    return (Path(__file__).parent / path).read_text(encoding="utf-8")


@functools.cache
def file_markers(path: str) -> frozenset[str]:
    """Return the markers that all tests of a file have, without importing it."""
    text = _text_of(path)
    # A search of the text would also find the suites that the tests of the plugin keep in strings.
    body = ast.parse(text).body if "pytestmark" in text else []
    assignments = [each for each in body if isinstance(each, ast.Assign)]
    statements = [ast.unparse(each.value) for each in assignments if ast.unparse(each.targets[0]) == "pytestmark"]
    own = frozenset(re.findall(r"pytest\.mark\.(\w+)", " ".join(statements)))
    inherited = {marker for marker, directories in DIRECTORIES.items() if path.startswith(directories)}
    return own | (inherited - {"long"} if "quick" in own else inherited)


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
    is_quick = "long" not in markers and not is_release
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
    elif "long" in markers:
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
