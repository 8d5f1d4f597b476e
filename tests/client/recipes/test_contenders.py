"""The guarantees of locks, limits and queues for several processes, under kills, pauses and partitions."""

import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.client.recipes import contender
from tests.client.recipes.contender import LIMITS, NAME, connect
from tests.support.processes import call, wait_until
from trivet_client.sync import Client
from trivet_client.sync.recipes import Lock, LockTimeout, NotReplicated, WorkQueue
from trivet_deploy import LocalCluster, LocalSentinels

pytestmark = pytest.mark.long
PATIENCE_S = 40
ROOT = Path(__file__).parents[3]
# As if an earlier primary's clock had been years ahead. Then only replication keeps tokens apart.
FUTURE_TOKEN = 2**52


class Contenders(ExitStack):
    def __init__(self, path):
        super().__init__()
        self._path = path

    def start(self, url, *roles):
        with self._path.open("ab") as output:
            process = subprocess.Popen(
                [sys.executable, "-m", contender.__name__, url, *roles], cwd=ROOT, stdin=subprocess.PIPE, stdout=output
            )
        self.callback(self.enter_context(process).kill)
        return process

    def stop(self, *processes):
        for process in processes:
            process.stdin.close()
        assert {process.wait(PATIENCE_S) for process in processes} == {0}

    def reported(self, kind):
        return [line.split()[1] for line in self._path.read_text().split("\n")[:-1] if line.startswith(f"{kind} ")]

    def wait_for_more(self, *kinds, count=8):
        goals = {kind: len(self.reported(kind)) + count for kind in kinds}
        wait_until(lambda: all(len(self.reported(kind)) >= goals[kind] for kind in kinds), PATIENCE_S, f"{goals}")

    def duplicates(self, kind):
        values = self.reported(kind)
        return len(values) - len(set(values))


@pytest.fixture
def contenders(tmp_path):
    with Contenders(tmp_path / "reports") as running:
        yield running


def wait_for_promotion(replicas):
    wait_until(lambda: any(call(node.port, "ROLE")[0] == b"master" for node in replicas), PATIENCE_S, "a promotion")


def break_connections(servers):
    for node in servers.nodes:
        # A sentinel that changes the role of the node closes this connection too.
        with suppress(ConnectionError):
            call(node.port, "CLIENT", "KILL", "TYPE", "normal")


@pytest.mark.release
@pytest.mark.one_form
@pytest.mark.parametrize("clustered", [True, False], ids=["cluster", "sentinels"])
@pytest.mark.unix("signals")
def test_tokens_counts_and_jobs_survive_faults(contenders, clustered):
    with LocalCluster(replicas=2) if clustered else LocalSentinels(replicas=2) as servers:
        url = (
            servers.url
            if clustered
            else "redis+sentinel://{}:{}/{}".format(*servers.sentinels[0], servers.service_name)
        )
        client = contenders.enter_context(connect(url))
        client.set("lock:{a}:token", FUTURE_TOKEN)
        victim, *others = (contenders.start(url, "count", "produce", "consume") for _ in range(3))
        faults = [servers.killed, servers.paused]
        if clustered:
            faults.insert(0, lambda node: servers.partitioned([node]))
        for fault in faults:
            for _ in range(3):
                break_connections(servers)
                contenders.wait_for_more("count", "confirmed", "done")
            primary = servers.primary_of(NAME) if clustered else servers.primary
            replicas = servers.replicas_of(NAME) if clustered else [node for node in servers.nodes if node != primary]
            with fault(primary):
                victim.send_signal(signal.SIGSTOP)
                wait_for_promotion(replicas)
                contenders.wait_for_more("count", "confirmed", "done")
                victim.send_signal(signal.SIGCONT)
        victim.kill()
        contenders.start(url, "consume")
        contenders.stop(*others)
        wait_until(lambda: client.xlen("queue:{a}") == 0, PATIENCE_S, "the queue is empty")

        assert (contenders.duplicates("token"), contenders.duplicates("count")) == (0, 0)
        assert int(client.get(NAME)) >= max(map(int, contenders.reported("count")))
        dead = {letter.data.decode() for letter in WorkQueue(client, NAME).dead_letters(10_000)}
        assert set(contenders.reported("confirmed")) <= {*contenders.reported("done"), *dead}


