"""Six bugs that only a fault of the application or of the data shows. Each is found, and passes when it is mended."""

import time
import uuid

import pytest
from redis import Redis

from tests.support.amount import scaled
from trivet_deploy import LocalServer

SEEDS = 200


def a_counter_without_expiry(server, is_mended):
    def count_visits():
        with Redis.from_url(server.url) as redis:
            for _ in range(5):
                key = f"visits:{uuid.uuid4()}"
                if is_mended:
                    redis.pipeline().incr(key).expire(key, 3600).execute()
                else:
                    redis.incr(key)
                    redis.expire(key, 3600)

    with server.chaos(kinds=["worker_crash"]):
        server.worker(count_visits).join()
    with Redis.from_url(server.url) as redis:
        return all(redis.ttl(key) != -1 for key in redis.keys("visits:*"))


def a_job_that_is_acknowledged_too_early(server, is_mended):
    done = set()

    def consume():
        with Redis.from_url(server.url) as redis:
            while job := redis.lindex("taken", 0) or redis.lmove("jobs", "taken"):
                if not is_mended:
                    redis.lrem("taken", 1, job)
                time.sleep(0.5)
                done.add(int(job))
                if is_mended:
                    redis.lrem("taken", 1, job)

    with Redis.from_url(server.url) as redis:
        redis.rpush("jobs", *range(5))
    with server.chaos(kinds=["worker_crash"]):
        server.worker(consume).join()
    return done == set(range(5))


# Both return the holder whose lock they have deleted.
RELEASE = "return redis.call('GETDEL', KEYS[1])"
RELEASE_OWN = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('GETDEL', KEYS[1])"


def a_lock_that_its_former_holder_releases(server, is_mended):
    releases = []

    def work(name):
        with Redis.from_url(server.url, decode_responses=True) as redis:
            for _ in range(3):
                while not redis.set("lock", name, nx=True, ex=30):
                    time.sleep(0.5)
                redis.incr("work")
                time.sleep(2)
                releases.append((name, redis.eval(RELEASE_OWN if is_mended else RELEASE, 1, "lock", name)))
                time.sleep(1)

    with server.chaos(kinds=["worker_pause"]):
        for worker in [server.worker(work, name, name=name) for name in ("ada", "bob")]:
            worker.join()
    return all(holder in (name, None) for name, holder in releases)


def an_evicted_lock(server, is_mended):
    """The seats are in a database. The mended form lets that refuse a holder who has been overtaken."""
    database = {"token": 0, "seat": 0}
    sold = []

    def sell():
        with Redis.from_url(server.url) as redis:
            for _ in range(3):
                while not redis.set("lock", 1, nx=True, ex=30):
                    time.sleep(0.3)
                database["token"] = token = database["token"] + 1
                seat = database["seat"] + 1
                time.sleep(1)
                if not is_mended or database["token"] == token:
                    database["seat"] = seat
                    sold.append(seat)
                redis.delete("lock")

    with server.chaos(kinds=["eviction"]):
        for worker in [server.worker(sell) for _ in range(2)]:
            worker.join()
    assert sold
    return len(sold) == len(set(sold))


def expiry_between_exists_and_get(server, is_mended):
    def price(redis):
        if is_mended:
            if (cached := redis.get("price")) is not None:
                return cached
        elif redis.exists("price"):
            return redis.get("price")
        redis.set("price", 7, ex=3600)
        return b"7"

    with Redis.from_url(server.url) as redis, server.chaos(kinds=["expiry"]):
        return {price(redis) for _ in range(5)} == {b"7"}


def a_lease_by_the_clock_of_the_client(server, is_mended):
    holders, crowds = [], []

    def acquire(redis):
        if is_mended:
            return redis.set("lease", 1, nx=True, ex=30)
        if redis.setnx("lease", time.time() + 30):
            return True
        ends = redis.get("lease")
        return ends is not None and float(ends) < time.time() and redis.getset("lease", time.time() + 30) == ends

    def work():
        with Redis.from_url(server.url) as redis:
            for _ in range(3):
                while not acquire(redis):
                    time.sleep(0.3)
                holders.append(1)
                crowds.append(len(holders))
                time.sleep(1)
                holders.pop()
                redis.delete("lease")

    with server.chaos(kinds=["worker_clock"]):
        for worker in [server.worker(work) for _ in range(2)]:
            worker.join()
    return max(crowds) == 1


each_bug = pytest.mark.parametrize(
    "program",
    [
        a_counter_without_expiry,
        a_job_that_is_acknowledged_too_early,
        pytest.param(a_lock_that_its_former_holder_releases, marks=pytest.mark.long),
        an_evicted_lock,
        expiry_between_exists_and_get,
        a_lease_by_the_clock_of_the_client,
    ],
)


def passes(program, seed, *, is_mended):
    with LocalServer(server="simulated", seed=seed) as server:
        return program(server, is_mended)


@each_bug
def test_the_bug_is_found_and_its_seed_passes_when_it_is_mended(program):
    seed = next((seed for seed in range(SEEDS) if not passes(program, seed, is_mended=False)), None)
    assert seed is not None
    assert passes(program, seed, is_mended=True)


@pytest.mark.release
@each_bug
def test_the_mended_program_passes_with_further_seeds(program):
    assert [seed for seed in range(scaled(10)) if not passes(program, seed, is_mended=True)] == []
