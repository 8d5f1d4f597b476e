"""rq takes a job off its queue before it runs it. So a worker that crashes can leave an order unshipped."""

import time

import pytest
from redis import Redis
from rq import Queue, SimpleWorker, get_current_job

pytestmark = pytest.mark.trivet_seeds(50)

ORDERS = {"tea", "milk", "bread"}


def ship(order):
    # A set does not mind if this runs twice.
    get_current_job().connection.sadd("shipped", order)


def work(url):
    # rq's default worker forks, and only the process of the test can reach simulated servers.
    SimpleWorker(["default"], connection=Redis.from_url(url)).work(logging_level="ERROR")


def unshipped(server, rounds):
    """Send the orders. In each further round, send those again that have not been shipped."""
    redis, left = Redis.from_url(server.url), ORDERS
    with server.worker(work, server.url), server.chaos(kinds=["worker_crash"], rate=0.05):
        for _ in range(rounds):
            for order in sorted(left):
                Queue(connection=redis).enqueue(ship, order)
            time.sleep(5)
            if not (left := ORDERS - {order.decode() for order in redis.smembers("shipped")}):
                break
    return left


def test_each_order_is_shipped(trivet_server):
    assert not unshipped(trivet_server, rounds=1)


def test_mended(trivet_server):
    assert not unshipped(trivet_server, rounds=30)
