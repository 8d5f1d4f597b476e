"""Runs the plans of a coordinator: sends their questions, collects the answers, and enforces the time limits.

A plan is a generator (plans.py). It yields a round of questions, one for each of some nodes, and gets all their
answers. Or it yields a Pause before it tries again. A node that cannot be asked, or whose link closes, counts as
answering Later.

    start()            begin a plan
    receive()          an answer has arrived
    advance()          continue the plans that can; return those that have ended
    next_deadline()    when to call advance() if nothing happens before

Questions go to the outboxes of `state.search`. Times are monotonic milliseconds.
"""

from collections.abc import Generator
from typing import Any, Final, NamedTuple, TypeVar

from trivet_node.cluster import messages, search_transport, versions
from trivet_node.cluster.nodes import NEVER, ClusterNode
from trivet_node.cluster.state import ClusterState
from trivet_node.command import CommandError
from trivet_node.server.search.cluster.messages import Answer, Later, Question, encode

_FIRST_PAUSE_MS: Final = 2
_PAUSE_MAX_MS: Final = 50
_UNREACHABLE: Final = Later(b"cannot be reached")


class Pause(NamedTuple):
    """`obstacle` says why the plan must try again. It becomes part of the error if the time runs out."""

    obstacle: bytes
    # Whether the obstacle is only the build of an index.
    is_building: bool = False


T = TypeVar("T")
Round = dict[ClusterNode, Question]
Answers = dict[ClusterNode, Answer]
Plan = Generator[Round | Pause, Answers, T]


class Limits(NamedTuple):
    """For how long a plan may try again, wait for the answers of one round, and wait while shards build an index."""

    retry_ms: int
    answer_ms: int
    build_ms: int


class OutOfTime(Exception):
    """A plan has not ended in time. `text` names the last obstacle."""

    def __init__(self, pause: Pause) -> None:
        super().__init__(pause.obstacle)
        self.text = pause.obstacle
        self.is_building = pause.is_building


class Job:
    """A running plan. When it has ended, it has a `result` or an `error`."""

    def __init__(self, plan: Plan[Any], limits: Limits) -> None:
        self.plan = plan
        self.limits = limits
        self.result: Any = None
        self.error: CommandError | OutOfTime | None = None
        # When the plan has first met a build, and another obstacle.
        self.building_since_ms = NEVER
        self.hindered_since_ms = NEVER
        self.pause_ms = _FIRST_PAUSE_MS
        # The end of the pause, or of the wait for answers.
        self.due_ms = 0
        # The numbers of the unanswered questions of this round, and its answers; None before the plan has begun.
        self.unanswered: set[int] = set()
        self.answers: Answers | None = None


class _Call(NamedTuple):
    job: Job
    node: ClusterNode
    link: int


class Jobs:
    def __init__(self) -> None:
        self._jobs: dict[Job, None] = {}
        # The unanswered questions, by their numbers.
        self._calls: dict[int, _Call] = {}
        self._last_number = 0

    def __len__(self) -> int:
        return len(self._jobs)

    def start(self, job: Job) -> None:
        """Let the next advance() begin a job."""
        self._jobs[job] = None

    def cancel(self, job: Job) -> None:
        """End a job. The answers that are on their way will be ignored."""
        del self._jobs[job]
        for number in job.unanswered:
            del self._calls[number]
        job.plan.close()

    def receive(self, link: int, number: int, answer: Answer) -> None:
        call = self._calls.get(number)
        if call is None or call.link != link:
            return
        del self._calls[number]
        job = call.job
        assert job.answers is not None
        job.unanswered.remove(number)
        job.answers[call.node] = answer
        if not job.unanswered:
            job.due_ms = 0

    def keep_waiting(self, link: int, number: int, now_ms: int) -> bool:
        """A node is still working on a question. Return whether a job needs the answer."""
        call = self._calls.get(number)
        if call is None or call.link != link:
            return False
        call.job.due_ms = now_ms + call.job.limits.answer_ms
        return True

    def receive_rejection(self, link: int) -> None:
        """The node behind a link has dropped questions."""
        for number, call in list(self._calls.items()):
            if call.link == link:
                self.receive(link, number, Later(b"does not know this node yet"))

    def advance(self, state: ClusterState, now_ms: int) -> list[Job]:
        for number, call in list(self._calls.items()):
            if _link_to(state, call.node) != call.link or not call.node.is_primary():
                self.receive(call.link, number, _UNREACHABLE)
        ended = [job for job in self._jobs if now_ms >= job.due_ms and not self._continue(state, job, now_ms)]
        for job in ended:
            self.cancel(job)
        return ended

    def next_deadline(self) -> int:
        return min((job.due_ms for job in self._jobs), default=NEVER)

    def _continue(self, state: ClusterState, job: Job, now_ms: int) -> bool:
        """Let a job take its next step. Return whether it goes on."""
        try:
            if job.unanswered:
                raise OutOfTime(Pause(about(self._calls[min(job.unanswered)].node, b"does not answer in time")))
            step = next(job.plan) if job.answers is None else job.plan.send(job.answers)
            job.answers = {}
            if isinstance(step, Pause):
                _pause(job, step, now_ms)
            else:
                self._ask(state, job, step, now_ms)
        except StopIteration as end:
            job.result = end.value
        except (CommandError, OutOfTime) as error:
            job.error = error
        else:
            return True
        return False

    def _ask(self, state: ClusterState, job: Job, questions: Round, now_ms: int) -> None:
        assert job.answers is not None
        for node, question in questions.items():
            link = _link_to(state, node)
            if link is None:
                job.answers[node] = _UNREACHABLE
                continue
            self._last_number += 1
            self._calls[self._last_number] = _Call(job, node, link)
            job.unanswered.add(self._last_number)
            search_transport.enqueue(state, link, encode(self._last_number, question))
        job.due_ms = now_ms + job.limits.answer_ms if job.unanswered else 0


def about(node: ClusterNode, predicate: bytes) -> bytes:
    """Return a sentence about a node, for an error."""
    return b"the node at %b:%d %b" % (node.host.encode(), node.port, predicate)


def _pause(job: Job, pause: Pause, now_ms: int) -> None:
    if pause.is_building:
        job.building_since_ms = now_ms if job.building_since_ms == NEVER else job.building_since_ms
        job.hindered_since_ms = NEVER
        end_ms = job.building_since_ms + job.limits.build_ms
    else:
        job.hindered_since_ms = now_ms if job.hindered_since_ms == NEVER else job.hindered_since_ms
        end_ms = job.hindered_since_ms + job.limits.retry_ms
    if now_ms >= end_ms:
        raise OutOfTime(pause)
    job.due_ms = min(now_ms + job.pause_ms, end_ms)
    job.pause_ms = min(2 * job.pause_ms, _PAUSE_MAX_MS)


def _link_to(state: ClusterState, node: ClusterNode) -> int | None:
    """Return the link over which a node can be asked now."""
    if node is state.myself:
        return search_transport.OWN_LINK
    is_usable = node.link_is_up and not node.is_failing() and versions.understands(node, messages.SEARCH)
    return node.link if is_usable else None
