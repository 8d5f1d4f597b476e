"""`trivet proxy` before real nodes and sentinels: a client that never retries notices no fault."""

import sys
import threading

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.processes import ServerProcess, free_port, wait_until
from trivet_deploy import LocalSentinels

pytestmark = pytest.mark.long


@pytest.fixture
def proxied(tmp_path):
    with LocalSentinels(sync=True) as servers:
        port = free_port()
        sentinels = " ".join(f"{host}:{port}" for host, port in servers.sentinels)
        command = [sys.executable, "-m", "trivet_proxy", "--port", str(port), "--sentinels", sentinels]
        with ServerProcess(command, port, tmp_path) as proxy:
            proxy.start()
            with redis.Redis(port=port, socket_timeout=60, retry=Retry(NoBackoff(), 0)) as client:
                yield servers, client


def test_each_write_runs_once_through_kills_pauses_and_handovers(proxied):
    servers, client = proxied
    replies, is_over = [], threading.Event()

    def count():
        try:
            while not is_over.wait(0.002):
                replies.extend(client.pipeline(transaction=False).incr("count").incr("count").execute())
        except redis.RedisError as error:
            replies.append(error)

    def continues():
        before = len(replies)
        wait_until(lambda: len(replies) > before + 10 or not counter.is_alive(), 60, "the client continues")

    counter = threading.Thread(target=count)
    counter.start()
    try:
        for fault in (servers.primary_killed, servers.primary_paused):
            continues()
            with fault():
                continues()
        for _ in range(2):
            servers.failover()
            continues()
    finally:
        is_over.set()
        counter.join()
    assert replies == list(range(1, len(replies) + 1))
    assert client.get("count") == b"%d" % len(replies)
