"""What a node keeps as a coordinator, and the questions that it has not answered yet. None of it is saved."""

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from trivet_node.clients.blocking import FOREVER, Wait
from trivet_node.clients.client import Client
from trivet_node.search.turns import Turns
from trivet_node.server.search.cluster.jobs import Job, Jobs
from trivet_node.server.search.cluster.messages import Question
from trivet_node.server.search.cluster.plans import Change
from trivet_node.server.state import Server

_UNSETTLED_MAX: Final = 100


class ShardsWait(Wait):
    """A client that waits for a job, which has its own time limits.

    `finish` appends the reply and returns True, or raises its error. If it returns False, it needs a further turn.
    It can also give the wait a further job, with a new `finish` and new `turns`.
    """

    def __init__(
        self, client: Client, job: Job, finish: Callable[[Job, Turns], bool], turns: Turns, change: Change | None
    ) -> None:
        super().__init__(client, FOREVER)
        self.can_be_unblocked = False
        self.job = job
        self.finish = finish
        self.turns = turns
        # None for a query.
        self.change = change


class QueuedQuestion(NamedTuple):
    link: int
    number: int
    question: Question
    # The monotonic time of its arrival, or of the latest Working.
    silent_since_ms: int
    # The work that a long query has done so far.
    turns: Turns


class Coordinator:
    def __init__(self) -> None:
        self.questions: deque[QueuedQuestion] = deque()
        # The questions that have proved long, oldest first, by their links and numbers.
        self.long_parts: dict[tuple[int, int], QueuedQuestion] = {}
        self.jobs = Jobs()
        self.waits: dict[Job, ShardsWait] = {}
        # The clients whose jobs have ended, and whose results are still being merged, oldest first.
        self.merges: list[ShardsWait] = []
        # Decides which of the running parts and merges get the next turn.
        self.turn_count = 0
        # The job that takes entries from another primary.
        self.pull: Job | None = None
        # The generation of the catalog whose digest the heartbeats have.
        self.announced_generation = 0
        # The latest changes with an unknown outcome, by their arguments.
        self.unsettled: dict[tuple[bytes, ...], Change] = {}

    def keep_unsettled(self, change: Change) -> None:
        self.unsettled[tuple(change.arguments)] = change
        if len(self.unsettled) > _UNSETTLED_MAX:
            del self.unsettled[next(iter(self.unsettled))]


def coordinator_of(server: Server) -> Coordinator:
    if server.search.coordinator is None:
        server.search.coordinator = Coordinator()
    return server.search.coordinator
