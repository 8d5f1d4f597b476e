"""What the applications share. Those with a twin have their fault only with the argument `broken`."""

import logging
import os
import random
import sys
import threading
import time

import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

IS_BROKEN = "broken" in sys.argv
URL = os.environ["REDIS_URL"]
WITH_RETRIES = {"retry": Retry(ConstantBackoff(0.2), 600), "retry_on_error": [redis.ConnectionError]}
_reported_s = {}
random.seed(os.environ["SEED"])


def through_sentinels(**options):
    addresses = [address.rsplit(":", 1) for address in os.environ["REDIS_SENTINELS"].split(",")]
    sentinels = redis.Sentinel([(host, int(port)) for host, port in addresses], socket_timeout=10)
    return sentinels.master_for(os.environ["REDIS_SENTINEL_SERVICE"], **options)


def report(part):
    """Print that a part has done its work, at most twice a second. So a test knows the truth without the verdict."""
    if time.monotonic() > _reported_s.get(part, 0) + 0.5:
        _reported_s[part] = time.monotonic()
        os.write(1, f"done: {part}\n".encode())


def repeat(step, *arguments, pause_s=0.0, survives=True):
    """Call a function again and again in a new thread. Unless the thread `survives`, the first error ends it."""

    def run():
        while True:
            try:
                step(*arguments)
            except Exception as error:
                if not survives:
                    raise
                logging.warning("%r", error)
                time.sleep(0.3)
            time.sleep(pause_s)

    threading.Thread(target=run, daemon=True).start()


def check_health(client):
    client.set("health", "ok")
    client.get("health")
    report("health")
