"""A service that takes mails from a queue in a background thread, with redis-py.

The fault: the first error ends the thread. The process lives on and looks healthy, but sends no more mail.
"""

import logging
import os
import signal
import threading

import redis

addresses = [address.rsplit(":", 1) for address in os.environ["REDIS_SENTINELS"].split(",")]
sentinels = redis.Sentinel([(host, int(port)) for host, port in addresses], socket_timeout=10)
primary = sentinels.master_for(os.environ["REDIS_SENTINEL_SERVICE"])


def send_mails():
    while True:
        if mail := primary.blpop("outbox", timeout=1):
            logging.info("sending %s", mail[1])


threading.Thread(target=send_mails, daemon=True).start()
signal.pause()  # A real service would answer requests here.
