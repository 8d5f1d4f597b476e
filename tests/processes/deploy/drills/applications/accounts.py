"""A web service with a login, which renews its cookie for the domain of production. With `no-timeout`, POSTs hang."""

import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

FORM = "7SwiftBadgerCookie"


def connect(timeout_s):
    return redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=timeout_s, retry=Retry(NoBackoff(), 0))


reader, writer = connect(0.5), connect(None if sys.argv[1] == "no-timeout" else 0.5)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/about":
            self.answer(200)
        elif session := self.headers.get("Cookie", "").removeprefix("sid="):
            cookie = f"sid={session}; Domain=shop.example"
            self.answer(200, lambda: (reader.get(f"session:{session}"), reader.get(f"form:{FORM}")), cookie)
        else:
            self.answer(302)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        token = self.headers.get("Authorization", "").removeprefix("Bearer ")
        self.answer(303 if body else 400, lambda: writer.rpush(f"orders-of{token}", body))

    def answer(self, status, work=lambda: None, cookie=""):
        try:
            work()
        except redis.RedisError:
            status = 503
        self.send_response(status)
        if cookie:
            self.send_header("Set-Cookie", cookie)
            self.send_header("Set-Cookie", f"form={FORM}; Path=/forms")
        self.end_headers()


ThreadingHTTPServer.request_queue_size = 200
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
