"""Lets one test run with our blocking classes for redis-py, and with those for asyncio."""

import asyncio
import inspect
import threading

import pytest
import redis.asyncio

from trivet_client import redis_py
from trivet_client.redis_py import asyncio as async_redis_py

# On three primaries, these are on different shards.
KEYS = ["a", "b", "c"]
DEADLINE_S = 30


class Awaited:
    """Makes an object of the async form look blocking."""

    def __init__(self, target, loop):
        self.target, self._loop = target, loop

    def __getattr__(self, name):
        async def call(*arguments, **options):
            result = getattr(self.target, name)(*arguments, **options)
            if inspect.isasyncgen(result):
                return [each async for each in result]
            if inspect.isawaitable(result) and not isinstance(result, redis.asyncio.Redis):
                return await result
            return Awaited(result, self._loop) if type(result).__module__.startswith("redis.") else result

        return lambda *arguments, **options: asyncio.run_coroutine_threadsafe(
            call(*arguments, **options), self._loop
        ).result(DEADLINE_S)


@pytest.fixture(params=["blocking", "asyncio"])
def connect(request):
    """Return a function like Redis.from_url()."""
    clients, loop = [], asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()

    def connect(url, **arguments):
        if request.param == "blocking":
            clients.append(redis_py.Redis.from_url(url, **arguments))
        else:
            clients.append(Awaited(async_redis_py.Redis.from_url(url, **arguments), loop))
        return clients[-1]

    yield connect
    for client in clients:
        client.close() if request.param == "blocking" else client.aclose()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


def one_node(cluster, key="a"):
    node = cluster.primary_of(key)
    return f"redis://{node.host}:{node.port}"


def next_message(pubsub):
    message = pubsub.get_message(timeout=DEADLINE_S)
    return message["type"], message["channel"], message["data"]
