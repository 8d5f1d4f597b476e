"""Long commands report their progress, so that the node can answer others meanwhile."""

import random
from collections.abc import Iterator

import pytest

from tests.support.node import TestNode
from trivet_node.values.progress import PROGRESS, sort_in_runs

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


@pytest.mark.parametrize(("start", "words"), WITH_MANY_ARGUMENTS, ids=[start for start, _ in WITH_MANY_ARGUMENTS])
def test_loops_over_arguments_report_progress(node: TestNode, reports: list[None], start: str, words: list) -> None:
    node.call(*start.split(), *words)
    assert len(reports) > 30


def test_leaving_out_fields_reports_progress(node: TestNode, reports: list[None]) -> None:
    hashed = node.database.find(b"hash")
    hashed.pairs()
    for_all = len(reports)
    reports.clear()
    assert len(hashed.pairs(frozenset([b"1"]))) == 2 * COUNT - 2
    assert len(reports) > for_all + 1


def test_sorting_in_runs_is_sorting() -> None:
    source = random.Random(1)
    items = [(source.randrange(1000), number) for number in range(200_000)]
    for reverse in (False, True):
        assert sort_in_runs(items, lambda item: item[0], reverse) == sorted(
            items, key=lambda item: item[0], reverse=reverse
        )
