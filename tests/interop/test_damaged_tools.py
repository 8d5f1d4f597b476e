"""The tools that take an address, on damaged clusters of Redis and Valkey. Each works, or says why it cannot."""

import json
import subprocess
from contextlib import contextmanager

import pytest

from tests.support.commands import run_trivet
from tests.support.damage import KEY, damageable
from tests.support.processes import HOST, TRIVET, start_redis_sentinel, start_redis_server, wait_until
from trivet_client.sync import ClusterClient

pytestmark = pytest.mark.long

DATA = dict.fromkeys([KEY, KEY + b"2", b"a", b"c"], b"value")
PATIENCE_S = 30
# What `trivet watch` says about each state that it should report.
SENTENCES = {
    "empty_replica": "{replica} has restarted as a new node",
    "replace_primary": "{replica} is the new primary, in place of {primary}",
    "kill_primary": "{primary} is down",
    "empty_primary": "{primary} has restarted as a new node",
}


def at(port):
    return f"{HOST}:{port}"


def works(*arguments):
    done = run_trivet(*arguments)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def refusal(*arguments):
    done = run_trivet(*arguments)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr.partition("Error: ")[2]


@contextmanager
def watching(address, path):
    """Provide a function that waits until `trivet watch` has printed a text."""

    def wait_for(text):
        wait_until(lambda: text in path.read_text(), PATIENCE_S, f"{path} has {text!r}")

    with path.open("w") as output, subprocess.Popen([*TRIVET, "watch", address], stdout=output) as process:
        try:
            wait_for("watching")
            yield wait_for
        finally:
            process.kill()


class Site:
    """A cluster with DATA, which is damaged after a backup while `trivet watch` runs. `entry` is a healthy primary."""

    def __init__(self, damage, state, directory):
        self.damage, self.state, self.directory, self.cluster = damage, state, directory, damage.cluster
        self.members = [at(port) for port in self.cluster.ports]
        self.entry, self.other = (at(self.cluster.primary_port(key)) for key in (b"a", b"c"))
        with ClusterClient([self.entry]) as client:
            client.mset_nonatomic(DATA)
        works("backup", self.entry, directory / "before")
        with watching(self.entry, directory / "events") as wait_for:
            wait_until(self._is_watched, PATIENCE_S, "the observer has seen the whole cluster")
            getattr(damage, state)()
            wait_for(SENTENCES.get(state, "").format(primary=at(damage.primary), replica=at(damage.replica)))
        self.backup = ("backup", self.entry, directory / "after", "--timeout", 2)
        self.restore = ("restore", directory / "before", self.other, "--replace", "--timeout", 2)

    def data(self):
        with ClusterClient([self.other]) as client:
            return {key: client.get(key) for key in client.scan_iter()}

    def _is_watched(self):
        """Redis and Valkey list the observer's unknown command as NULL."""
        return all(b"cmd=NULL" in self.cluster.call(port, "CLIENT", "LIST") for port in self.cluster.ports)


@pytest.fixture
def site(server, state, tmp_path):
    with damageable(server, tmp_path, **{"maxmemory-policy": "allkeys-lfu"}) as damage:
        yield Site(damage, state, tmp_path)


def check_changes_of_nodes(site):
    """The end is a cluster without the entry."""
    new, successor = site.damage.start_node(), site.damage.start_node()
    works("cluster", "add-node", at(new.port), site.entry, "--replica-of", site.entry, "--yes")
    assert new.call("DBSIZE") == 1
    output = works("cluster", "remove-node", at(new.port), site.entry, "--yes")
    assert ("does not answer" in output) == (site.state == "replace_primary")
    assert new.call("DBSIZE") == 0
    works("cluster", "replace-node", site.entry, at(successor.port), site.other, "--yes")
    assert successor.call("ROLE")[0] == b"master"
    site.members[site.members.index(site.entry)] = at(successor.port)


@pytest.mark.release
@pytest.mark.parametrize(
    ("server", "state"), [("redis", "replace_primary"), ("valkey", "empty_replica"), ("valkey", "open_slot")]
)
def test_a_cluster_that_still_serves(site, state):
    hot = json.loads(works("hotkeys", site.entry, "--json"))["keys"]
    assert {each["key"].encode() for each in hot} == set(DATA)
    assert "nothing was changed" in refusal("cluster", "replication", "sync", site.entry)
    assert "not lost" in refusal("cluster", "give-up-shard", site.other, site.entry, "--yes")
    if state == "open_slot":
        assert all("half moved slots" in refusal(*command) for command in (site.backup, site.restore))
    weight = ("--weight", f"{site.entry}=1.002", "--threshold", 0)
    assert "6 of 6 slots moved" in works("cluster", "rebalance", site.entry, *weight, "--yes")
    assert "Saved 4 keys" in works(*site.backup, "--timeout", PATIENCE_S)
    assert "Restored 4 keys" in works(*site.restore, "--timeout", PATIENCE_S)
    check_changes_of_nodes(site)
    absent = site.damage.primary if state == "replace_primary" else None
    if absent is None:
        assert "a cluster of 6 nodes" in works("form", *site.members)
    else:
        assert at(absent) in refusal("form", *site.members, "--timeout", 3)
        assert "has failed" in works("cluster", "remove-node", at(absent), site.other, "--yes")
    assert site.data() == DATA


@pytest.mark.release
@pytest.mark.parametrize(("server", "state"), [("redis", "kill_primary"), ("valkey", "empty_primary")])
def test_a_cluster_that_has_lost_a_shard(site, state, monkeypatch):
    for module in ("operation", "node_operations"):
        monkeypatch.setattr(f"trivet_deploy.admin.cluster.{module}.PLAN_TIMEOUT_S", 0)
    damage, new = site.damage, at(site.damage.start_node().port)
    assert ("slot 0 has failed" if state == "empty_primary" else at(damage.primary)) in refusal("hotkeys", site.entry)
    for command in (site.backup, site.restore):
        assert "has failed" in refusal(*command)
    assert "nothing was changed" in refusal("cluster", "replication", "async", site.entry)
    assert at(damage.replica) in refusal("form", *site.members, "--timeout", 3)
    for command in (["rebalance"], ["add-node", new], ["remove-node", site.other], ["replace-node", site.other, new]):
        assert "has failed, and owns slots" in refusal("cluster", *command, site.entry, "--yes")
    works("cluster", "give-up-shard", damage.ids[damage.primary], site.entry, "--yes")
    assert set(site.data()) == {b"a", b"c"}
    works(*site.restore, "--timeout", PATIENCE_S)
    assert site.data() == DATA


def test_hotkeys_does_not_take_refused_counters_for_an_empty_node(tmp_path):
    with start_redis_server(tmp_path, "--cluster-enabled", "yes", "--maxmemory-policy", "allkeys-lfu") as node:
        node.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_until(lambda: node.call("SET", KEY, 1) == b"OK", PATIENCE_S, "the cluster is up")
        node.call("CLUSTER", "DELSLOTS", 0)
        assert "CLUSTERDOWN" in refusal("hotkeys", at(node.port))


def test_watch_says_when_it_would_see_nothing(tmp_path):
    with start_redis_server(tmp_path) as node:
        assert "no sentinel" in refusal("watch", at(node.port))
        lines = (f"sentinel monitor mine {HOST} {node.port} 1", "user default on nopass +@all -psubscribe")
        with (
            start_redis_sentinel(tmp_path, *lines) as sentinel,
            watching(at(sentinel.port), tmp_path / "events") as wait_for,
        ):
            wait_for(f"cannot watch {at(sentinel.port)}: NOPERM")
