"""Applications that notice if a command runs twice, not at all, or returns another reply than its true one.

Each takes an open client and a hash tag, and uses only keys with that tag. `STEPS` names a command of each, whose
reply a test can lose.
"""

import itertools
from contextlib import suppress

from trivet_client import WatchError

_NUMBERS = itertools.count()
_LONG_PIPELINE = 1200


def new_key(tag):
    return f"{{{tag}}}once:{next(_NUMBERS)}"


async def command(client, tag):
    key = new_key(tag)
    assert [await client.incr(key), await client.incr(key), await client.getdel(key)] == [1, 2, b"2"]


async def pipeline(client, tag):
    """A repeated GET would see the later INCR."""
    key, queue = new_key(tag), client.pipeline()
    for name in ("GET", "INCR", "GET", "INCR", "GET"):
        queue.command(name, key)
    assert await queue.execute() == [None, 1, b"1", 2, b"2"]


async def long_pipeline(client, tag):
    """Its first part only reads."""
    key, queue = new_key(tag), client.pipeline()
    for name in ["GET"] * _LONG_PIPELINE + ["INCR"]:
        queue.command(name, key)
    assert await queue.execute() == [None] * _LONG_PIPELINE + [1]


async def transaction(client, tag):
    key, queue = new_key(tag), client.pipeline(transaction=True)
    queue.rpush(key, "a")
    queue.rpush(key, "b")
    assert await queue.execute() == [1, 2]
    assert await client.lrange(key, 0, -1) == [b"a", b"b"]


async def watched_transaction(client, tag):
    """After a WatchError, the transaction has not run."""
    key = new_key(tag)
    while True:
        with suppress(WatchError):
            async with client.watch(key) as watching:
                assert await watching.get(key) is None
                queue = watching.multi()
                queue.incr(key)
                assert await queue.execute() == [1]
            break
    assert await client.get(key) == b"1"


async def script(client, tag):
    key, count = new_key(tag), "return {redis.call('INCR', KEYS[1]), ARGV[1]}"
    assert await client.eval(count, 1, key, "a") == [1, b"a"]
    assert await client.register_script(count)([key], ["b"]) == [2, b"b"]


async def blocking_pop(client, tag):
    key = new_key(tag)
    assert await client.rpush(key, "a", "b") == 2
    assert [(await client.blpop([key], 0))[1] for _ in range(2)] == [b"a", b"b"]


STEPS = {
    command: "INCR",
    pipeline: "INCR",
    long_pipeline: "INCR",
    transaction: "RPUSH",
    watched_transaction: "INCR",
    script: "EVAL",
    blocking_pop: "BLPOP",
}
