"""Locks, fences, limits and queues when the first reply to each step is lost."""

import pytest

from tests.support.lost_replies import LosingProxy
from tests.support.processes import HOST, start_server
from tests.support.servers import paused, replicate
from tests.support.tools import newer_server
from trivet_client.recipes.shared.cache import READ
from trivet_client.sync import Client, ConnectionLost, recipes

pytestmark = pytest.mark.long


@pytest.fixture
def lossy(server):
    with LosingProxy(server.port) as proxy, Client(HOST, proxy.port, decode_responses=True) as client:
        yield client
        assert len(proxy.lost) >= 3


def test_locks_and_fence(lossy):
    fence = recipes.Fence(lossy, "list")
    with recipes.Lock(lossy, "a", timeout_s=0) as lease, recipes.Redlock([lossy], "a", timeout_s=0, server_timeout_s=5):
        lease.renew()
        assert fence.execute(lease.token, "RPUSH", "list", "x") == 1
        assert fence.execute(lease.token, "LTRIM", "list", 0, 5) == "OK"
        assert fence.execute(lease.token, "LPOP", "list", 5) == ["x"]
        assert fence.execute(lease.token, "LPOP", "list") is None
    assert not lossy.exists("lock:{a}", "redlock:{a}")


@pytest.mark.parametrize("kind", ["FixedWindow", "SlidingWindow", "TokenBucket"])
def test_limits(lossy, kind):
    limit = getattr(recipes, kind)(lossy, "a", limit=2, period_s=86400)
    assert [limit.hit().allowed for _ in range(3)] == [True, True, False]


def test_queue(lossy):
    queue = recipes.WorkQueue(lossy, "a", max_attempts=2, retry_delay_s=0)
    queue.enqueue("bad")
    queue.enqueue("good")
    for attempt in (1, 2):
        job = queue.take(0)
        assert (job.data, job.attempt) == (b"bad", attempt)
        queue.fail(job)
    queue.ack(queue.take(0))
    assert queue.counts() == recipes.QueueCounts(0, 0, 1)


@pytest.mark.parametrize("is_invalidated", [True, False])
def test_a_late_copy_of_a_read_does_not_undo_an_invalidation(server, is_invalidated):
    """The network can deliver a request that the client has given up, long after its repetition."""

    def load():
        if is_invalidated:
            cache.invalidate("tea")
        [(keys, arguments)] = requests
        assert client.execute_command("EVAL", READ, 1, *keys, *arguments)[0]
        return "old"

    with Client(HOST, server.port) as client:
        cache, requests = recipes.Cache(client, "prices", ttl_s=3600, lease_s=3600, wait_timeout_s=0.1), []
        read = cache._optional_scripts[READ]
        cache._optional_scripts[READ] = lambda *request: requests.append(request) or read(*request)
        assert cache.get_or_load("tea", load) == "old"
        assert cache.get("tea") == (None if is_invalidated else "old")
        # A caller that found a lease would store nothing.
        cache.get_or_load("tea", lambda: "new")
        assert cache.get("tea") == ("new" if is_invalidated else "old")


def test_a_step_repeated_on_a_new_connection_still_waits_for_the_replica(tmp_path):
    """There, Valkey's WAIT would count even a replica that is behind, unless the step writes again."""
    program = [str(newer_server("valkey"))]
    with (
        start_server(program, tmp_path, "--repl-diskless-sync-delay", "0") as primary,
        start_server(program, tmp_path) as replica,
        LosingProxy(primary.port) as proxy,
        Client(HOST, proxy.port, retry_timeout_s=20) as patient,
    ):
        replicate(replica, primary.port)
        assert recipes.WorkQueue(patient, "a", replicas=1).enqueue("x").replicas == 1
        client = patient.with_options(retry_timeout_s=0.5)
        with paused(replica):
            for step in (
                recipes.Lock(client, "a", replicas=1).acquire,
                lambda: recipes.WorkQueue(client, "a", replicas=1).enqueue("x"),
                lambda: recipes.Fence(client, "a", replicas=1).execute(1, "INCR", "a"),
            ):
                with pytest.raises(ConnectionLost):
                    step()
