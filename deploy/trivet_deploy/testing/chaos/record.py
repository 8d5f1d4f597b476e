"""Writes the commands of the application into the story.

A command enters the story when a simulated node reports that it has run it. Its entry is completed when the reply
passes the tap, or fails to. Other servers report nothing, so there the reply makes the entry.
"""

import hashlib
from collections import deque
from collections.abc import Sequence
from typing import Final

import attrs

from trivet_deploy.faults.conversation import has_run
from trivet_deploy.faults.exchanges import REPLY_MAX_BYTES, Exchange
from trivet_deploy.faults.insight import Effect, Process, Sender
from trivet_deploy.testing.chaos.stage import Stage, Write
from trivet_deploy.testing.chaos.story import Attempt, Outcome
from trivet_deploy.testing.chaos.words import command_text, database_text, error_text, name_text, reply_text
from trivet_deploy.testing.workers import Worker
from trivet_wire.replies import encode_command

# They change no data, but other clients notice them.
_PUBLISHING: Final = (b"publish", b"spublish")
# They remove keys without naming them.
_OF_DATABASES: Final = (b"flushall", b"flushdb", b"swapdb")
_RECENT_MAX: Final = 8


@attrs.define(eq=False)
class Request:
    """One attempt at a command, until its entry is complete. A command from before the block has the `number` 0."""

    exchange: Exchange
    sender: Sender
    client: str
    sent_s: float
    number: int = 0
    is_repeat: bool = False
    is_abandoned: bool = False
    # Whether the node has let it wait.
    has_waited: bool = False
    # Whether an event says that its worker has crashed before it had the reply.
    is_told: bool = False
    # What a fault has done to it.
    fate: str = ""
    attempt: Attempt | None = None

    @property
    def words(self) -> str:
        return command_text(self.exchange.requests) + database_text(self.exchange.database)

    @property
    def identity(self) -> object:
        """What is equal for two requests with the same words."""
        return self.exchange.database, tuple(map(tuple, self.exchange.requests))

    @property
    def worker(self) -> Worker | None:
        return _worker_of(self.sender)

    @property
    def is_sender_killed(self) -> bool:
        return self.sender.process is not None and self.sender.process.is_killed

    def has_run(self, reply: bytes) -> bool:
        """A script can write, and then return an error that looks like a refusal."""
        return has_run(reply) or (self.attempt is not None and bool(self.attempt.is_write))


