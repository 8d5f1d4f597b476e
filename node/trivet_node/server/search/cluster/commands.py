"""The commands of clients in a cluster: each starts a job, and its client waits. `arguments[0]` is the original name.

    start_query()       FT.SEARCH, FT.AGGREGATE, FT.HYBRID, FT.INFO, FT.TAGVALS
    start_read()        the rows of a cursor that keeps only keys
    start_change()      FT.CREATE, FT.ALTER, FT.DROPINDEX, FT.DROP and the commands for aliases

The catalog of this node decides nothing: it may be a replica that lags.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from trivet_node.clients.client import Client
from trivet_node.cluster.state import ClusterState
from trivet_node.command import CommandError
from trivet_node.search.turns import Turns
from trivet_node.server.execution import receipts
from trivet_node.server.execution.blocking import may_block
from trivet_node.server.search import queries, upkeep
from trivet_node.server.search.changes import deletes_documents
from trivet_node.server.search.cluster import plans
from trivet_node.server.search.cluster.jobs import Job, Limits, OutOfTime
from trivet_node.server.search.cluster.messages import ShardRequest, ShardResponse, version_of
from trivet_node.server.search.cluster.state import ShardsWait, coordinator_of
from trivet_node.server.search.cluster.usage import wake
from trivet_node.server.search.rights import rights_of, rights_to_change
from trivet_node.server.state import Server

if TYPE_CHECKING:
    from trivet_node.search.aggregation.cursors import Batch, Prefetch
    from trivet_node.search.requests import Request

Finish = Callable[["Request[Any, Any]", Any], None]

# For how long a command tries again at most, for example while a shard fails over.
_RETRY_MAX_MS: Final = 3000
# How much longer than its time limit a query waits for a message. The shard itself reports a query that is too slow.
_TRANSFER_MS: Final = 1000
# For a query without a time limit, and for deleting documents. A node that is alive may still have dropped an answer.
_UNLIMITED: Final = Limits(_RETRY_MAX_MS, 60_000, 2**62)
_CHANGE_LIMITS: Final = Limits(_RETRY_MAX_MS, _RETRY_MAX_MS, 0)
_CHANGE_ID_BYTES: Final = 16
# Larger parts are merged in turns. So are those of an aggregation, whose steps can take long for few rows.
_MERGED_AT_ONCE_BYTES: Final = 64 * 1024
_PERCENT: Final = 100


def start_query(server: Server, client: Client, arguments: list[bytes], finish: Finish) -> None:
    """Block the client. When all shards have answered, merge their parts, and call `finish` with the result."""
    state = _state_for_waiting(server, arguments)
    catalog, config = server.search.catalog, server.config
    entry = catalog.resolve(arguments[1])
    rights = rights_of(client, arguments)
    shard_request = ShardRequest(
        arguments, rights, version_of(entry), config.search_default_dialect, config.search_timeout
    )
    words = [] if entry is None else entry.words
    request = _parse_known(server, shard_request)
    timeout_ms = shard_request.timeout_ms if request is None or request.timeout_ms is None else request.timeout_ms

    is_info = arguments[0] == b"FT.INFO"

    def reply(job: Job, turns: Turns) -> bool:
        answers: list[ShardResponse] = _result_of(job)
        definition = answers[0].definition
        parsed: Any = (
            request
            if request is not None and definition is None
            else _parse(server, definition or words, shard_request)
        )
        encoded = [answer.part for answer in answers]
        if arguments[0] == b"FT.AGGREGATE" or (sum(map(len, encoded)) > _MERGED_AT_ONCE_BYTES and not is_info):
            from trivet_node.search.answering import answer_from  # noqa: PLC0415 (needs the extra)

            if answers[0].has_deferred_rows:
                parsed.defer_rows()
            check_time = queries.time_check(server, parsed, turns)
            begin = partial(answer_from, parsed, encoded, check_time, server.random, client.reply.protocol)
            if not queries.take_turn(server, turns, None, begin):
                return False
            finish(parsed, turns.result)
            return True
        result = queries.merge_parts(server, parsed, [parsed.decode_part(data) for data in encoded])
        if is_info:
            _add_progress(result, answers)
            result.cursors = server.search.cursor_count((definition or words)[1])
        finish(parsed, result)
        return True

    limits = _limits_of_query(timeout_ms)
    plan = plans.query(state, catalog, _within(limits, shard_request))
    _start(server, client, Job(plan, limits), reply)


def start_read(
    server: Server,
    client: Client,
    batch: "Batch | Prefetch",
    cursor_id: int,
    finish: Callable[[], None],
    *,
    is_optional: bool,
) -> None:
    """Block the client, or keep it blocked, until the shards have sent the rows of a batch. Then call `finish`.

    If the read `is_optional`, an error also leads to `finish`.
    """
    if not isinstance(server.blocking.wait_of(client.id), ShardsWait):
        _state_for_waiting(server, [b"FT.CURSOR READ"])
    request, keys = batch.unread.request, batch.next_items()
    assert request is not None
    assert server.cluster is not None
    timeout_ms = queries.timeout_of(server, request)
    limits = _limits_of_query(timeout_ms)
    # An alias may name another index by now. Without a version, each answer has the shard's definition.
    arguments = [b"FT.AGGREGATE", request.definition.name, *request.arguments[2:]]
    shard_request = ShardRequest(arguments, rights_of(client, arguments), b"", request.dialect, timeout_ms)
    shard_request = _within(limits, shard_request._replace(cursor_keys=keys))

    def add_rows(job: Job, turns: Turns) -> bool:
        from trivet_node.search.aggregation.cursors import not_found  # noqa: PLC0415 (needs the extra)
        from trivet_node.search.answering import continue_batch  # noqa: PLC0415 (needs the extra)

        answers: list[ShardResponse] = _result_of(job)
        if not request.definition.is_part_of(answers[0].definition or []):
            raise not_found(cursor_id)
        encoded, check_time = [answer.part for answer in answers], queries.time_check(server, request, turns)
        begin = partial(continue_batch, batch, keys, encoded, check_time, client.reply.protocol)
        return queries.take_turn(server, turns, None, begin)

    def reply(job: Job, turns: Turns) -> bool:
        try:
            if not add_rows(job, turns):
                return False
            if batch.next_items():
                start_read(server, client, batch, cursor_id, finish, is_optional=is_optional)
                return True
        except CommandError:
            if not is_optional:
                raise
        finish()
        return True

    _start(
        server, client, Job(plans.fan_out(server.cluster.state, server.search.catalog, shard_request), limits), reply
    )


def _limits_of_query(timeout_ms: int) -> Limits:
    return Limits(min(timeout_ms, _RETRY_MAX_MS), timeout_ms + _TRANSFER_MS, timeout_ms) if timeout_ms else _UNLIMITED


def _within(limits: Limits, shard_request: ShardRequest) -> ShardRequest:
    return shard_request._replace(queue_limit_ms=limits.answer_ms - _TRANSFER_MS // 2, accepts_working=True)


def start_change(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Block the client until the primaries of all slots have the change."""
    state = _state_for_waiting(server, arguments)
    limits = _UNLIMITED if deletes_documents(arguments) else _CHANGE_LIMITS
    coordinator = coordinator_of(server)
    change = coordinator.unsettled.pop(tuple(arguments), None)
    if change is None:
        change = plans.Change(server.drivers.process.random_bytes(_CHANGE_ID_BYTES).hex().encode(), arguments)

    def reply(job: Job, turns: Turns) -> bool:
        if isinstance(job.error, OutOfTime) and change.has_begun:
            coordinator.keep_unsettled(change)
            text = b"ERR Only some shards may have the change, because %b. Send the command again"
            raise CommandError(text % job.error.text)
        _result_of(job)
        client.reply.ok()
        return True

    if client.numbering is not None:
        # Other shards act before this node could store a receipt. After a break, the request "may have run" (rule X7).
        receipts.add_unknown_outcome(server, client, client.numbering)
    rights, write_rights = rights_to_change(client, arguments), rights_of(client, arguments, writes=True)
    plan = plans.change(state, server.search.catalog, change, rights, write_rights)
    _start(server, client, Job(plan, limits), reply, change)


