"""The work for searches between two events of the bus. The shell keeps this order:

    work()             answer questions, continue jobs, and reply to the clients whose jobs have ended
    (it then writes the append-only file, the replication stream and the replies)
    send()             let questions and answers leave
    next_deadline()    when to call these again if nothing happens before

So an answer leaves when a reply would. With synchronous replication, it also waits for the members, as a published
message does. This holds for the answers of a node to itself, too. `now_ms` is the monotonic time.

Answers are read at once, and questions wait in a queue. A query that has waited for too long is refused without work.
Otherwise an overloaded node would only work for coordinators that have given up, and their retries would add to that.

A query that proves long moves to a second queue, of which only the oldest take turns. Long merges do the same in a
third. A merge begins when it has all its parts, so nothing that takes turns waits for a node, and there is no deadlock.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from typing import Final

from trivet_node.clients.client import Client
from trivet_node.cluster import messages, search_transport, versions
from trivet_node.cluster.nodes import NEVER
from trivet_node.cluster.state import ANNOUNCE_SOON, ClusterState
from trivet_node.command import CommandError
from trivet_node.search.turns import Turns
from trivet_node.server import cluster
from trivet_node.server.checks import end_frozen_view
from trivet_node.server.connections import pause
from trivet_node.server.execution.blocking import serve_ready_keys
from trivet_node.server.propagation import collect_expired, propagate
from trivet_node.server.search.cluster import answers, plans
from trivet_node.server.search.cluster.jobs import Job, Limits, about
from trivet_node.server.search.cluster.messages import (
    Answer,
    Cancel,
    Later,
    Question,
    Refused,
    ShardRequest,
    Store,
    Working,
    decode,
    encode,
)
from trivet_node.server.search.cluster.state import Coordinator, QueuedQuestion, ShardsWait, coordinator_of
from trivet_node.server.search.queries import new_turns
from trivet_node.server.search.waiting import LONG_QUERIES_AT_ONCE, TIMED_OUT
from trivet_node.server.state import CHECK_LOADING, Server

# After this time, further questions wait until the clients have had their turn.
_TURN_US: Final = 2000
_WORKING_INTERVAL_MS: Final = 250
# A node answers Later while so much waits for the coordinator's link.
_WAITING_MAX_BYTES: Final = 64 * 1024 * 1024
# How much a link gets at once, unless cluster-link-sendbuf-limit is small.
_SENT_AT_ONCE_BYTES: Final = 256 * 1024
_PULL_LIMITS: Final = Limits(0, 5000, 0)
_INTERNAL_ERROR: Final = b"ERR internal error, see the log of the server"


def work(server: Server, state: ClusterState, now_ms: int) -> None:
    """Call this when no command runs."""
    coordinator = coordinator_of(server)
    clock = server.stopwatch.clock
    end_us = clock.lap_us() + _TURN_US
    _update_digest(server, state, coordinator, announces=True)
    while state.search.inbox:
        _read_message(server, state, *state.search.inbox.popleft(), now_ms)
    while coordinator.questions:
        queued = coordinator.questions.popleft()
        if not _drop_if_late(state, queued, now_ms) and not _try_to_answer(server, state, queued):
            coordinator.long_parts[queued.link, queued.number] = queued
        if clock.lap_us() >= end_us:
            break
    coordinator.turn_count += 1
    if coordinator.long_parts:
        _continue_long_parts(server, state, coordinator, now_ms)
    if state.search.differing and coordinator.pull is None:
        _start_pull(server, state, coordinator)
    for job, wait in list(coordinator.waits.items()):
        # A change goes on without its client, so that the shards do not stay different.
        if wait.change is None and not _is_waiting(server, wait):
            coordinator.jobs.cancel(job)
            del coordinator.waits[job]
    if coordinator.merges:
        _continue_merges(server, coordinator)
    for job in coordinator.jobs.advance(state, now_ms):
        if job is coordinator.pull:
            coordinator.pull = None
        elif not _try_to_finish(server, wait := coordinator.waits.pop(job)):
            coordinator.merges.append(wait)


def send(server: Server, state: ClusterState) -> None:
    if state.search.outboxes:
        limit_bytes = server.config.cluster_link_sendbuf_limit // 2 or _SENT_AT_ONCE_BYTES
        cluster.send_search_messages(server, min(limit_bytes, _SENT_AT_ONCE_BYTES))


def next_deadline(server: Server, state: ClusterState) -> int:
    """Return a monotonic time, 0 for "at once", or NEVER."""
    coordinator = coordinator_of(server)
    has_work = coordinator.questions or coordinator.long_parts or coordinator.merges
    if has_work or state.search.inbox or search_transport.can_send(state):
        return 0
    if coordinator.announced_generation != server.search.catalog.generation and server.role.is_primary:
        return 0
    return coordinator.jobs.next_deadline() if coordinator.jobs else NEVER


def _update_digest(server: Server, state: ClusterState, coordinator: Coordinator, announces: bool) -> None:
    """Put the catalog's digest into the heartbeats. A primary that `announces` it sends one to all nodes soon."""
    catalog = server.search.catalog
    if coordinator.announced_generation == catalog.generation:
        return
    coordinator.announced_generation = catalog.generation
    digest = catalog.digest().hex() if catalog.size_bytes != 0 else ""
    if digest != state.search.digest:
        state.search.digest = digest
        if announces and digest and state.myself.is_primary():
            state.todo |= ANNOUNCE_SOON
            cluster.commit(server, waits=False)


