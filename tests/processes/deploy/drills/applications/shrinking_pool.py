"""A rush at the start fills a pool with eight connections, which take turns. After an error, one is enough."""

import signal
from collections import deque

import redis
from service import repeat, report, through_sentinels

pool = deque(through_sentinels() for _ in range(8))


def serve():
    client = pool.popleft() if pool else through_sentinels()
    try:
        client.incr("visits")
    except redis.RedisError:
        while pool:
            pool.pop().close()
        raise
    pool.append(client)
    report("visits")


repeat(serve, pause_s=0.05)
signal.pause()