def _state_for_waiting(server: Server, arguments: list[bytes]) -> ClusterState:
    if not may_block(server):
        raise CommandError(b"ERR %b needs other shards, so it cannot run in a transaction or a script" % arguments[0])
    assert server.cluster is not None
    return server.cluster.state


def _start(
    server: Server, client: Client, job: Job, finish: Callable[[Job, Turns], bool], change: plans.Change | None = None
) -> None:
    wait = server.blocking.wait_of(client.id)
    if isinstance(wait, ShardsWait):
        wait.job, wait.finish, wait.turns = job, finish, queries.new_turns(server)
    else:
        wait = ShardsWait(client, job, finish, queries.new_turns(server), change)
        server.blocking.block(wait)
    coordinator = coordinator_of(server)
    coordinator.jobs.start(job)
    coordinator.waits[job] = wait
    wake(server)


def _result_of(job: Job) -> Any:
    if isinstance(job.error, OutOfTime):
        if job.error.is_building:
            raise CommandError(b"Timeout limit was reached: %b. Try again" % job.error.text)
        raise CommandError(b"CLUSTERDOWN Search needs all shards, but " + job.error.text)
    if job.error is not None:
        raise job.error
    return job.result


def _parse_known(server: Server, shard_request: ShardRequest) -> "Request[Any, Any] | None":
    """Parse a query for this node's version of the index. Only the shards can tell whether an error is real."""
    try:
        live = upkeep.open_index(server, upkeep.resolve(server, shard_request.arguments[0], shard_request.arguments[1]))
        return queries.parse_query(server, live.definition, shard_request.arguments, shard_request.dialect)
    except CommandError:
        return None


def _parse(server: Server, words: list[bytes], shard_request: ShardRequest) -> "Request[Any, Any]":
    # This names the extra if it is missing.
    definition = upkeep.load_definition(server, words)
    return queries.parse_query(server, definition, shard_request.arguments, shard_request.dialect)


def _add_progress(totals: Any, answers: list[ShardResponse]) -> None:
    """Complete the result of FT.INFO. The slowest shard says how much is built."""
    percent = min(answer.built_percent for answer in answers)
    totals.is_indexing = percent < _PERCENT
    totals.percent_indexed = percent / _PERCENT
    totals.uses = max(answer.uses for answer in answers)
