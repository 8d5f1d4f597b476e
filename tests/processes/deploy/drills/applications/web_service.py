"""A sound web service with sessions. With the argument `limited`, it answers 429 after 60 requests."""

import itertools
import os
import secrets
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

IS_LIMITED = sys.argv[1] == "limited"
TIMEOUT_S = 0.3
requests = itertools.count(1)


def call(*command):
    options = {"socket_timeout": TIMEOUT_S, "socket_connect_timeout": TIMEOUT_S, "retry": Retry(NoBackoff(), 0)}
    with redis.Redis.from_url(os.environ["REDIS_URL"], **options) as client:
        return client.execute_command(*command)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            status, cookie = self.answer(self.headers.get("Cookie", "").removeprefix("sid="))
        except redis.RedisError:
            status, cookie = 503, ""
        self.send_response(status)
        if cookie:
            self.send_header("Set-Cookie", cookie)
        self.end_headers()

    def answer(self, session):
        if IS_LIMITED and next(requests) > 60:
            return 429, ""
        if not session:
            session = secrets.token_hex()
            call("SET", f"session:{session}", "ada")
            return 200, f"sid={session}"
        return 200 if call("GETEX", f"session:{session}", "EX", 600) else 302, ""


ThreadingHTTPServer.request_queue_size = 200
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
