"""A page that counts visits, and never sends a write again. Its argument names its bug, or is `sound`."""

import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import redis
from redis.backoff import NoBackoff
from redis.cluster import ClusterNode
from redis.retry import Retry

BUG, URL = sys.argv[1], os.environ["REDIS_URL"]
OPTIONS = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 1}
client = redis.Redis.from_url(URL, **OPTIONS)
refusals = []


def count_in_cluster():
    """Connect anew for each request, as PHP does."""
    seeds = URL.removeprefix("redis://") if BUG == "one-seed" else os.environ["REDIS_CLUSTER_NODES"]
    nodes = [ClusterNode(host, int(port)) for host, port in (each.split(":") for each in seeds.split(","))]
    # This key is not in the shard of the first node.
    with redis.RedisCluster(startup_nodes=nodes, **OPTIONS) as cluster:
        cluster.incr("a")


def count():
    if BUG == "gives-up" and len(refusals) > 3:
        raise redis.ConnectionError("too many attempts")
    try:
        client.incr("visits")
    except redis.ReadOnlyError:
        if BUG != "keeps-replica":
            client.connection_pool.disconnect(inuse_connections=False)
        raise
    except redis.ConnectionError as error:
        if "refused" in str(error):
            refusals.append(error)
        raise


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        status = 200
        try:
            count_in_cluster() if "REDIS_CLUSTER_NODES" in os.environ else count()
        except (redis.RedisError, redis.exceptions.RedisClusterException):
            status = 503
        self.send_response(status)
        self.end_headers()


ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Page).serve_forever()
