"""A web service for a container. It uses the servers that its variables name."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import redis
from redis.backoff import NoBackoff
from redis.cluster import ClusterNode
from redis.retry import Retry

OPTIONS = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 1, "socket_connect_timeout": 1}
OPTIONS["password"] = urlsplit(os.environ["REDIS_URL"]).password


def addresses(variable):
    return [(host, int(port)) for host, port in (each.split(":") for each in os.environ[variable].split(","))]


def connect():
    if os.environ.get("REDIS_CLUSTER_NODES"):
        return redis.RedisCluster(
            startup_nodes=[ClusterNode(*each) for each in addresses("REDIS_CLUSTER_NODES")], **OPTIONS
        )
    if os.environ.get("USE_SENTINELS"):
        sentinels = redis.Sentinel(addresses("REDIS_SENTINELS"), sentinel_kwargs=OPTIONS)
        return redis.Redis(*sentinels.discover_master(os.environ["REDIS_SENTINEL_SERVICE"]), **OPTIONS)
    return redis.Redis.from_url(os.environ["REDIS_URL"], **OPTIONS)


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        status = 200
        try:
            with connect() as client:
                client.incr("a")
        except (redis.RedisError, redis.exceptions.RedisClusterException):
            status = 503
        self.send_response(status)
        self.end_headers()


ThreadingHTTPServer(("", 8000), Page).serve_forever()
