"""The typed commands on keys of any type."""

from datetime import UTC, datetime

import pytest

from tests.client.commands.samples import ABOUT_AN_HOUR_MS, ABOUT_AN_HOUR_S, HOUR, LATER, LATER_MS, LATER_S, A, B, C


async def test_keys(c, check):
    await check(c.set(A, "text"), True)
    await check(c.type(A), b"string")
    await check(c.object_encoding(A), b"embstr")
    await check(c.object_refcount(A), 1)
    await check(c.memory_usage(A, samples=0), range(1, 1000))
    await check(c.memory_usage(B), None)
    await check(c.copy(A, B), True)
    await check(c.copy(A, B), False)
    await check(c.copy(A, B, replace=True), True)
    await check(c.renamenx(A, B), False)
    await check(c.rename(A, C), True)
    await check(c.exists(A, B, C), 2)
    await check(c.touch(A, B), 1)
    await check(c.delete(A, B), 1)
    await check(c.unlink(B, C), 1)


async def test_expiry(c, check):
    await check(c.set(A, 1), True)
    await check(c.expire(A, HOUR, xx=True), False)
    await check(c.expire(A, HOUR, nx=True), True)
    await check(c.expire(A, 5, "GT"), False)
    await check(c.pexpire(A, 2 * HOUR, lt=True), False)
    await check(c.pttl(A), ABOUT_AN_HOUR_MS)
    await check(c.expireat(A, LATER, gt=True), True)
    await check(c.pexpiretime(A), LATER_MS)
    await check(c.expireat(A, LATER_S), True)
    await check(c.pexpireat(A, LATER_MS, condition="LT"), False)
    await check(c.expiretime(A), LATER_S)
    await check(c.persist(A), True)
    await check(c.ttl(A), -1)


async def test_dumps_stay_bytes(c, check):
    await check(c.dump(A), None)
    await check(c.set(A, 255), True)
    payload = await check(c.dump(A), bytes)
    await check(c.restore(B, HOUR, payload, idletime=HOUR), True)
    await check(c.object_idletime(B), range(3599, 3700))
    await check(c.ttl(B), ABOUT_AN_HOUR_S)
    await check(c.restore(B, LATER, payload, replace=True), True)
    await check(c.pexpiretime(B), LATER_MS)
    await check(c.get(B), b"255")
    await check(c.restore(C, datetime.fromtimestamp(0, UTC), payload), True)
    await check(c.exists(C), 0)


@pytest.mark.long
async def test_databases(single, check):
    await check(single.mset({A: 1, B: 2}), True)
    await check(single.move(A, 1), True)
    await check(single.copy(B, C, destination_db=1), True)
    await check(single.swapdb(0, 1), True)
    await check(single.mget(A, B, C), [b"1", None, b"2"])


async def test_access_counters(single, check):
    await check(single.config_set("maxmemory-policy", "allkeys-lfu", "lfu-decay-time", 0), True)
    await check(single.set(A, "text"), True)
    payload = await check(single.dump(A), bytes)
    await check(single.restore(B, 0, payload, frequency=77), True)
    await check(single.object_freq(B), 77)


async def test_sorting(single, check):
    await check(single.rpush(A, 2, 10, 1), 3)
    await check(single.mset({"w:1": 9, "w:2": 8}), True)
    await check(single.sort(A), [b"1", b"2", b"10"])
    await check(single.sort(A, 0, 2, alpha=True, desc=True), [b"2", b"10"])
    await check(single.sort(A, start=1, get=["#", "w:*"], groups=True), [(b"2", b"8"), (b"10", None)])
    await check(single.sort(A, num=2, store=B), 2)
    await check(single.sort_ro(A, by="w:*", get="w:*"), [None, b"8", b"9"])
    with pytest.raises(TypeError, match="needs `get`"):
        await single.sort(A, groups=True)
