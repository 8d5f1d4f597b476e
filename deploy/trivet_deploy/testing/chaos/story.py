"""What has happened in a run: the commands of the application with their outcomes, and the faults between them.

A simulated node reports each command when it runs it, and the entries are in that order. With other servers, a command
enters the story when its reply passes the tap.
"""

import itertools
from collections import Counter
from collections.abc import Collection, Sequence
from enum import Enum, auto
from typing import ClassVar

import attrs


class Outcome(Enum):
    RAN = auto()
    # The node has redirected or refused the command.
    REFUSED = auto()
    UNANSWERED = auto()


@attrs.define
class Attempt:
    """One request for the command with this `number`. `result` continues a sentence that begins with the command.

    `words` and `result` are short, and safe for a terminal. `fault` says what has happened to the request or the reply.
    `place` is the line of the application, if it is known. Two attempts with the same `content` have the same request
    and the same reply, to the last byte.
    """

    sent_s: float
    time_s: float
    number: int
    is_repeat: bool
    node: str
    words: str
    outcome: Outcome
    result: str
    fault: str = ""
    client: str = ""
    place: str = ""
    content: object = None
    # None: only a simulated node tells whether a command has changed something.
    is_write: bool | None = None
    is_lost: bool = False

    @property
    def is_plain(self) -> bool:
        return self.outcome is Outcome.RAN and not self.is_repeat and not self.fault


@attrs.define
class Event:
    """`kind` is `fault`, `repair`, or `nodes` for what the servers have done by themselves.

    If the text names a command, `client` has sent that. A long story may leave out an event that `is_routine`.
    """

    time_s: float
    kind: str
    text: str
    client: str = ""
    is_routine: bool = False


@attrs.frozen
class RoleSeen:
    """From `time_s` on, a server is `primary`, `replica`, `sentinel`, `paused` or `down`."""

    time_s: float
    server: str
    role: str


@attrs.define
class Story:
    """The story of all blocks of one run. Times are seconds since the first block began.

    With `only`, just the commands with these numbers have their faults. `faults` has the numbers of those that did.
    """

    # While pytest runs a test, all blocks write into this one.
    current: ClassVar["Story | None"] = None

    seed: int | None = None
    only: Collection[int] | None = None
    # The run gets this share of the simulation's time limit.
    limit_share: float = 1.0
    entries: list[Attempt | Event] = attrs.field(factory=list, repr=False)
    roles: list[RoleSeen] = attrs.field(factory=list, repr=False)
    faults: list[int] = attrs.Factory(list)
    commands: int = 0
    # For each fault of data that a block has named, how many keys it has removed.
    removed_keys: Counter[str] = attrs.Factory(Counter)
    # The name of each thread, task, worker or connection that has sent a command.
    clients: dict[object, str] = attrs.field(factory=dict, repr=False)
    # With a single client, the story leaves out its name.
    names_clients: bool = False
    # Why the simulation cannot repeat the run. None: the servers are not simulated.
    unrepeatable: Sequence[str] | None = None
    # The reading of the group's clock at time 0. None: no block has begun.
    began_s: float | None = attrs.field(default=None, repr=False)

    def name_of(self, client: object, name: str) -> str:
        """Return the name of a client. A new one gets `name`, with a number if another has that."""
        if client not in self.clients:
            taken = set(self.clients.values())
            numbered = (f"{name}-{number}" for number in itertools.count(2))
            self.clients[client] = next(each for each in itertools.chain([name], numbered) if each not in taken)
        return self.clients[client]

    def outline(self) -> list[object]:
        """Return what two runs have in common if one repeats the other. Random tokens and IDs may differ."""
        return [
            (each.time_s, each.kind)
            if isinstance(each, Event)
            else (each.time_s, each.node, each.words.split()[0], each.outcome)
            for each in self.entries
        ]
