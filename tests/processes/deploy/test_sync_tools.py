"""Synchronous replication as fixtures and recipes use it."""

import pytest
import redis
from click.testing import CliRunner

from tests.support.processes import wait_until
from tests.support.pytest_project import PytestProject
from trivet_client.sync import Client
from trivet_client.sync.recipes import Lock, WorkQueue
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer, LocalServerError
from trivet_deploy.cli.replication_mode import replication

pytestmark = pytest.mark.long

USER_TEST = """
import pytest, redis

@pytest.mark.trivet_cluster(primaries=1, sync=True)
@pytest.mark.parametrize("turn", range(2))
def test_it(trivet_cluster, turn):
    primary = redis.Redis(port=trivet_cluster.primary_of("k").port)
    assert primary.incr("k") == 1
    assert primary.info()["sync_state"] == "active"
    trivet_cluster.kill(trivet_cluster.primary_of("k"))
"""


@pytest.mark.release
def test_the_marker(tmp_path):
    assert "2 passed" in PytestProject(tmp_path).run(USER_TEST)


@pytest.mark.parametrize("arguments", [{"sentinels": 2}, {"replicas": 0}, {"settings": {"appendonly": "no"}}])
def test_servers_that_cannot_keep_the_promise_are_refused(arguments):
    with pytest.raises(LocalServerError, match="synchronous replication needs"):
        LocalCluster(sync=True, **arguments)


def test_a_refused_switch_names_all_reasons_and_changes_nothing():
    with LocalServer(settings={"appendonly": "no"}) as local:
        (server,) = local.servers
        result = CliRunner().invoke(replication, ["sync", str(server.address)])
        assert result.exit_code == 1
        assert all(reason in result.output for reason in ("appendonly yes", "3 sentinels", "no replica"))
        assert server.call("CONFIG", "GET", "replication-mode")[1] == b"async"


def test_recipes_send_wait_only_without_the_mode():
    with (
        LocalSentinels(down_after_ms=20_000, sync=True) as local,
        Client(local.primary.host, local.primary.port) as client,
        redis.Redis.from_url(local.url) as observer,
    ):
        lock, queue = Lock(client, "lock"), WorkQueue(client, "queue")

        def sends_wait():
            observer.config_resetstat()
            with lock as lease:
                assert lease.replicas == queue.enqueue("job").replicas == 1
            return "cmdstat_wait" in observer.info("commandstats")

        sends_wait()
        assert not sends_wait()
        assert "can lose" in CliRunner().invoke(replication, ["async", str(local.primary)]).output
        # The replica connects again after the switch, and recipes wait only for replicas that are up.
        wait_until(lambda: observer.info("replication").get("slave0", {}).get("offset"), 60, "the replica is back")
        assert sends_wait()
