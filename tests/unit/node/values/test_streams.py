"""Streams, compared with a list of entries."""

import random

import pytest

from tests.support.amount import scaled
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.stream_groups import Group, PendingCursor
from trivet_node.values.stream_ids import LARGEST_ID, SMALLEST_ID, id_bytes, make_id
from trivet_node.values.streams import EntryCursor, EntryFinder, Stream, TrimOptions

LIMITS = EncodingLimits()


def add(stream: Stream, milliseconds: int, sequence: int = 0, limits: EncodingLimits = LIMITS) -> None:
    stream.append(milliseconds, sequence, [b"f", b"%d" % milliseconds], 0, limits)


def filled(number: int) -> Stream:
    stream = Stream()
    for milliseconds in range(1, number + 1):
        add(stream, milliseconds)
    return stream


def ids(stream: Stream, start: int = SMALLEST_ID, end: int = LARGEST_ID, *, backwards: bool = False) -> list[int]:
    walk = EntryCursor(stream, start, end, backwards=backwards)
    found = []
    while walk.next():
        found.append(walk.entry_id())
    return found


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_entries_are_those_of_a_list(seed: int) -> None:
    rng = random.Random(seed)
    limits = EncodingLimits()
    limits.stream_node_max_entries = rng.choice((0, 1, 7, 100, 300))
    limits.stream_node_max_bytes = rng.choice((0, 100, 4096))
    stream, model = Stream(), list[int]()
    for step in range(1, 1_500):
        add(stream, step // 3, step % 3, limits)
        model.append(make_id(step // 3, step % 3))
        if step % 10 == 0:
            gone = [rng.choice(model), make_id(step, 9)]
            assert stream.delete(gone) == 1
            model.remove(gone[0])
        if step % 97 == 0:
            trimming = TrimOptions()
            trimming.maximum = max(len(model) - rng.randrange(20), 0)
            assert stream.trim(trimming) == len(model) - trimming.maximum
            model = model[len(model) - trimming.maximum :]
        if step % 101 == 0:
            start, end = sorted(make_id(rng.randrange(step // 3 + 2), rng.randrange(3)) for _ in range(2))
            assert ids(stream, start, end) == [wanted for wanted in model if start <= wanted <= end]
            assert ids(stream, start, end, backwards=True) == ids(stream, start, end)[::-1]
    assert ids(stream) == model
    assert (stream.length, stream.first_id, stream.last_id()) == (len(model), model[0], make_id(499, 2))


def test_approximate_trimming_takes_whole_nodes_up_to_its_limit() -> None:
    stream = filled(1_000)
    trimming = TrimOptions()
    trimming.approximate = True
    trimming.maximum = 450
    trimming.limit = 250
    assert [stream.trim(trimming) for _ in range(4)] == [200, 200, 100, 0]
    trimming.by_length = False
    trimming.smallest_id = make_id(799, 0)
    trimming.limit = 0
    assert stream.trim(trimming) == 200
    assert (stream.length, stream.first_id, stream.node_count()) == (300, make_id(701, 0), 3)


def test_one_finder_finds_entries_in_any_order() -> None:
    rng = random.Random(1)
    stream = Stream()
    candidates = [make_id(milliseconds, sequence) for milliseconds in range(1, 900, 9) for sequence in range(5)]
    for entry_id in sorted(rng.sample(candidates[5:], 350)):
        add(stream, *divmod(entry_id, 2**64))
    stream.delete(rng.sample(candidates, 100))
    existing = set(ids(stream))
    finder = EntryFinder(stream)
    for entry_id in [*candidates, *candidates[::7], *reversed(candidates), *rng.choices(candidates, k=500)]:
        for _ in range(rng.choice((1, 2))):
            assert finder.find(entry_id) == (entry_id in existing)
        if entry_id in existing:
            assert make_id(finder.node.milliseconds, finder.node.sequence) == entry_id


@pytest.mark.parametrize("deleted_ms", [5, 9])
def test_an_entry_is_found_behind_a_deleted_one_whose_id_is_not_smaller(deleted_ms: int) -> None:
    """XSETID lets a stream go back to IDs that it has deleted."""
    stream = Stream()
    add(stream, 1, 0)
    add(stream, deleted_ms, 0)
    stream.delete([make_id(deleted_ms, 0)])
    stream.set_last_id(make_id(2, 0))
    for milliseconds in (4, 5):
        add(stream, milliseconds, 0)
    assert [stream.has(make_id(milliseconds, 0)) for milliseconds in (3, 4, 5, 9)] == [False, True, True, False]


@pytest.mark.long
def test_a_range_in_the_middle_reads_one_node() -> None:
    stream = filled(100_000)
    walk = EntryCursor(stream, make_id(54_321, 0), LARGEST_ID, backwards=False)
    assert walk.next()
    assert (walk.entry_id(), walk._nodes.key) == (make_id(54_321, 0), make_id(54_301, 0))
    assert stream.node_count() == 1_000


def test_nodes_make_the_same_stream_again() -> None:
    stream = filled(250)
    stream.delete([make_id(5, 0)])
    other = Stream()
    nodes = [(id_bytes(node_id), pack) for node_id, pack in stream.closed_nodes().items()]
    assert all(other.add_node(node_id, pack) for node_id, pack in nodes)
    assert not other.add_node(*nodes[0])
    other.length = stream.length
    assert ids(other) == ids(stream)


def test_a_copy_goes_its_own_way() -> None:
    stream = filled(3)
    group = Group(0, 0)
    stream.add_group(b"g", group)
    anna, bert = group.add_consumer(b"anna", 7), group.add_consumer(b"bert", 7)
    group.assign(1, None, anna, 5, 1)
    dropped = group.assign(2, None, anna, 5, 1)
    other = stream.copy()
    add(stream, 9)
    group.assign(1, group.find(1), bert, 6, 2)
    group.drop(2, dropped)
    assert pending_entries(other) == {b"anna": [(1, 5, 1), (2, 5, 1)], b"bert": []}
    assert pending_entries(stream) == {b"anna": [], b"bert": [(1, 6, 2)]}
    assert (other.length, stream.length) == (3, 4)


def pending_entries(stream: Stream) -> dict[bytes, list[tuple[int, int, int]]]:
    """Return ID, delivery time and deliveries of the pending entries of group "g", by consumer."""
    group = stream.groups[b"g"]
    found: dict[bytes, list[tuple[int, int, int]]] = {name: [] for name in group.consumers}
    cursor = PendingCursor(group.pending)
    more = cursor.seek_first()
    while more:
        pending = cursor.pending()
        found[pending.consumer].append((cursor.entry_id(), pending.delivered_ms, pending.deliveries))
        more = cursor.next()
    assert [consumer.pending.keys() for consumer in group.consumers.values()] == [
        [entry_id for entry_id, _, _ in entries] for entries in found.values()
    ]
    return found


def test_how_far_a_group_is_behind_is_known_without_counting_or_not_at_all() -> None:
    stream = filled(10)
    group = Group(make_id(4, 0), 4)
    assert stream.lag_of(group) == 6
    stream.delete([make_id(7, 0)])
    assert stream.lag_of(group) is None
    group.last_id = make_id(8, 0)
    assert stream.lag_of(group) == 6
    assert [stream.entries_until(wanted) for wanted in (make_id(10, 0), make_id(11, 0), 1)] == [10, -1, -1]
    assert filled(10).entries_until(1) == 0
    assert filled(10).entries_until(make_id(1, 0)) == 1
