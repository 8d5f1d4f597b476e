"""Which test runs when. docs/development.md explains it for contributors.

A test is quick, unless it has the marker `long`, `release` or `alone`, which is for a release too. A stage is one call
of pytest: the tests of a tier that run in the same way.
"""

import functools
import re
from collections.abc import Set
from pathlib import Path
from typing import Final

TIERS: Final = ("quick", "long", "release")
WAYS: Final = ("interpreted", "compiled", "containers")
STAGES: Final = ("quick", *(f"{tier}-{way}" for tier in TIERS[1:] for way in WAYS), "release-alone")
# These tests need the image, and run one at a time.
CONTAINERS: Final = ("docker/", "kubernetes/")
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


def traits_of(item) -> set[str]:
    """Return what decides the stages of a collected test: the names of its markers, and the fixture `time_limit`."""
    return {marker.name for marker in item.iter_markers()} | ({"time_limit"} & set(item.fixturenames))


def tier_of(traits: Set[str]) -> str:
    return "release" if traits & {"release", "alone"} else "long" if "long" in traits else "quick"


def stages_of(path: str, traits: Set[str]) -> set[str]:
    """Return the stages that run a test."""
    if "alone" in traits:
        return {"release-alone"}
    can_compile = path.startswith(COMPILED) and "interpreted" not in traits
    way = "containers" if path.startswith(CONTAINERS) else "compiled" if can_compile else "interpreted"
    tier = tier_of(traits)
    stages = {"quick" if tier == "quick" else f"{tier}-{way}"}
    # The same tests must pass in both builds. A simulation spends most of its time in interpreted code anyway.
    if tier == "quick" and can_compile and path.startswith(("unit/", "processes/")):
        stages.add("release-compiled")
    if "time_limit" in traits:
        stages.add("release-alone")
    return stages


@functools.cache
def _text_of(path: str) -> str:
    return (Path(__file__).parent / path).read_text(encoding="utf-8")


def file_markers(path: str) -> set[str]:
    """Return the markers that all tests of a file have, without importing it."""
    # The tests of the plugin keep suites in strings. Parsing all files would cost each worker seconds.
    code = re.sub(r"(?s)(\"{3}|'{3}).*?\1", "", _text_of(path))
    statements = re.findall(r"(?m)^pytestmark = .*(?:\n[ )\]].*)*", code)
    return set(re.findall(r"pytest\.mark\.(\w+)", " ".join(statements)))


def possible_stages(path: str) -> set[str]:
    """Return the stages that the tests of a file can have. Other stages do not import the file."""
    markers = file_markers(path)
    named = re.findall(r"(?<=mark\.)(?:interpreted|alone)\b|\btime_limit\b", _text_of(path))
    choices = [markers | {tier, trait} for tier in TIERS for trait in {"", *named}]
    return {stage for traits in choices for stage in stages_of(path, traits)}


def is_in_area(area: str, path: str, test: str | None = None) -> bool:
    """Return whether a test has the word `area` in its path or name. Without `test`, any test of the file counts."""
    names = [test] if test else re.findall(r"def (test_\w+)", _text_of(path))
    stem = re.escape(re.sub("(y|ies|s)$", "", area.lower()))
    return re.search(rf"(?<![a-z]){stem}(y|ies|e?s)?(?![a-z])", " ".join([path, *names])) is not None
