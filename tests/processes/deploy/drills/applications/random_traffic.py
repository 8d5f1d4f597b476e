"""Visitors come at random times. Some of their requests are frequent, and others rare."""

import random
import signal
import time

from service import repeat, report, through_sentinels

client = through_sentinels()
WEIGHTS = {
    "GET session:{token}": 50,
    "HGETALL user:{number}": 25,
    "SET session:{token} data EX 60": 12,
    "ZINCRBY ranking 1 {number}": 6,
    "SADD tag:{word} {number}": 4,
    "LPUSH orders {token}": 2,
    "DEL cart:{number}": 1,
}


def serve():
    time.sleep(random.expovariate(5))
    [command] = random.choices(list(WEIGHTS), WEIGHTS.values())
    word = random.choice(["books", "games", "garden", "music", "tools"])
    words = command.format(token=random.randbytes(8).hex(), number=random.randrange(1000), word=word).split()
    client.execute_command(*words)
    report("visits")


for _ in range(3):
    repeat(serve)
signal.pause()
