"""The typed commands on lists."""

import pytest

from tests.client.commands.samples import HOUR, INSTANT, A, B, C

pytestmark = pytest.mark.long


async def test_lists(c, check):
    await check(c.lpushx(A, 1), 0)
    await check(c.lpop(A, 2), None)
    await check(c.lpush(A, 2, 1), 2)
    await check(c.rpush(A, 4, 1), 4)
    await check(c.rpushx(A, 0, 7, 8), 7)
    await check(c.linsert(A, "BEFORE", 4, 3), 8)
    await check(c.lpos(A, 1, rank=-1), 4)
    await check(c.lpos(A, 1, count=0), [0, 4])
    await check(c.lpos(A, 4, maxlen=2), None)
    await check(c.lrem(A, -1, 1), 1)
    await check(c.lset(A, 4, 5), True)
    await check(c.ltrim(A, 0, -2), True)
    await check(c.llen(A), 6)
    await check(c.lindex(A, -2), b"5")
    await check(c.lpop(A), b"1")
    await check(c.rpop(A, 2), [b"7", b"5"])
    await check(c.lmove(A, B), b"2")
    await check(c.rpoplpush(A, B), b"4")
    await check(c.lrange(B, 0, -1), [b"4", b"2"])
    await check(c.lmpop(2, C, B, direction="RIGHT", count=5), (B, [b"2", b"4"]))
    await check(c.lmpop(1, B, direction="LEFT"), None)


async def test_blocking(c, check):
    await check(c.rpush(A, 1, 2, 3, 4), 4)
    await check(c.blpop([B, A]), (A, b"1"))
    await check(c.brpop(A, HOUR), (A, b"4"))
    await check(c.blmove(A, B, 1.5, "RIGHT", "LEFT"), b"3")
    await check(c.brpoplpush(A, B, None), b"2")
    await check(c.blmpop(HOUR, 2, A, B, direction="LEFT"), (B, [b"2"]))
    await check(c.blpop(A, INSTANT), None)
