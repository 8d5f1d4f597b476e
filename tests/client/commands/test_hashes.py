"""The typed commands on hashes."""

import pytest

from tests.client.commands.samples import ABOUT_AN_HOUR_MS, ABOUT_AN_HOUR_S, HOUR, LATER, LATER_MS, LATER_S, A

pytestmark = pytest.mark.long


async def test_hashes(c, check):
    await check(c.hgetall(A), {})
    await check(c.hrandfield(A, 1, withvalues=True), [])
    await check(c.hset(A, "a", 0), 1)
    await check(c.hrandfield(A), b"a")
    await check(c.hrandfield(A, 2), [b"a"])
    await check(c.hrandfield(A, -2, withvalues=True), [(b"a", b"0")] * 2)
    await check(c.hset(A, mapping={"b": ""}, items=["c", 3]), 2)
    await check(c.hgetall(A), {b"a": b"0", b"b": b"", b"c": b"3"})
    await check(c.hmset(A, {"b": "two"}), True)
    await check(c.hsetnx(A, "b", 2), False)
    await check(c.hget(A, "b"), b"two")
    await check(c.hmget(A, ["a", "x"]), [b"0", None])
    await check(c.hmget(A, "abc", "c"), [None, b"3"])
    await check(c.hstrlen(A, "b"), 3)
    await check(c.hincrby(A, "a"), 1)
    await check(c.hincrbyfloat(A, "a", 0.5), 1.5)
    await check(c.hscan(A, match="c*", count=10), (0, {b"c": b"3"}))
    await check(c.hdel(A, "b", "c", "x"), 2)
    await check(c.hexists(A, "a"), True)
    await check(c.hlen(A), 1)
    await check(c.hkeys(A), [b"a"])
    await check(c.hvals(A), [b"1.5"])
    with pytest.raises(TypeError, match="needs a value"):
        await c.hset(A, "a", None, mapping={"b": 1})


# Redis 7.0 does not have these commands.
@pytest.mark.parametrize("cluster", ["trivet"], indirect=True)
async def test_field_expiry(c, check):
    await check(c.hsetex(A, mapping={"a": 1, "b": 2}, ex=HOUR), True)
    await check(c.hsetex(A, "a", 3, data_persist_option="FNX"), False)
    await check(c.hsetex(A, "a", 4, keepttl=True), True)
    await check(c.hpersist(A, "b", "x"), [1, -2])
    await check(c.httl(A, "a", "b"), [ABOUT_AN_HOUR_S, -1])
    await check(c.hexpire(A, HOUR, "a", "b", nx=True), [0, 1])
    await check(c.hexpire(A, 5, "a", gt=True), [0])
    await check(c.hpexpire(A, 2 * HOUR, "b", lt=True), [0])
    await check(c.hpttl(A, "b"), [ABOUT_AN_HOUR_MS])
    await check(c.hexpireat(A, LATER, "a", xx=True), [1])
    await check(c.hexpireat(A, LATER_S, "b"), [1])
    await check(c.hpexpiretime(A, "a"), [LATER_MS])
    await check(c.hgetex(A, "a", "x", persist=True), [b"4", None])
    await check(c.hexpiretime(A, "a", "b"), [-1, LATER_S])
    await check(c.hpexpireat(A, 1, "b"), [2])
    await check(c.hgetdel(A, "a", "b"), [b"4", None])