def _start_pull(server: Server, state: ClusterState, coordinator: Coordinator) -> None:
    differing = state.search.differing
    node = state.nodes.get(next(iter(differing)))
    del differing[next(iter(differing))]
    if node is None or not versions.understands(node, messages.SEARCH) or answers.hindrance(server, state, True):
        return
    coordinator.pull = Job(plans.pull(server.search.catalog, state.myself, node), _PULL_LIMITS)
    coordinator.jobs.start(coordinator.pull)


def _read_message(server: Server, state: ClusterState, link: int, data: bytes, now_ms: int) -> None:
    coordinator = coordinator_of(server)
    if data == search_transport.REJECTED:
        coordinator.jobs.receive_rejection(link)
        return
    try:
        number, message = decode(data)
    except ValueError as error:
        server.log.warning(f"Skipped a message about search on the cluster bus: {error}")
        return
    if isinstance(message, Answer):
        coordinator.jobs.receive(link, number, message)
    elif isinstance(message, Working):
        if not coordinator.jobs.keep_waiting(link, number, now_ms) and _is_open(state, link):
            search_transport.enqueue(state, link, encode(number, Cancel()))
    elif isinstance(message, Cancel):
        coordinator.long_parts.pop((link, number), None)
    else:
        coordinator.questions.append(QueuedQuestion(link, number, message, now_ms, new_turns(server)))


def _is_open(state: ClusterState, link: int) -> bool:
    return link == search_transport.OWN_LINK or link in state.links


def _drop_if_late(state: ClusterState, queued: QueuedQuestion, now_ms: int) -> bool:
    """Return whether the coordinator is gone, or is about to give up. In the second case, tell it why."""
    link, number, question, silent_since_ms, _ = queued
    if not _is_open(state, link):
        return True
    if isinstance(question, ShardRequest) and 0 < question.queue_limit_ms < now_ms - silent_since_ms:
        error = b"%b: %b" % (TIMED_OUT, about(state.myself, b"has too many queries to run"))
        search_transport.enqueue(state, link, encode(number, Refused(error)))
        return True
    return False


def _continue_long_parts(server: Server, state: ClusterState, coordinator: Coordinator, now_ms: int) -> None:
    parts = coordinator.long_parts
    for key, queued in list(parts.items()):
        if (
            isinstance(queued.question, ShardRequest)
            and queued.question.accepts_working
            and _is_open(state, queued.link)
        ):
            if now_ms - queued.silent_since_ms >= _WORKING_INTERVAL_MS:
                search_transport.enqueue(state, queued.link, encode(queued.number, Working()))
                parts[key] = queued._replace(silent_since_ms=now_ms)
        elif _drop_if_late(state, queued, now_ms):
            del parts[key]
    if running := list(islice(parts, LONG_QUERIES_AT_ONCE)):
        key = running[coordinator.turn_count % len(running)]
        if _try_to_answer(server, state, parts[key]):
            del parts[key]


