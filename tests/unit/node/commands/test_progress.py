"""Long commands report their progress, so that the node can answer others meanwhile."""

import io
import random
import sys
from collections import Counter
from collections.abc import Iterator
from itertools import pairwise

import pytest

from tests.support.node import TestNode
from trivet_node.persistence.rdb_reader import RdbReader
from trivet_node.values.json.text import copy_tree, json_text, parse_json
from trivet_node.values.progress import PROGRESS, encode_with_progress, release, sort_in_runs
from trivet_wire.replies import encode_command

COUNT = 5000
COMMANDS = [
    "KEYS *",
    "LRANGE texts 0 -1",
    "SMEMBERS set",
    "HGETALL hash",
    "ZRANGE zset 0 -1",
    "XRANGE stream - +",
    "SORT numbers",
    "SUNION set other",
    "SINTER set other",
    "SDIFF set other",
    "ZUNIONSTORE target 2 zset zset",
    "ZINTER 2 zset zset",
    "ZDIFF 2 zset other",
    "ZREMRANGEBYRANK zset 0 -1",
    f"SRANDMEMBER set -{COUNT}",
    "SPOP set 2000",
    "DUMP hash",
    f"SADD new:set {' '.join(f'name:{number}' for number in range(COUNT))}",
    f"ZADD new:zset {' '.join(f'{number} name:{number}' for number in range(COUNT))}",
]


@pytest.fixture(scope="module")
def node() -> TestNode:
    node = TestNode()
    numbers = [str(number) for number in range(COUNT)]
    names = [f"name:{number}" for number in numbers]
    pairs = [word for pair in zip(numbers, names, strict=True) for word in pair]
    node.call("RPUSH", "numbers", *numbers)
    node.call("RPUSH", "texts", *[name * 20 for name in names])
    node.call("SADD", "set", *names)
    node.call("SADD", "other", *names[:3000])
    node.call("HSET", "hash", *pairs)
    node.call("ZADD", "zset", *pairs)
    for number in numbers:
        node.call("XADD", "stream", f"1-{int(number) + 1}", "field", "x" * 50)
    return node


@pytest.fixture
def reports() -> Iterator[list[None]]:
    found: list[None] = []
    PROGRESS.listener = lambda: found.append(None)
    yield found
    PROGRESS.listener = None


@pytest.mark.long
@pytest.mark.parametrize("line", COMMANDS, ids=lambda line: line[:20])
def test_long_commands_report_progress(node: TestNode, reports: list[None], line: str) -> None:
    # Some of them need a few thousand more elements for a report.
    for _ in range(20):
        if not reports:
            node.run(line)
    assert reports


NAMES = [f"name:{number}" for number in range(COUNT)]
IDS = [f"1-{number + 1}" for number in range(COUNT)]
WITH_MANY_ARGUMENTS = [
    *[(start, NAMES) for start in ("MGET", "EXISTS", "TOUCH", "PFADD counter", "SMISMEMBER set", "HMGET hash")],
    *[(start, NAMES) for start in ("HDEL hash", f"HTTL hash FIELDS {COUNT}", "ZMSCORE zset", "GEOPOS zset")],
    *[(start, IDS) for start in ("MSET", "SREM set", "LPUSH new:list")],
]


@pytest.mark.long
@pytest.mark.parametrize(("start", "words"), WITH_MANY_ARGUMENTS, ids=[start for start, _ in WITH_MANY_ARGUMENTS])
def test_loops_over_arguments_report_progress(node: TestNode, reports: list[None], start: str, words: list) -> None:
    node.call(*start.split(), *words)
    assert len(reports) > 30


@pytest.mark.long
def test_sorting_reports_after_few_comparisons(reports: list[None]) -> None:
    """The keys that are computed between two reports show how many items are sorted at once."""
    source = random.Random(1)
    keys_by_step: Counter[int] = Counter()

    def key(item: float) -> float:
        keys_by_step[len(reports)] += 1
        return item

    items = [source.choice([0.5, source.random()]) for _ in range(150_000)]
    assert sort_in_runs(items, key) == sorted(items)
    assert max(keys_by_step.values()) < 20_000


def test_long_arrays_are_encoded_and_freed_in_steps(reports: list[None]) -> None:
    words = [b"x" * 70_000, *[b"%d" % number for number in range(40_000)]]
    assert encode_with_progress(words) == encode_command(words)
    assert len(reports) == 11
    release(words)
    assert len(reports) == 13


