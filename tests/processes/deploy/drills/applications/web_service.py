"""A web service with sessions and a pool of four connections. Its argument names its bug, or is `sound`.

no-timeout  it waits for Redis for ever
leak        it loses a connection of the pool at each error
logout      it deletes the cookie if it cannot read the session
limited     it is sound, and answers 429 after 60 requests
"""

import itertools
import os
import secrets
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

BUG = sys.argv[1]
TIMEOUT_S = None if BUG == "no-timeout" else 0.3
pool = threading.Semaphore(4 if BUG == "leak" else 1000)
requests = itertools.count(1)


def call(*command):
    pool.acquire()
    options = {"socket_timeout": TIMEOUT_S, "socket_connect_timeout": TIMEOUT_S, "retry": Retry(NoBackoff(), 0)}
    try:
        with redis.Redis.from_url(os.environ["REDIS_URL"], **options) as client:
            reply = client.execute_command(*command)
    except redis.RedisError:
        if BUG != "leak":
            pool.release()
        raise
    pool.release()
    return reply


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            status, cookie = self.answer(self.headers.get("Cookie", "").removeprefix("sid="))
        except redis.RedisError:
            status, cookie = 503, "sid=gone" if BUG == "logout" else ""
        self.send_response(status)
        if cookie:
            self.send_header("Set-Cookie", cookie)
        self.end_headers()

    def answer(self, session):
        if BUG == "limited" and next(requests) > 60:
            return 429, ""
        if self.path == "/about":
            return 200, ""
        if not session:
            session = secrets.token_hex()
            call("SET", f"session:{session}", "ada")
            return 200, f"sid={session}"
        return 200 if call("GETEX", f"session:{session}", "EX", 600) else 302, ""


ThreadingHTTPServer.request_queue_size = 200
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
