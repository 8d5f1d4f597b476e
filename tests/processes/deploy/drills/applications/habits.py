"""Small applications with habits of real ones. The first argument names one, and the second its variant."""

import os
import socket
import sys
import threading
import time

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

NAME, VARIANT = sys.argv[1:]
IS_BROKEN = VARIANT == "broken"


def connect(**options):
    defaults = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 2, "socket_keepalive": False}
    return redis.Redis.from_url(os.environ["REDIS_URL"], **defaults | options)


client = connect()


def repeat(step):
    def run():
        while True:
            try:
                step()
                time.sleep(0.1)
            except redis.RedisError:
                client.connection_pool.disconnect(inuse_connections=False)
                time.sleep(0.3)

    threading.Thread(target=run).start()


def subscriber():
    """The broken one never checks its connection. `keepalive` leaves that to TCP."""
    times = {socket.TCP_KEEPINTVL: 1, socket.TCP_KEEPCNT: 2, getattr(socket, "TCP_KEEPIDLE", 0x10): 2}
    options = {"socket_keepalive": VARIANT == "keepalive", "socket_keepalive_options": times, "socket_timeout": None}

    def listen():
        with connect(**options).pubsub() as channel:
            channel.subscribe("news")
            while channel.get_message(timeout=None):
                pass

    repeat(listen)
    repeat(lambda: client.publish("news", "text"))


def consumer():
    """The broken one creates its group only at its start."""

    def consume():
        try:
            client.xreadgroup("mailers", "first", {"orders": ">"}, block=500, noack=True)
        except redis.ResponseError:
            if IS_BROKEN:
                raise
            client.xgroup_create("orders", "mailers", mkstream=True)

    client.xgroup_create("orders", "mailers", mkstream=True)
    repeat(consume)
    repeat(lambda: client.xadd("orders", {"item": "tea"}))


globals()[NAME]()
threading.Event().wait()