@pytest.mark.long
def test_results_that_are_built_in_steps_are_whole() -> None:
    node = TestNode()
    numbers = [b"%d" % number for number in range(17_000)]
    node.record_stream()
    node.call("SADD", "set", *numbers)
    assert node.take_stream()[-1] == [b"SADD", b"set", *numbers]
    assert node.run("ZUNIONSTORE union 1 set") == node.run("ZRANGESTORE copy union 0 -1") == len(numbers)
    assert node.run("ZDIFF 2 copy missing") == sorted(numbers)
    assert node.run("SORT set DESC") == numbers[::-1]


def test_many_effects_of_one_command_are_encoded_in_steps(reports: list[None]) -> None:
    propagation = TestNode().server.propagation
    commands = [[b"SREM", b"set", b"%d" % number] for number in range(1000)]
    propagation.set_needed(True)
    propagation.rewrite_as(commands[:])
    propagation.add_substitute(0, None)
    assert len(reports) >= 4
    assert propagation.take() == b"".join(map(encode_command, [[b"SELECT", b"0"], [b"MULTI"], *commands, [b"EXEC"]]))


def test_leaving_out_fields_reports_progress(node: TestNode, reports: list[None]) -> None:
    hashed = node.database.find(b"hash")
    hashed.pairs()
    for_all = len(reports)
    reports.clear()
    assert len(hashed.pairs(frozenset([b"1"]))) == 2 * COUNT - 2
    assert len(reports) > for_all + 1


@pytest.mark.parametrize("different", [1, 3, 1000, 10**9])
@pytest.mark.long
def test_sorting_in_runs_is_sorting(different: int) -> None:
    source = random.Random(1)
    items = [(source.randrange(different), number) for number in range(40_000)]
    for reverse in (False, True):
        assert sort_in_runs(items, lambda item: item[0], reverse) == sorted(
            items, key=lambda item: item[0], reverse=reverse
        )


@pytest.mark.usefixtures("reports")
def test_a_large_document_is_parsed_and_copied_in_steps() -> None:
    """The objects that are created between two reports show how much is done at once."""
    tree = {"rows": [[f"{number:0200}"] for number in range(10_000)]}
    text, blocks = json_text(tree), []
    PROGRESS.listener = lambda: blocks.append(sys.getallocatedblocks())
    for build, source in ((parse_json, text), (copy_tree, tree)):
        PROGRESS.report()
        built = build(source)
        PROGRESS.report()
        assert built == tree
        del built
    assert max(after - before for before, after in pairwise(blocks)) < 8000


def test_many_deliveries_share_their_propagated_commands() -> None:
    primary, replica = TestNode(), TestNode()
    for each in (primary, replica):
        for entry_id in IDS[:1300]:
            each.call("XADD", "stream", entry_id, "field", "x")
        each.run("XGROUP CREATE stream group 0")
    primary.record_stream()
    for line in (
        "XREADGROUP GROUP group first STREAMS stream >",
        "XCLAIM stream group first 0 1-1100 RETRYCOUNT 7",
        "XDEL stream 1-1200 1-1201",
        "XAUTOCLAIM stream group second 0 0 COUNT 1250",
    ):
        primary.run(line)
        commands = primary.take_stream()
        assert len(commands) < 1020
        for command in commands:
            replica.call(*command)
        for question in ("XPENDING stream group - + 2000", "XINFO GROUPS stream"):
            assert replica.run(question) == primary.run(question)


def test_a_union_does_not_change_the_set_that_it_begins_with(node: TestNode) -> None:
    node.run("SADD one 1")
    assert node.run("SUNIONSTORE both one other") == 3001
    assert node.run("SREM both name:1") == 1
    assert node.run("SMISMEMBER other 1 name:1") == [0, 1]


def test_loading_many_short_keys_reports_progress(reports: list[None]) -> None:
    source = io.BytesIO(b"REDIS0009" + b"".join(b"\0\4%04d\1v" % number for number in range(1000)) + b"\xff" + bytes(8))
    server = TestNode().server
    reader = RdbReader(source.read, server.keyspace, server.encoding_limits)
    assert not reader.step(2000)
    assert len(reports) >= 15


@pytest.mark.parametrize(("members", "count"), [(3, 0), (1024, 1)])
def test_encoding_a_batch_of_spop_reports_progress(reports, members, count):
    encoded = encode_with_progress([b"SREM", b"s", *[b"m"] * members])
    assert encoded == b"*%d\r\n$4\r\nSREM\r\n$1\r\ns\r\n" % (members + 2) + b"$1\r\nm\r\n" * members
    assert len(reports) == count