class Recorder:
    """It is also the `Witness` of a simulation."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._story = stage.story
        # By the ports of the server and the client: the requests without a reply, oldest first.
        self._open: dict[tuple[int, int], list[Request]] = {}
        self._first_senders: dict[Process | None, object] = {}
        self._ports = {server.address.port for server in stage.group.servers}

    def begin(self) -> None:
        if (insight := self._stage.insight) is None:
            return
        insight.add_witness(self)
        for server in self._stage.group.servers:
            port = server.address.port
            insight.follow(port)
            for exchange in insight.waiting(port):
                request = self.sent(exchange)
                request.has_waited = True
                self._add(request, Outcome.UNANSWERED, f"was already waiting on {server.name}")

    def end(self) -> None:
        if self._stage.insight is not None:
            self._stage.insight.remove_witness(self)
        for request in (each for requests in self._open.values() for each in requests):
            if request.attempt is None and not request.is_abandoned and request.number:
                self._add(request, Outcome.UNANSWERED, f"was still waiting for {self._node(request)} at the end")
        self._stage.note_lost_writes()

    # What the taps see.

    def sent(self, exchange: Exchange) -> Request:
        insight, sender, ends = self._stage.insight, Sender(), (exchange.port, exchange.connection)
        self._ports.add(exchange.port)
        if insight is not None:
            insight.follow(exchange.port)
            sender = insight.sender(exchange.connection)
        if not self._story.names_clients:
            others = (each for other, requests in self._open.items() if other != ends for each in requests)
            is_unknown = sender.identity is None and sender.process is None
            self._story.names_clients = is_unknown and any(not each.is_abandoned for each in others)
        request = Request(exchange, sender, self._client(sender, ends), self._stage.now_s())
        self._open.setdefault(ends, []).append(request)
        if (worker := request.worker) is not None:
            self._stage.recent.setdefault(worker, deque(maxlen=_RECENT_MAX)).append(exchange)
        return request

    def answered(self, request: Request, reply: bytes) -> None:
        self._close(request)
        node = self._node(request)
        if request.has_run(reply):
            if request.attempt is None:
                request.attempt = self._add_run(request)
            request.attempt.result += f" and returned {reply_text(reply)}"
            request.attempt.fault = request.fate or request.attempt.fault
        elif request.attempt is not None:
            request.attempt.outcome = Outcome.REFUSED
            request.attempt.result = f"was refused by {node}: {reply_text(reply)}"
        elif not request.is_abandoned:
            request.attempt = self._add(request, Outcome.REFUSED, f"was refused by {node}: {reply_text(reply)}")
        if request.attempt is not None and len(reply) < REPLY_MAX_BYTES:
            request.attempt.content = _digest(request, reply)

    def broken(self, request: Request, by_client: bool) -> None:
        request.is_abandoned = True
        if request.is_told:
            return
        crash = "its worker had crashed" if request.is_sender_killed else ""
        if request.attempt is None:
            reason = f", because {crash}" if crash else " in time" if by_client else ", because the connection broke"
            text = f"got no reply from {self._node(request)}{'' if request.fate else reason}"
            self._add(request, Outcome.UNANSWERED, text).content = _digest(request, text.encode())
            request.fate = ""
        elif by_client and not crash and not request.fate:
            text = f"the client stopped waiting for the reply to {request.words}"
            self._stage.note("application", text, request.client)
        else:
            request.fate = request.attempt.fault = request.fate or crash or "its reply was lost"

    def overheard(self, exchange: Exchange, reply: bytes) -> None:
        known = self._open.get((exchange.port, exchange.connection))
        request = known[0] if known else self.sent(exchange)
        request.exchange, request.has_waited = exchange, True
        if reply:
            self.answered(request, reply)
        else:
            self.broken(request, by_client=False)

    # What a simulation reports.

    def ran(self, port: int, connection: int, request: Sequence[bytes], effect: Effect) -> None:
        candidates = (each for each in self._open.get((port, connection), ()) if each.attempt is None)
        if request:
            found = next((each for each in candidates if each.exchange.requests[-1] == request), None)
        else:
            found = next((each for each in candidates if each.has_waited), None)
        if found is None:
            for name in [each for each in self._stage.expected if each == (port, tuple(request[: len(each[1])]))]:
                self._stage.expected.pop(name)(effect.is_write)
        elif effect.is_waiting:
            found.has_waited = True
        else:
            if effect.is_on_primary:
                self._stage.note_primary(self._stage.server(port))
            found.attempt = attempt = self._add_run(found)
            attempt.is_write = effect.is_write or any(
                each[0].lower() in _PUBLISHING for each in found.exchange.requests
            )
            self._note_keys(found, attempt, effect)
            if effect.is_write and self._stage.shape.replicas:
                self._stage.writes.append(Write(attempt, port, effect.position))

    def refused(self, port: int, sender: Sender) -> None:
        if port in self._ports:
            now_s, node = self._stage.now_s(), self._stage.server(port).name
            client = "" if sender.identity is None and sender.process is None else self._client(sender, None)
            attempt = Attempt(
                sent_s=now_s,
                time_s=now_s,
                number=0,
                is_repeat=False,
                node=node,
                words="a connection",
                outcome=Outcome.REFUSED,
                result=f"to {node} was refused",
                client=client,
                place=name_text(sender.place),
            )
            self._story.entries.append(attempt)

    def failed(self, process: Process, error: BaseException) -> None:
        name = self._story.name_of(process.owner, name_text(process.name))
        self._stage.note("application", f"{name} ended with {error_text(error)}")

    def _note_keys(self, request: Request, attempt: Attempt, effect: Effect) -> None:
        stage, exchange = self._stage, request.exchange
        stage.polls.note(request.identity, attempt.time_s, is_write=bool(attempt.is_write))
        if any(each[0].lower() in _OF_DATABASES for each in exchange.requests):
            stage.expiries.forget_all()
        if stage.insight is not None and effect.is_on_primary:
            stage.expiries.note(attempt, effect.database, stage.insight.expiry_times(exchange, effect.database))

    def _add_run(self, request: Request) -> Attempt:
        text = f"ran on {self._node(request)}"
        if request.has_waited:
            text += " after its wait" if request.number else " after a wait that began before chaos()"
        attempt = self._add(request, Outcome.RAN, text)
        if request.is_abandoned:
            attempt.is_repeat, attempt.fault = False, "this was the request that the client had given up"
        return attempt

    def _add(self, request: Request, outcome: Outcome, result: str) -> Attempt:
        attempt = Attempt(
            request.sent_s,
            self._stage.now_s(),
            request.number,
            request.is_repeat,
            self._node(request),
            request.words,
            outcome,
            result,
            request.fate,
            request.client,
            name_text(request.sender.place),
            # Until it has its reply, it is like no other attempt.
            content=object(),
        )
        self._story.entries.append(attempt)
        return attempt

    def _close(self, request: Request) -> None:
        ends = request.exchange.port, request.exchange.connection
        self._open[ends].remove(request)
        if not self._open[ends]:
            del self._open[ends]

    def _node(self, request: Request) -> str:
        return self._stage.server(request.exchange.port).name

    def _client(self, sender: Sender, connection: object) -> str:
        story, worker = self._story, _worker_of(sender)
        if worker is not None:
            story.names_clients = True
            name = story.name_of(worker, name_text(worker.name))
            # The first thread or task that sends is the worker itself.
            first = self._first_senders.setdefault(sender.process, sender.identity) if sender.identity else None
            is_main = sender.identity is first
            return name if is_main else story.name_of(sender.identity, f"{name}/{name_text(sender.name)}")
        if sender.identity is None:
            return story.name_of(connection, "connection")
        name = story.name_of(sender.identity, name_text(sender.name))
        story.names_clients = story.names_clients or name != next(iter(story.clients.values()))
        return name


def _worker_of(sender: Sender) -> Worker | None:
    owner = None if sender.process is None else sender.process.owner
    return owner if isinstance(owner, Worker) else None


def _digest(request: Request, reply: bytes) -> bytes:
    data = b"".join(encode_command(list(each)) for each in request.exchange.requests)
    return hashlib.blake2b(data + reply, digest_size=16).digest()
