"""Reads the samples of all commands, which are the cases of the benchmarks and of the tests that cover every command.

The entry of a command in `commands/*/docs.json` has a list `samples`, or in `no_sample` the reason why it has none. A
sample has the fields of a Case, and two more:

    on         where it runs: kinds of values (see scenes.py), `types` for one kind of each type, or NAMED_SCENES
    is_last    it cannot be undone, so it runs after the other samples of its scene

A sample with several requests also counts for the commands of the further ones.
"""

from functools import cache
from typing import Final

from trivet_deploy.internal.bench.growth import scenes
from trivet_deploy.internal.bench.growth.case import Case, Operation

_HOLD: Final = "DEBUG SET-ACTIVE-EXPIRE 0"
_EXPIRE: Final = "DEBUG SET-ACTIVE-EXPIRE 1"
# Work that a server does by itself, which is no command's sample.
_BACKGROUND_WORK: Final = {
    "crowd": Case("", operation=Operation.IDLE_SECOND, label="an idle second"),
    "expired-keys": Case(_EXPIRE, before=_HOLD, operation=Operation.EXPIRY, label="expiry of a key"),
    "expired-fields": Case(_EXPIRE, before=_HOLD, operation=Operation.EXPIRY, label="expiry of a field"),
    "eviction": Case(f"SET cached:$reply {'v' * 2000} EX 9000", before="INCR key:count", label="SET that evicts"),
}


@cache
def cases_by_place() -> dict[str, list[Case]]:
    """Return the cases for each kind of value and each named scene, in the order in which they run."""
    from trivet_node.commands.documentation import load  # noqa: PLC0415 (most of a node: that takes long)

    found: dict[str, list[Case]] = {place: [] for place in (*scenes.KINDS, *scenes.NAMED_SCENES)}
    for place, case in _BACKGROUND_WORK.items():
        found[place].append(case)
    samples = [dict(sample) for _, entry in sorted(load().items()) for sample in entry.get("samples", [])]
    for sample in sorted(samples, key=lambda sample: sample.pop("is_last", False)):
        places = sample.pop("on").replace("types", " ".join(scenes.TYPES)).split()
        case = Case(**sample | {"operation": Operation[sample.get("operation", "requests").upper()]})
        for place in places:
            found[place].append(case)
    return found
