"""A cache writes less and less often, and stops writing when it has all pages."""

import random
import signal

from service import repeat, report, through_sentinels

client = through_sentinels()


def serve():
    key = f"page:{random.randrange(40)}"
    if client.get(key) is None:
        client.set(key, "text", ex=3600)
    report("pages")


repeat(serve, pause_s=0.05)
signal.pause()
