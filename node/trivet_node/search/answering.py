"""The two halves of a long request, in turns (turns.py). requests.py shows the same steps without pauses.

An answer is the encoded reply, or the first batch of a cursor. The caller must bring the index up to date before each
turn.
"""

from collections.abc import Callable
from functools import partial
from operator import itemgetter
from random import Random
from typing import Any

from trivet_node.search.aggregation.cursors import Batch, Prefetch, Unread, pack, unpack
from trivet_node.search.aggregation.request import AggregateRequest
from trivet_node.search.aggregation.steps import Table
from trivet_node.search.index import Index
from trivet_node.search.requests import Request
from trivet_node.search.turns import Work, mapped_in_turns, release_in_turns
from trivet_node.search.views import View
from trivet_wire.replies import ReplyBuffer


def encoded_part(request: Request[Any, Any], index: Index, view: View) -> Work[bytes]:
    part = yield from request.part_in_turns(index, view)
    encoded = yield from request.encode_in_turns(part)
    yield from release_in_turns(request.rows_in(part))
    return encoded


def answer_alone(request: Request[Any, Any], index: Index, view: View, random: Random, protocol: int) -> Work[object]:
    """Do the whole request on the only shard."""
    part = yield from request.part_in_turns(index, view)
    result = yield from request.merge_in_turns([part], view.check_time, random)
    answer: object
    if isinstance(request, AggregateRequest) and request.cursor is not None:
        answer = yield from first_batch_alone(request, result, index, view, protocol)
    else:
        answer = yield from _encoded_reply(request, result, protocol)
    yield from _release(request, [part, result])
    return answer


def first_batch_alone(request: AggregateRequest, result: Table, index: Index, view: View, protocol: int) -> Work[Batch]:
    batch = yield from _first_batch(request, result, is_alone=True)
    return (
        yield from batch.complete(partial(request.rows_of, index, view) if request.defers_rows else unpack, protocol)
    )


def answer_from(
    request: Request[Any, Any], encoded: list[bytes], check_time: Callable[[], None], random: Random, protocol: int
) -> Work[object]:
    """Merge the parts of all shards. If a cursor keeps only keys, its batch still needs continue_batch()."""
    parts = yield from _decoded(request, encoded)
    result = yield from request.merge_in_turns(parts, check_time, random)
    answer: object
    if isinstance(request, AggregateRequest) and request.cursor is not None:
        answer = batch = yield from _first_batch(request, result, is_alone=False)
        if not (request.defers_rows and result.rows):
            yield from batch.complete(unpack, protocol)
    else:
        answer = yield from _encoded_reply(request, result, protocol)
    yield from _release(request, [*parts, result])
    return answer


def continue_batch(
    batch: Batch | Prefetch, keys: list[bytes], encoded: list[bytes], check_time: Callable[[], None], protocol: int
) -> Work[None]:
    """Add the rows that the shards have sent for some keys. Encode the batch if it needs no more."""
    request = batch.unread.request
    assert request is not None
    batch.add(keys, request.rows_from((yield from _decoded(request, encoded)), keys, check_time))
    if isinstance(batch, Batch) and not batch.next_items():
        yield from batch.encode(protocol)


def _first_batch(request: AggregateRequest, result: Table, is_alone: bool) -> Work[Batch]:
    """Return a batch, still without rows, of what the cursor keeps. `is_alone`: the result is of this node only."""
    assert request.cursor is not None
    items = yield from mapped_in_turns(result.rows, itemgetter(0) if request.defers_rows else pack)
    unread = Unread(items, result.total, request, is_alone) if request.defers_rows else Unread(items, result.total)
    return Batch(unread, request.cursor.count)


def _decoded(request: Request[Any, Any], encoded: list[bytes]) -> Work[list[Any]]:
    parts = []
    for data in encoded:
        parts.append((yield from request.decode_in_turns(data)))
    return parts


def _encoded_reply(request: Request[Any, Any], result: object, protocol: int) -> Work[bytes]:
    reply = ReplyBuffer()
    reply.protocol = protocol
    yield from request.write_in_turns(reply, result)
    return reply.take()


def _release(request: Request[Any, Any], parts_and_result: list[Any]) -> Work[None]:
    for each in parts_and_result:
        yield from release_in_turns(request.rows_in(each))
