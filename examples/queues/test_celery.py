"""Celery takes a task off its queue before it runs it. So a worker that crashes can leave an order unshipped."""

import time

import kombu.asynchronous
import kombu.pools
import kombu.transport.redis
import pytest
from celery import Celery
from redis import Redis

pytestmark = pytest.mark.trivet_seeds(50)

ORDERS = {"tea", "milk", "bread"}
# Otherwise kombu would give back the tasks of all crashed workers when pytest exits, and find no server.
kombu.transport.redis.QoS.restore_at_shutdown = False


@pytest.fixture(autouse=True)
def new_pools():
    """kombu keeps its connections by URL for the whole process, but each seed has a new server at the same URL."""
    yield
    kombu.pools.reset()


def make_app(url):
    app = Celery(broker=url)
    app.conf.update(worker_hijack_root_logger=False, worker_redirect_stdouts=False, worker_enable_remote_control=False)

    @app.task(name="ship", shared=False)
    def ship(order):
        # A set does not mind if this runs twice.
        Redis.from_url(url).sadd("shipped", order)

    return app


def work(url):
    # A worker is a thread, so it would find the event loop of the one that has crashed in this global variable.
    kombu.asynchronous.set_event_loop(None)
    # Celery's default pool forks, and only the process of the test can reach simulated servers.
    options = {"without_heartbeat": True, "without_mingle": True, "without_gossip": True}
    make_app(url).WorkController(pool="solo", **options).start()


def unshipped(server, rounds):
    """Send the orders. In each further round, send those again that have not been shipped."""
    app, redis, left = make_app(server.url), Redis.from_url(server.url), ORDERS
    with server.worker(work, server.url), server.chaos(kinds=["worker_crash"], rate=0.05):
        for _ in range(rounds):
            for order in sorted(left):
                app.send_task("ship", [order])
            time.sleep(5)
            if not (left := ORDERS - {order.decode() for order in redis.smembers("shipped")}):
                break
    return left


def test_each_order_is_shipped(trivet_server):
    assert not unshipped(trivet_server, rounds=1)


def test_mended(trivet_server):
    assert not unshipped(trivet_server, rounds=30)
