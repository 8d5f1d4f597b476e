"""A jump of the test clock closes no connection, and leaves no time in the future for the next test."""

import time

import pytest
import redis

from trivet_deploy import LocalServer

pytestmark = pytest.mark.long


def test_a_slow_subscriber_stays_connected(form):
    with (
        LocalServer(server=form, settings={"client-output-buffer-limit": "pubsub 0 1kb 600"}) as server,
        redis.Redis.from_url(server.url) as client,
        client.pubsub() as subscriber,
    ):
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=30)
        while int(client.client_list("pubsub")[0]["omem"]) < 2**24:
            client.publish("news", bytes(2**20))
        server.advance_time(3600)
        assert [client.publish("news", bytes(2**20)) for _ in range(3)] == [1, 1, 1]


def test_no_time_is_in_the_future_after_the_clean_start(form):
    with LocalServer(server=form) as server, redis.Redis.from_url(server.url) as client:
        server.advance_time(3600)
        client.save()
        assert server.clean()
        assert 0 <= client.client_info()["age"] < 600
        assert client.info("persistence")["rdb_last_save_time"] <= time.time()
