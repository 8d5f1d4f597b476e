"""The file in which the programs of one framework note what happens to each job. No fault of the servers affects it."""

import os
from collections import Counter
from enum import StrEnum
from pathlib import Path
from typing import Final

import attrs

# The variable with the path of the file. The caller ends when a file with the suffix STOP is beside it.
VARIABLE: Final = "TRIVET_LEDGER"
STOP: Final = ".stop"


class Entry(StrEnum):
    # The framework has taken the job. The entry also has the seconds that the call took.
    SENT = "sent"
    # The call has raised an exception. The entry also has the seconds, and the exception.
    FAILED = "failed"
    RAN = "ran"


def note(entry: Entry, number: int, *details: object) -> None:
    """Append one line by one write, so that several processes can do so."""
    with open(os.environ[VARIABLE], "a") as file:
        file.write(" ".join(map(str, (entry, number, *details))).replace("\n", " ") + "\n")


@attrs.define
class Tally:
    """What a ledger says. A job whose call has failed may run or not, but it must not run twice."""

    calls: int = 0
    sent: set[int] = attrs.field(factory=set)
    runs: Counter[int] = attrs.field(factory=Counter)
    errors: list[str] = attrs.field(factory=list)
    longest_call_s: float = 0.0

    @property
    def lost(self) -> int:
        return len(self.sent - self.runs.keys())

    @property
    def repeated(self) -> int:
        return sum(count > 1 for count in self.runs.values())


def read(path: Path) -> Tally:
    tally = Tally()
    # The last line is empty, or still being written.
    for line in path.read_text().split("\n")[:-1]:
        entry, number, *details = line.split(" ", 3)
        if entry == Entry.RAN:
            tally.runs[int(number)] += 1
            continue
        tally.calls += 1
        tally.longest_call_s = max(tally.longest_call_s, float(details[0]))
        if entry == Entry.SENT:
            tally.sent.add(int(number))
        else:
            tally.errors.append(details[1])
    return tally
