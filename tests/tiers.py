"""Which test runs when. docs/development.md explains it for contributors.

A test's markers alone give its tier. A stage is one call of pytest: the tests of a tier that run in the same way.
"""

import functools
import re
from collections import Counter
from collections.abc import Iterable, Set
from pathlib import Path
from typing import Any, Final

# Each but the first is also a marker.
TIERS: Final = ("quick", "long", "release", "nightly")
WAYS: Final = ("interpreted", "compiled", "alone")
STAGES: Final = ("quick", *(f"{tier}-{way}" for tier in TIERS[1:] for way in WAYS))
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


class Cases:
    """Gives the cases of one test their tiers, in the order in which pytest has collected them."""

    def __init__(self) -> None:
        self._counts: Counter[int] = Counter()

    def next_tier(self, markers: Iterable[Any]) -> str:
        """Return the latest tier among the markers, without those whose arguments exempt this case.

        A marker with arguments counts and moves only the cases of the tier just before its own.
        """
        rank, samples = 0, {}
        for marker in markers:
            if marker.name in TIERS and (marker.args or marker.kwargs):
                # The marker of a function comes before that of its file, and replaces it.
                samples.setdefault(TIERS.index(marker.name), marker)
            elif marker.name in TIERS:
                rank = max(rank, TIERS.index(marker.name))
        for later, marker in sorted(samples.items()):
            if later == rank + 1:
                if not _is_exempt(self._counts[later], *marker.args, **marker.kwargs):
                    rank = later
                self._counts[later] += 1
        return TIERS[rank]


def _is_exempt(index: int, *, but_first: int = 1, but_every: int | None = None) -> bool:
    return index < but_first or (but_every is not None and index % but_every == 0)


def stages_of(path: str, tier: str, traits: Set[str]) -> set[str]:
    """Return the stages that run a test. `traits` are the names of its markers and fixtures."""
    can_compile = path.startswith(COMPILED) and "interpreted" not in traits
    way = "alone" if "alone" in traits else "compiled" if can_compile else "interpreted"
    # The nightly tier repeats the others, with all seeds and at full length.
    stages = {"quick" if tier == "quick" else f"{tier}-{way}", f"nightly-{way}"}
    # The same tests must pass in both builds. A simulation spends most of its time in interpreted code anyway.
    if way == "compiled" and path.startswith(("unit/", "processes/")):
        stages.add("nightly-interpreted")
        if tier == "quick":
            stages.add("release-compiled")
    if "time_limit" in traits:
        stages |= {"release-alone", "nightly-alone"}
    return stages


@functools.cache
def _text_of(path: str) -> str:
    return (Path(__file__).parent / path).read_text(encoding="utf-8")


def file_markers(path: str) -> set[str]:
    """Return the markers without arguments that all tests of a file have, without importing it."""
    # The tests of the plugin keep suites in strings. Parsing all files would cost each worker seconds.
    code = re.sub(r"(?s)(\"{3}|'{3}).*?\1", "", _text_of(path))
    statements = re.findall(r"(?m)^pytestmark = .*(?:\n[ )\]].*)*", code)
    return set(re.findall(r"pytest\.mark\.(\w+)\b(?!\()", " ".join(statements)))


def possible_stages(path: str) -> set[str]:
    """Return the stages that the tests of a file can have. Other stages do not import the file."""
    markers = file_markers(path)
    earliest = max(rank for rank, tier in enumerate(TIERS) if tier in {"quick", *markers})
    named = re.findall(r"(?<=mark\.)(?:interpreted|alone)\b|\btime_limit\b", _text_of(path))
    choices = [markers, *(markers | {name} for name in named)]
    return {stage for tier in TIERS[earliest:] for traits in choices for stage in stages_of(path, tier, traits)}


def is_in_area(area: str, path: str, test: str | None = None) -> bool:
    """Return whether a test has the word `area` in its path or name. Without `test`, any test of the file counts."""
    names = [test] if test else re.findall(r"def (test_\w+)", _text_of(path))
    stem = re.escape(re.sub("(y|ies|s)$", "", area.lower()))
    return re.search(rf"(?<![a-z]){stem}(y|ies|e?s)?(?![a-z])", " ".join([path, *names])) is not None
