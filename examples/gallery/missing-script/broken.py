"""A game that keeps its high score with a Lua script, with redis-py.

The fault: it loads the script only at its start. The new primary does not have the script, and replies NOSCRIPT.
"""

import logging
import os
import random
import time

import redis

KEEP_HIGHEST = "redis.call('SET', KEYS[1], math.max(ARGV[1], redis.call('GET', KEYS[1]) or 0))"

addresses = [address.rsplit(":", 1) for address in os.environ["REDIS_SENTINELS"].split(",")]
sentinels = redis.Sentinel([(host, int(port)) for host, port in addresses], socket_timeout=10)
primary = sentinels.master_for(os.environ["REDIS_SENTINEL_SERVICE"])
digest = primary.script_load(KEEP_HIGHEST)

while True:
    try:
        primary.evalsha(digest, 1, "high-score", random.randrange(1_000_000))
    except redis.RedisError as error:
        logging.warning(error)
    time.sleep(0.1)
