"""The samples in docs.json that work on data, each with the requests that prepare a server for it."""

from collections.abc import Callable, Iterator
from functools import cache
from typing import Any, Final

import attrs

from tests.support.node import TestNode, parse_replies
from trivet_deploy.internal.bench.growth.case import Case, encode, requests_of
from trivet_deploy.internal.bench.growth.samples import cases_by_place
from trivet_deploy.internal.bench.growth.scenes import KINDS, NAMED_SCENES, Values
from trivet_deploy.internal.bench.growth.stage import with_reply
from trivet_node.command import MAY_REPLICATE, READONLY, WRITE
from trivet_node.commands.table import COMMANDS

ROWS: Final = {row.name: row for command in COMMANDS for row in command.with_subcommands()}
SMALL: Final = 6
# Too many members for a compact encoding.
LARGE: Final = 150

# Sends requests, and returns their replies.
Send = Callable[[bytes], list[Any]]


def commands_of(case: Case) -> list[str]:
    """Return the names of the commands and subcommands that a case measures."""
    requests = [[word.lower() for word in words] for words in requests_of(case.run)]
    return ["|".join(words[:2]) if ROWS[words[0]].subcommands else words[0] for words in requests]


@attrs.frozen
class Sample:
    """A case in one of its places."""

    place: str
    case: Case

    def __str__(self) -> str:
        return f"{self.case.name} on {self.place}"

    def prepare(self, send: Send, size: int = SMALL) -> bytes:
        """Fill an empty server and run the step before the sample. Return the sample's own requests."""
        values = Values(self.place, size)
        send(b"".join(values.requests(1) if self.place in KINDS else _scene_data(self.place)))
        words = values.words(0)
        if self.case.before:
            words = with_reply(words, send(encode(self.case.before, words))[0])
        return encode(self.case.run, words)


@cache
def _scene_data(place: str) -> list[bytes]:
    return list(NAMED_SCENES[place].fill(1 if place == "crowd" else SMALL))


def _data_samples() -> Iterator[tuple[str, Sample]]:
    for place in (*KINDS, "crowd", "search"):
        for case in cases_by_place()[place]:
            for name in set(commands_of(case)):
                if ROWS[name].flags & (READONLY | WRITE | MAY_REPLICATE):
                    yield name, Sample(place, case)


# By the name of the command.
DATA_SAMPLES: Final[dict[str, list[Sample]]] = {}
for _name, _sample in sorted(_data_samples(), key=lambda pair: pair[0]):
    DATA_SAMPLES.setdefault(_name, []).append(_sample)


def sender(node: TestNode) -> Send:
    """Return a function that sends requests to the node, and fails if a reply is an error."""

    def send(requests: bytes) -> list[Any]:
        replies = parse_replies(node.first.send(requests))
        assert not any(isinstance(reply, str) for reply in replies), (requests[:200], replies[-5:])
        return replies

    return send
