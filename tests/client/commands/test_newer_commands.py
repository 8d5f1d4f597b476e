"""The typed commands and options that Redis 7.0 lacks."""

import pytest

from tests.client.commands.samples import ABOUT_AN_HOUR_S, HOUR, INSTANT, A, B, C
from trivet_client.results import StreamEntry

pytestmark = pytest.mark.parametrize("shared_server", ["trivet"], indirect=True)


async def test_conditions_on_strings(single, check):
    await check(single.msetex({A: "", B: 2}, ex=HOUR, nx=True), True)
    await check(single.msetex({A: 1, C: 2}, xx=True), False)
    await check(single.ttl(B), ABOUT_AN_HOUR_S)
    await check(single.set(A, "a", ifne=""), False)
    await check(single.set(A, "a", ifeq=""), True)
    digest = await check(single.digest(A), b"e6c632b61e964e1f")
    await check(single.set(A, "b", ifdne=digest, get=True), b"a")
    await check(single.delex(A, ifeq="b"), 0)
    await check(single.delex(A, ifdeq=digest), 1)
    await check(single.delifeq(B, 2), 1)


async def test_increx(single, check):
    await check(single.increx(A, ex=HOUR, enx=True), (1, 1))
    await check(single.increx(A, byint=-5, lbound=0), (1, 0))
    await check(single.ttl(A), ABOUT_AN_HOUR_S)
    await check(single.increx(A, byfloat=5, ubound=2.5, saturate=True, persist=True), (2.5, 1.5))
    await check(single.ttl(A), -1)


async def test_options_of_collections(single, check):
    await check(single.hsetex(A, "f", 1, xx=True), False)
    await check(single.hsetex(A, "f", 1, nx=True), True)
    await check(single.hscan(A, no_values=True), (0, [b"f"]))
    await check(single.zadd(B, {"a": 1.5, "b": 7}), 2)
    await check(single.zscan(B, no_scores=True), (0, [b"a", b"b"]))
    await check(single.zrank(B, "a", withscore=True), (0, 1.5))
    await check(single.zrevrank(B, "a", withscore=True), (1, 1.5))
    await check(single.zrank(B, "x", withscore=True), None)
    await check(single.zunion([B, B], aggregate="COUNT", withscores=True), [(b"a", 2.0), (b"b", 2.0)])


async def test_young_connections_are_not_killed_by_age(shell, server):
    async with shell.Client(*server.address) as client, shell.Client(*server.address) as other:
        identity = await other.client_id()
        assert await client.client_kill_filter(maxage=24 * HOUR) == 0
        assert await other.client_id() == identity


async def test_moves_of_several_values(single, check):
    await check(single.rpush(A, 1, 2, 3, 4, 5, 6), 6)
    await check(single.lmovem(A, B), [b"1"])
    await check(single.lmovem(A, B, "LEFT", "LEFT", count=2, ordering="OBO"), [b"3", b"2"])
    await check(single.lmovem(A, B, count=4, mode="EXACTLY", ordering="BULK"), None)
    await check(single.blmovem(A, B, INSTANT, count=4, mode="EXACTLY", ordering="BULK"), None)
    await check(single.blmovem(A, B, HOUR, "RIGHT", count=4, ordering="BULK"), [b"4", b"5", b"6"])


async def test_counts_of_members(single, check):
    await check(single.sadd(A, 1, 2, 3), 3)
    await check(single.sadd(B, 3, 4), 2)
    await check(single.sunioncard(2, [A, B], approx=True), 4)
    await check(single.sunioncard(2, [A, B], 3), 3)
    await check(single.sdiffcard(2, [A, B]), 2)
    await check(single.sdiffcard(2, [A, B], limit=1), 1)


async def test_limits_for_all_streams_of_a_read(single, check):
    entry = StreamEntry(b"1-0", {b"n": b"1"})
    for key in (A, B):
        await check(single.xgroup_create(key, "g", mkstream=True), True)
        await check(single.xadd(key, entry.fields, entry.id), entry.id)
    await check(single.xread({A: 0, B: 0}, max_count=1), {A: [entry]})
    await check(single.xread({A: 0, B: 0}, max_size=1), {A: [entry]})
    await check(single.xreadgroup("g", "ann", {A: ">", B: ">"}, max_count=1), {A: [entry]})
    await check(single.xreadgroup("g", "ann", {B: ">", A: 0}, max_size=1), {B: [entry]})
