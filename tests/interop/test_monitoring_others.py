"""`check`, `top` and the metrics on Redis, Valkey and the last release, whole and damaged."""

import contextlib

import pytest
import trio

from tests.releases.versions import RELEASES, install
from tests.support import verdicts
from tests.support.commands import run_trivet
from tests.support.processes import HOST, wait_until
from tests.support.tools import newer_server
from tests.support.verdicts import Verdict, pair_of, server_of, store_keys, writing
from trivet_client import Options
from trivet_deploy import LocalCluster, LocalSentinels
from trivet_deploy.admin.monitoring.comparison import walk
from trivet_deploy.admin.monitoring.families import families
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.servers.backends.trivet import TrivetBackend
from trivet_deploy.servers.supervisor.programs import COMMAND, Program
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long

KEY = "key:1"
# No failover heals the damage while a test looks at it.
STEADY_MS = 120_000


class LastRelease(TrivetBackend):
    def program(self, server):
        module = "trivet_sentinel" if server.is_sentinel else "trivet_node"
        argv = (*install(RELEASES[-1]).python, "-m", module, str(server.config_path), *server.options)
        return Program(server.name, COMMAND, argv, server.log_path)


def servers_of(group_class, kind, **settings):
    server = LastRelease() if kind == "last-release" else newer_server(kind) if kind in ("valkey", "redis-8") else kind
    group = group_class(server=server, down_after_ms=STEADY_MS, settings={"appendonly": "no", "save": ""} | settings)
    group.uses_links = False
    return group


async def rules_in_metrics(port):
    async with open_monitor([Address(HOST, port)], Options(protocol=2)) as monitor:
        samples = [each for family in families(await monitor.sample()) for each in family.samples]
    return {each.labels["rule"] for each in samples if each.name == "trivet_problems" and each.value}


def assert_all_tools_tell(port, rule, is_compared=False):
    wait_until(lambda: rule in trio.run(rules_in_metrics, port), 30, f"the metrics show {rule}")
    top = run_trivet("top", f"{HOST}:{port}", "--once")
    assert (top.returncode, rule in top.stdout) == (0, True), top.stdout
    found = Verdict(port, "--data")
    assert (rule in found.rules, "not-compared" not in found.rules) == (True, is_compared), found.text
    assert "copies-differ" not in found.rules, found.text


@contextlib.contextmanager
def replica_empty(group, primary, replica):
    """Restart a replica without files, and let its primary put the full synchronization off."""
    primary.call("CONFIG", "SET", "repl-diskless-sync-delay", 1000)
    group.kill(replica.address.port)
    for snapshot in replica.folder.glob("*.rdb"):
        snapshot.unlink()
    group.restart(replica.address.port)
    yield
    primary.call("CONFIG", "SET", "repl-diskless-sync-delay", 0)
    group.wait_healthy()


@pytest.mark.parametrize("kind", ["redis-server", pytest.param("redis-8", marks=pytest.mark.release)])
def test_each_kind_of_difference_is_named(kind):
    with servers_of(LocalSentinels, kind) as group:
        cases = verdicts.CASES | ({} if kind == "redis-server" else verdicts.FIELD_CASES)
        verdicts.assert_names_each_difference(group, cases)
        shown = run_trivet("cluster", "check", f"{HOST}:{group.primary.port}").stdout
        assert ("Disks not tried: 5" in shown) == (kind not in ("trivet", "last-release"))


@pytest.mark.release
@pytest.mark.parametrize("kind", ["valkey"])
def test_under_load_only_true_differences_are_named(kind):
    with servers_of(LocalSentinels, kind) as group:
        primary, replica = pair_of(group)
        wanted = verdicts.prepare_hot_keys(primary, replica)
        with writing(primary, verdicts.HOT + verdicts.HOT_FIELDS * (kind != "redis-server"), 0.002):
            found = Verdict(group.sentinels[0][1], "--data", "--pause-ms", 500)
        assert (found.differences, found.skipped) == (wanted, {}), found.text


@pytest.mark.release
@pytest.mark.parametrize("kind", ["valkey", pytest.param("last-release", marks=pytest.mark.needs("git"))])
def test_a_damaged_cluster(kind, monkeypatch):
    monkeypatch.setattr(walk, "_SLOT_PATIENCE_S", 1)
    with servers_of(LocalCluster, kind) as cluster:
        keys = store_keys(cluster)
        primary, replica = (server_of(cluster, node) for node in (cluster.primary_of(KEY), *cluster.replicas_of(KEY)))
        port = replica.address.port
        whole = Verdict(port, "--data")
        assert (whole.text, whole.status, whole.keys) == ("", 0, len(keys))
        with cluster.slot_half_moved(KEY):
            # Trivet's digests also cover a key that the replica redirects.
            assert_all_tools_tell(port, "open-slots", is_compared=kind in ("trivet", "last-release"))
        with replica_empty(cluster, primary, replica):
            assert_all_tools_tell(port, "not-in-sync")
        cluster.kill(primary.address.port)
        assert_all_tools_tell(port, "no-primary")


@pytest.mark.release
@pytest.mark.parametrize("kind", ["redis-server"])
def test_a_paused_node_of_a_cluster(kind):
    with servers_of(LocalCluster, kind) as cluster:
        paused, (replica,) = cluster.primary_of(KEY), cluster.replicas_of(KEY)
        cluster.pause(paused)
        assert_all_tools_tell(replica.port, "no-primary")
        assert Verdict(paused.port, "--data").document["status"] == "unknown"


@pytest.mark.release
@pytest.mark.parametrize("kind", ["redis-server"])
def test_damage_behind_sentinels(kind):
    with servers_of(LocalSentinels, kind) as group:
        store_keys(group)
        (primary, replica), port = pair_of(group), group.sentinels[0][1]
        with replica_empty(group, primary, replica):
            assert_all_tools_tell(port, "not-in-sync")
        with group.paused(replica.address.port):
            assert_all_tools_tell(port, "server-down")
        group.kill(primary.address.port)
        assert_all_tools_tell(replica.address.port, "no-primary")
