"""Uses libraries that were written for one Redis on the cluster at the URL in its argument, all at the same time.

Each generator configures a library, and then uses keys of all shards in each turn. After "running", a line on the
standard input asks for a last turn. Any error or wrong count ends the program with a traceback.
"""

import asyncio
import itertools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import dogpile.cache
import flask
import flask_session
import huey
import limits.aio.storage
import limits.aio.strategies
import pottery
from django.core.cache import caches

from trivet_client.redis_py import ConnectionPool, Redis
from trivet_client.redis_py import asyncio as on_asyncio

URL = sys.argv[1]
NAMES = [f"name{number}" for number in range(12)]


def django_redis():
    cache = caches["default"]
    cache.set_many(dict.fromkeys(NAMES, 0), None)
    for turn in itertools.count(1):
        assert [cache.incr(name) for name in NAMES] == [turn] * len(NAMES)
        assert cache.get_many(NAMES) == dict.fromkeys(NAMES, turn)
        with cache.lock("lock", timeout=600):
            cache.set_many({f"page:{name}": [turn] for name in NAMES})
            assert cache.delete_pattern("page:*") >= len(NAMES)
            assert cache.keys("page:*") == []
        yield


def sessions():
    app, redis = flask.Flask("sessions"), Redis.from_url(URL)
    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis)
    flask_session.Session(app)
    # It would replace a client of another class with its own for localhost.
    assert app.session_interface.client is redis

    @app.get("/")
    def visit():
        flask.session["visits"] = flask.session.get("visits", 0) + 1
        return [flask.session["visits"]]

    browsers = [app.test_client() for _ in NAMES]
    for turn in itertools.count(1):
        assert [browser.get("/").json for browser in browsers] == [[turn]] * len(NAMES)
        yield


def containers():
    redis = Redis.from_url(URL)
    lists = [pottery.RedisList(redis=redis, key=f"list:{name}") for name in NAMES]
    for turn in itertools.count(1):
        with pottery.Redlock(key="lists", masters={redis}, auto_release_time=600):
            for each in lists:
                each.append(turn)
                assert (len(each), each[-1]) == (turn, turn)
        yield


def tasks():
    pool = ConnectionPool.from_url(URL)
    queues = [huey.RedisHuey(name, connection_pool=pool) for name in NAMES]
    doubles = [queue.task(name="double")(lambda number: 2 * number) for queue in queues]
    for turn in itertools.count(1):
        for queue, double in zip(queues, doubles, strict=True):
            result = double(turn)
            queue.execute(queue.dequeue())
            assert (result.get(), queue.pending_count()) == (2 * turn, 0)
        yield


def regions():
    pool = ConnectionPool.from_url(URL, split_transactions=True)
    arguments = {"connection_pool": pool, "distributed_lock": True, "thread_local_lock": False}
    region = dogpile.cache.make_region().configure("dogpile.cache.redis", arguments=arguments)
    for turn in itertools.count(1):
        assert region.get_or_create_multi(NAMES, lambda *names, turn=turn: [turn] * len(names)) == [turn] * len(NAMES)
        assert region.get_multi(NAMES) == [turn] * len(NAMES)
        region.delete_multi(NAMES)
        yield


def rate_limits():
    pool = on_asyncio.ConnectionPool.from_url(URL)
    storage = limits.aio.storage.RedisStorage(f"async+{URL}", implementation="redispy", connection_pool=pool)
    limiter, limit = limits.aio.strategies.MovingWindowRateLimiter(storage), limits.parse("100000/day")

    async def used_after_hit(name):
        assert await limiter.hit(limit, name)
        return limit.amount - (await limiter.get_window_stats(limit, name)).remaining

    async def hit_all():
        return await asyncio.gather(*map(used_after_hit, NAMES))

    with asyncio.Runner() as runner:
        for turn in itertools.count(1):
            assert runner.run(hit_all()) == [turn] * len(NAMES)
            yield


def use(library):
    try:
        turns = library()
        next(turns)
    finally:
        started.wait()
    while not is_ending.wait(0.01):
        next(turns)
    next(turns)
    return library.__name__


LIBRARIES = (django_redis, sessions, containers, tasks, regions, rate_limits)
started, is_ending = threading.Barrier(len(LIBRARIES) + 1), threading.Event()
with ThreadPoolExecutor(len(LIBRARIES)) as threads:
    names = threads.map(use, LIBRARIES)
    started.wait()
    sys.stdout.write("running\n")
    sys.stdin.readline()
    is_ending.set()
    sys.stdout.write(f"{len(list(names))} libraries\n")