@pytest.mark.parametrize("cluster", ["trivet"], indirect=True)
@pytest.mark.parametrize(("role", "lost_updates"), [("count_with_pause", 0), ("count_with_pause_unfenced", 1)])
@pytest.mark.unix("signals")
def test_only_the_fence_stops_a_paused_holder(contenders, cluster, role, lost_updates):
    url = "redis://{}:{}".format(*cluster.startup_nodes[0])
    holder = contenders.start(url, role)
    wait_until(lambda: contenders.reported("paused"), PATIENCE_S, "the holder pauses")
    contenders.start(url, "count")
    contenders.wait_for_more("count", count=2)
    holder.send_signal(signal.SIGCONT)
    wait_until(lambda: contenders.reported("outcome"), PATIENCE_S, "the holder tries to write")
    assert min(contenders.duplicates("count"), 1) == lost_updates


def test_a_separated_primary_gives_a_token_twice_only_without_confirmation():
    def token(client, name, **options):
        return Lock(client, name, watchdog=False, ttl_s=600, **options).acquire(0).token

    def admitted(client):
        return [sum(kind(client, NAME, limit=5, period_s=10**7).hit().allowed for _ in range(9)) for kind in LIMITS]

    with LocalSentinels(down_after_ms=60_000) as servers:
        primary = servers.primary
        (replica,) = (node for node in servers.nodes if node != primary)
        url = "redis+sentinel://{}:{}/{}".format(*servers.sentinels[0], servers.service_name)
        with Client.from_url(url, retry_timeout_s=1) as old, Client(replica.host, replica.port) as new:
            old.set("lock:{unprotected}:token", FUTURE_TOKEN)
            token(old.with_options(retry_timeout_s=PATIENCE_S), "held")
            new.execute("REPLICAOF", "NO", "ONE")

            with pytest.raises(NotReplicated):
                token(old, "protected")
            with pytest.raises(NotReplicated):
                WorkQueue(old, NAME).enqueue("job")
            with pytest.raises(LockTimeout):
                token(new, "held")
            assert token(old, "unprotected", replicas=0) == token(new, "unprotected")
            assert token(old, "same clock", replicas=0) < token(new, "same clock")
            assert admitted(old) == admitted(new) == [5, 5, 5]


def test_a_lease_survives_a_failover_and_the_lock_works_without_a_replica():
    def confirmations():
        with lock as lease:
            assert lease.token > first.token
            return lease.replicas

    with LocalCluster() as servers, connect(servers.url) as client:
        lock = Lock(client, NAME, ttl_s=60, timeout_s=0)
        first = Lock(client, NAME, ttl_s=60, replicas=1).acquire()
        with servers.primary_killed(NAME):
            with pytest.raises(LockTimeout):
                lock.acquire()
            first.release()
            assert confirmations() == 0
        wait_until(lambda: client.refresh_topology() and confirmations(), PATIENCE_S, "the replica confirms again")


@pytest.mark.release
@pytest.mark.one_form
def test_limits_are_exact_for_several_processes_with_broken_connections(contenders):
    def all_refuse():
        if contenders.reported("FixedWindow"):
            break_connections(servers)
        return all(contenders.reported(f"refused-{kind.__name__}") for kind in LIMITS)

    with LocalCluster(replicas=0, down_after_ms=30_000) as servers:
        processes = [contenders.start(servers.url, "hit") for _ in range(3)]
        wait_until(all_refuse, PATIENCE_S, "all limits are reached")
        contenders.stop(*processes)
    assert [len(contenders.reported(kind.__name__)) for kind in LIMITS] == [100, 100, 100]