def _continue_merges(server: Server, coordinator: Coordinator) -> None:
    running = [wait for wait in coordinator.merges if wait.turns.is_long][:LONG_QUERIES_AT_ONCE]
    running += [wait for wait in coordinator.merges if not wait.turns.is_long]
    wait = running[coordinator.turn_count % len(running)]
    if _try_to_finish(server, wait):
        coordinator.merges.remove(wait)


def _try_to_answer(server: Server, state: ClusterState, queued: QueuedQuestion) -> bool:
    """Return False if the question needs a further turn."""
    link, number, question, _, turns = queued
    answer = _answer(server, state, link, question, turns)
    if answer is None:
        return False
    # The coordinator sends the same entries to the other primaries.
    _update_digest(server, state, coordinator_of(server), announces=not isinstance(question, Store))
    if isinstance(answer, Later):
        search_transport.enqueue(state, link, encode(number, answer))
    else:
        cluster.enqueue_answer(server, link, encode(number, answer))
    return True


def _answer(server: Server, state: ClusterState, link: int, question: Question, turns: Turns) -> Answer | None:
    if search_transport.waiting_bytes(state, link) > _WAITING_MAX_BYTES:
        return Later(b"has too many answers that wait for the network")
    try:
        is_write = answers.writes(question)
        if later := _hindrance(server, state, is_write):
            return later
        with _as_command(server):
            answer = answers.answer(server, state, question, turns)
            # A replica may have replaced this node during long work.
            is_replaced = is_write and cluster.lost_slots(server)
    except Exception:
        server.log.exception("Failed to answer another node's question about search")
        return Refused(_INTERNAL_ERROR)
    if is_replaced:
        return Later(b"is not a primary now")
    return (_hindrance(server, state, True) if is_write else None) or answer


def _hindrance(server: Server, state: ClusterState, is_write: bool) -> Later | None:
    if server.checks & CHECK_LOADING == 0:
        server.update_time()
        cluster.check_absence(server, server.stopwatch.clock.monotonic_ms())
        pause.end_due_pauses(server)
    return answers.hindrance(server, state, is_write)


@contextmanager
def _as_command(server: Server) -> Iterator[None]:
    """Let the time and the cluster stand still as for a command, and propagate the effects at the end."""
    server.update_time()
    server.call_depth += 1
    try:
        yield
    finally:
        server.call_depth -= 1
        if server.checks & CHECK_LOADING == 0:
            collect_expired(server)
            propagate(server)
            if server.frozen_view is not None:
                end_frozen_view(server)
            if server.keyspace.ready:
                serve_ready_keys(server)


def _is_waiting(server: Server, wait: ShardsWait) -> bool:
    return server.blocking.wait_of(wait.client.id) is wait


def _try_to_finish(server: Server, wait: ShardsWait) -> bool:
    """Use the result of a job that has ended. Return False if that needs a further turn."""
    if not _is_waiting(server, wait):
        return True
    client, job = wait.client, wait.job
    size = len(client.reply)
    server.caller = client
    with _as_command(server):
        error = _append_reply(server, wait, job)
        server.caller = None
    if wait.job is not job:
        return True
    if error is None:
        return False
    if error:
        client.reply.truncate(size)
        client.reply.error(error)
        server.stats.count_error(error)
        if client.last_command is not None:
            client.last_command.failed_calls += 1
    if wait.change is not None:
        _end_change(server, client)
    server.blocking.release(wait, size)
    return True


def _end_change(server: Server, client: Client) -> None:
    # This node has written its part without a client. WAIT and WAITAOF must still cover that.
    client.write_offset = server.replication.history.offset
    client.aof_write = server.aof.last_write
    if client.numbering is not None:
        # The request has got its number at its start.
        client.numbering.is_waiting = False


def _append_reply(server: Server, wait: ShardsWait, job: Job) -> bytes | None:
    """Return the error that must replace the reply, empty if there is none, or None if the merge is unfinished."""
    try:
        return b"" if wait.finish(job, wait.turns) else None
    except CommandError as error:
        return error.text
    except Exception:
        server.log.exception("Failed to merge the answers of the shards")
        return _INTERNAL_ERROR
