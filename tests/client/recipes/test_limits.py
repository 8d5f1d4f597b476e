"""Rate limits on healthy servers, and without a server."""

import math
import time

import anyio
import pytest

from tests.support.moving_slot import MovingSlot
from tests.support.processes import HOST, free_port
from trivet_client import ClusterUnavailable, WrongTypeError, sync
from trivet_client.sync.recipes import Decision, FixedWindow, SlidingWindow, TokenBucket

each_kind = pytest.mark.parametrize("kind", ["FixedWindow", "SlidingWindow", "TokenBucket"])


@each_kind
async def test_concurrent_callers_get_exactly_the_limit(shell, store, kind):
    limit, decisions = getattr(shell, kind)(store, "}{", limit=20, period_s=86400), []

    async def hit():
        decisions.extend([await limit.hit(b"\xff}") for _ in range(5)])

    async with anyio.create_task_group() as group:
        for _ in range(6):
            group.start_soon(hit)
    assert sorted(each.remaining for each in decisions if each) == list(range(20))
    assert await limit.hit("other") == Decision(True, 19)
    await limit.reset(b"\xff}")
    assert await limit.hit(b"\xff}", 0) == Decision(True, 20)
    assert [await store.ttl(key) > 0 for key in await store.keys("*")] == [True]


@each_kind
async def test_costs_and_retry_after(shell, store, kind):
    limit = getattr(shell, kind)(store, "a", limit=10, period_s=10_000)
    assert await limit.hit(cost=7) == Decision(True, 3)
    wait_s = 2000 if kind == "TokenBucket" else 10_000
    assert await limit.hit(cost=5) == Decision(False, 3, pytest.approx(wait_s, abs=60))
    assert await limit.hit(cost=3) == Decision(True, 0)
    for cost in (-1, 11):
        with pytest.raises(ValueError, match="cost"):
            await limit.hit(cost=cost)

    quick = getattr(shell, kind)(store, "a", limit=10**12, period_s=0.05)
    while decision := await quick.hit(cost=10**12):
        pass
    allowed_at = time.monotonic() + decision.retry_after_s
    # uvloop counts whole milliseconds, so its sleep can end early.
    while (left_s := allowed_at - time.monotonic()) > 0:  # noqa: ASYNC110
        await anyio.sleep(left_s)
    assert await quick.hit(cost=10**12)


async def test_the_window_slides(shell, store):
    limit = shell.SlidingWindow(store, "a", limit=9, period_s=1000)
    for cost in (2, 3, 4):
        assert await limit.hit(cost=cost)
    (key,) = await store.keys("*")
    for hit, age_s in zip(await store.zrange(key, 1, -1), (1100, 800, 300), strict=True):
        await store.zincrby(key, -1000 * age_s, hit)
    assert await limit.hit(cost=5) == Decision(False, 2, pytest.approx(200, abs=60))
    assert await limit.hit(cost=6) == Decision(False, 2, pytest.approx(700, abs=60))
    assert await limit.hit(cost=2) == Decision(True, 0)


async def test_the_bucket_refills_up_to_its_burst_and_forgets_old_callers(shell, store):
    limit = shell.TokenBucket(store, "a", limit=1, period_s=1000, burst=5)
    assert await limit.hit(cost=5)
    (key,) = await store.keys("*")
    for tokens in (3, 5):
        await store.hincrby(key, "since", -3000 * 10**6)
        assert (await limit.hit(cost=0)).remaining == tokens
    await store.hdel(key, *set(await store.hkeys(key)) - {b"amount", b"since"})
    await store.hset(key, "gone", "1:1")
    assert await limit.hit() and await limit.hit()
    assert await store.hlen(key) == 3


def test_limits_work_in_a_half_moved_slot(cluster):
    with sync.ClusterClient(cluster.startup_nodes) as client:
        limits = [kind(client, "a", limit=3, period_s=9999) for kind in (FixedWindow, SlidingWindow, TokenBucket)]
        assert all(limit.hit() for limit in limits[1:])
        keys = client.keys("*")
        with MovingSlot(cluster, keys[0]) as slot:
            slot.begin()
            slot.move_keys(keys[0])
            assert [limit.hit().remaining for limit in limits] == [2, 1, 1]


def test_failing_open_or_closed(caplog):
    def hit(on_failure):
        client = sync.Client(HOST, free_port())
        return FixedWindow(client, "a", limit=1, period_s=1, on_failure=on_failure, timeout_s=0.02).hit()

    assert hit("allow") and not hit("deny")
    assert "will allow hits" in caplog.text
    assert isinstance(hit("allow").error, ClusterUnavailable)
    with pytest.raises(ClusterUnavailable):
        hit("raise")


def test_failing_open_hides_no_lasting_error(server):
    with sync.Client(*server.address) as client, pytest.raises(WrongTypeError):
        client.set("fixed-window:{a:1000:}", "text")
        FixedWindow(client, "a", limit=1, period_s=1, on_failure="allow", timeout_s=10).hit()


@pytest.mark.parametrize(
    "bad", [{"limit": 0}, {"limit": True}, {"period_s": math.inf}, {"burst": 0}, {"on_failure": "x"}, {"timeout_s": 0}]
)
@pytest.mark.one_form
def test_bad_arguments(bad):
    with pytest.raises((TypeError, ValueError), match=next(iter(bad))):
        TokenBucket(sync.Client(), "a", **{"limit": 1, "period_s": 1, **bad})
