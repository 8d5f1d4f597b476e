"""Small applications with habits of real ones. The first argument names one, and the second its variant."""

import logging
import os
import secrets
import socket
import sys
import threading
import time
from collections import deque
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

NAME, VARIANT = sys.argv[1:]
IS_BROKEN = VARIANT == "broken"


def connect(**options):
    defaults = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 2, "socket_keepalive": False}
    return redis.Redis.from_url(os.environ["REDIS_URL"], **defaults | options)


client = connect()


def repeat(step, pause_s=0.1, after_error_s=0.3):
    def run():
        while True:
            try:
                step()
                time.sleep(pause_s)
            except redis.RedisError:
                client.connection_pool.disconnect(inuse_connections=False)
                time.sleep(after_error_s)

    threading.Thread(target=run).start()


def serve(answer):
    class Page(BaseHTTPRequestHandler):
        def do_GET(self):
            try:
                status = answer() or 200
            except redis.RedisError:
                status = 503
            self.send_response(status)
            self.end_headers()

        def log_message(self, *_):
            pass

    ThreadingHTTPServer.request_queue_size = 200
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Page).serve_forever()


def subscriber():
    """The broken one never checks its connection. `sound` expects messages, and `keepalive` leaves that to TCP."""
    times = {socket.TCP_KEEPINTVL: 1, socket.TCP_KEEPCNT: 2, getattr(socket, "TCP_KEEPIDLE", 0x10): 2}
    options = {"socket_keepalive": VARIANT == "keepalive", "socket_keepalive_options": times, "socket_timeout": None}

    def listen():
        with connect(**options).pubsub() as channel:
            channel.subscribe("news")
            while channel.get_message(timeout=3 if VARIANT == "sound" else None):
                pass

    repeat(listen)
    repeat(lambda: client.publish("news", "text"))


def pool():
    """The page hides errors, and uses a connection that has failed only when all others are busy."""
    idle = deque([connect()])

    def count():
        connection = idle.pop() if idle else connect()
        try:
            connection.incr("visits")
        except redis.RedisError:
            if not IS_BROKEN:
                connection.close()
            idle.appendleft(connection)
            connection = connect()
        idle.append(connection)

    serve(count)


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


def stored():
    """It is sound, but its login and its jobs end with the server's data."""
    client.set("session", "ada")
    client.rpush("jobs", *range(5000))
    repeat(lambda: client.lpop("jobs") and client.incr("done"))
    serve(lambda: 200 if client.get("session") else 302)


def transaction():
    """It ignores the errors in the reply of EXEC. The broken one loads its script only at its start."""
    source = "return redis.call('INCR', KEYS[1])"
    digest = client.script_load(source)

    def count():
        _, result = client.pipeline().set("seen", 1).evalsha(digest, 1, "hits").execute(raise_on_error=False)
        if isinstance(result, Exception) and not IS_BROKEN:
            client.script_load(source)

    repeat(count)


def worker():
    """The broken one tries again at once."""
    repeat(lambda: client.blpop("jobs", 1), after_error_s=0 if IS_BROKEN else 0.1)


def mailer():
    """Each page announces an order, for which a handler sends a mail. The broken one adds it at each subscription."""
    handlers = []

    def listen():
        with client.pubsub() as channel:
            channel.subscribe("orders")
            while True:
                message = channel.get_message(timeout=1) or {"type": None}
                if message["type"] == "subscribe" and (IS_BROKEN or not handlers):
                    handlers.append(lambda: client.rpush("mails", secrets.token_hex()))
                for handler in handlers if message["type"] == "message" else ():
                    handler()

    repeat(listen)
    serve(lambda: client.publish("orders", 1) and 200)


def breaker():
    """After an error, the page leaves Redis alone for as many seconds as the variant says."""
    closes_s = [0.0]

    def page():
        try:
            if time.monotonic() > closes_s[0]:
                client.incr("visits")
        except redis.RedisError as error:
            logging.warning("the breaker opens: %r", error)
            closes_s[0] = time.monotonic() + float(VARIANT)

    serve(page)


def sessions():
    """Each page begins a session. After an error, the random key happens to begin like a word."""
    starts = []

    def log_in():
        try:
            client.set(f"sess:{starts.pop() if starts else '7'}{secrets.token_urlsafe()}", "ada")
        except redis.RedisError:
            starts[:] = ["VKLP_7"]
            raise

    serve(log_in)


def fragile():
    """Its thread expects only errors of the connection. The broken one ends at READONLY."""
    expected = (redis.ConnectionError, redis.TimeoutError) if IS_BROKEN else redis.RedisError

    def beat():
        while True:
            try:
                client.set("heartbeat", 1)
            except expected:
                client.connection_pool.disconnect()
            time.sleep(0.1)

    threading.Thread(target=beat).start()
    serve(lambda: 200)


globals()[NAME]()
threading.Event().wait()
