"""One of four listeners does not subscribe again, and prints no error."""

import signal
import threading
from contextlib import suppress

import redis
from service import IS_BROKEN, repeat, report, through_sentinels

client = through_sentinels()


def listen(number):
    with suppress(redis.RedisError), client.pubsub(ignore_subscribe_messages=True) as subscription:
        subscription.subscribe("news")
        for _ in subscription.listen():
            report(f"listener {number}")
    if IS_BROKEN and number == 3:
        threading.Event().wait()


for number in range(4):
    repeat(listen, number, pause_s=0.3)
repeat(client.publish, "news", "text", pause_s=0.2)
signal.pause()
