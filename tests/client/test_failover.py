"""The client during failovers of a real cluster. One failover serves all checks on all shells."""

from contextlib import suppress

import anyio
import pytest

from tests.support.client_checks import PATIENCE_S, around_one_fault, blocked_clients, eventually, first_message
from tests.support.clusters import kit_cluster
from tests.support.damage import damageable
from tests.support.processes import require_redis_server, wait_until
from tests.support.shells import USABLE_SHELLS
from tests.support.tools import NEWER_SERVERS, newer_server
from trivet_client import ConnectionLost, NearCache, TopologyChanged, WatchError
from trivet_client.core.sources import ClusterSource

pytestmark = pytest.mark.long

NEVER_S = 3600.0
# The checks need the roles that the cluster had at its start, so a node that stalls for a moment must keep its role.
DOWN_AFTER_MS = 3000
# All checks share one interpreter, so faster writers would starve the others on a busy machine.
WRITE_EVERY_S = 0.2


@pytest.fixture(autouse=True)
def _no_regular_search(monkeypatch):
    """A client that relies on its regular search for the topology never recovers."""
    monkeypatch.setattr(ClusterSource, "refresh_every_s", NEVER_S)


class Failover:
    """The primary of the tag {a} is killed or paused. Each method `check_...` is a check for around_one_fault()."""

    def __init__(self, cluster, fault):
        self.cluster, self.fault = cluster, fault
        self.victim, self.heir = cluster.primary_port(b"a"), cluster.replica_port(b"a")
        self.is_healed = False

    def run(self):
        for port in self.cluster.ports:
            self.cluster.call(port, "CONFIG", "SET", "notify-keyspace-events", "K$")
        try:
            around_one_fault(self.fail_over, *(getattr(self, name) for name in dir(self) if name.startswith("check_")))
        finally:
            self.cluster.group.resume(self.victim)

    def fail_over(self):
        call = self.cluster.call
        wait_until(lambda: blocked_clients(self.victim) == len(USABLE_SHELLS), PATIENCE_S, "the readers block")
        offset = call(self.victim, "ROLE")[1]
        wait_until(lambda: call(self.heir, "ROLE")[4] >= offset, PATIENCE_S, "the replica has the data")
        getattr(self.cluster.group, self.fault)(self.victim)
        # After a failed election, Redis waits for four node timeouts.
        wait_until(lambda: call(self.heir, "GET", "a") is None, 2 * PATIENCE_S, "the replica serves the slot")
        self.is_healed = True

    def client(self, shell, **options):
        """Its timeouts are so long that only the new topology can end the wait for a frozen node in time."""
        return shell.ClusterClient(self.cluster.startup_nodes, response_timeout_s=NEVER_S, **options)

    async def check_that_writers_see_only_a_pause(self, shell, failover):
        acknowledged, events = {}, []

        async def write(key):
            is_last = False
            while not is_last:
                is_last = self.is_healed
                number = acknowledged.get(key, 0) + 1
                await client.set(key, number)
                acknowledged[key] = number
                await anyio.sleep(WRITE_EVERY_S)

        async with self.client(shell, retry_lost="safe", on_event=events.append) as client:
            async with anyio.create_task_group() as tasks:
                for tag in "abcdefgh":
                    tasks.start_soon(write, f"{{{tag}}}written:{shell.name}")
                await eventually(lambda: len(acknowledged), 8)
                await failover()
            assert {key: int(await client.get(key)) for key in acknowledged} == acknowledged
            topologies = [each.topology for each in events if isinstance(each, TopologyChanged)]
            assert any(self.victim not in [address.port for address in each.primaries] for each in topologies)

    async def check_that_an_incr_never_runs_twice(self, shell, failover):
        key, sent, replies = f"{{a}}counter:{shell.name}", 0, []
        async with self.client(shell) as client, anyio.create_task_group() as tasks:
            tasks.start_soon(failover)
            while not self.is_healed:
                sent += 1
                with suppress(ConnectionLost):
                    replies.append(await client.incr(key))
                await anyio.sleep(WRITE_EVERY_S)
            assert max([*replies, int(await client.get(key) or 0)]) <= sent

    async def check_scripts_and_pipelines(self, shell, failover):
        async with self.client(shell, retry_lost="safe") as client:
            sha = await client.script_load(f"return '{shell.name}'")
            script = client.register_script("return ARGV[1]")
            assert await script(["a"], [1]) == b"1"
            await failover()
            pipeline = client.pipeline()
            for number in range(300):
                pipeline.set(f"{shell.name}:{number}", number)
                pipeline.get(f"{shell.name}:{number}")
            assert (await pipeline.execute())[1::2] == [b"%d" % number for number in range(300)]
            self.cluster.call(self.heir, "SCRIPT", "FLUSH")
            assert await client.evalsha(sha, 1, "a") == shell.name.encode()
            assert await script(["a"], [2]) == b"2"

    async def check_subscriptions(self, shell, failover):
        name = f"{{a}}topic:{shell.name}"
        async with (
            self.client(shell) as client,
            client.subscribe(name) as plain,
            client.subscribe(shard_channels=[name]) as sharded,
            client.keyspace_events(name) as changes,
        ):
            # A plain channel avoids the primary of its slot while that is slow.
            is_on_victim = self.cluster.call(self.victim, "PUBSUB", "NUMSUB", name)[1]
            await failover()
            # The subscriber itself sends nothing that could reveal the failover.
            async with self.client(shell, retry_lost="always") as other:
                assert (await first_message(plain, lambda: other.publish(name, "m"))).after_gap or not is_on_victim
                assert (await first_message(sharded, lambda: other.spublish(name, "m"))).after_gap
                assert (await first_message(changes, lambda: other.set(name, "v"))).after_gap

    async def check_a_blocked_reader(self, shell, failover):
        key = f"{{a}}stream:{shell.name}"

        async def add():
            await failover()
            self.cluster.call(self.heir, "XADD", key, "1-1", "f", "v")

        async with self.client(shell) as client, anyio.create_task_group() as tasks:
            tasks.start_soon(add)
            assert list(await client.xread({key: 0}, block=0)) == [key.encode()]

    async def check_scans(self, shell, failover):
        names = {f"{{a}}scanned:{shell.name}:{number}".encode() for number in range(200)}
        key = f"{{a}}members:{shell.name}"
        async with self.client(shell) as client:
            await client.mset(dict.fromkeys(names, 1))
            await client.sadd(key, *names)
            scans = [client.scan_iter(f"*scanned:{shell.name}:*", count=50), client.sscan_iter(key, count=20)]
            starts = [{await anext(scan) for _ in range(80)} for scan in scans]
            await failover()
            for start, scan in zip(starts, scans, strict=True):
                assert start | {each async for each in scan} == names

    async def check_the_near_cache(self, shell, failover):
        key = f"{{a}}cached:{shell.name}"
        async with self.client(shell, near_cache=NearCache()) as client:
            await client.set(key, "old")
            assert await client.get(key) == b"old"
            assert client.cache_statistics.entries == 1
            await failover()
            assert self.cluster.call(self.heir, "SET", key, "new") == b"OK"
            await eventually(lambda: client.get(key), b"new")

    async def check_that_a_watch_ends(self, shell, failover):
        async with self.client(shell) as client, client.watch("{a}watched") as transaction:
            await failover()
            with pytest.raises(WatchError):
                await transaction.get("{a}watched")


@pytest.mark.parametrize(
    ("kind", "fault"), [("trivet", "pause"), pytest.param("redis", "kill", marks=pytest.mark.release)]
)
def test_a_primary_dies_or_freezes(kind, fault):
    with kit_cluster(kind, DOWN_AFTER_MS) as cluster:
        Failover(cluster, fault).run()


@pytest.mark.release
@pytest.mark.parametrize("name", NEWER_SERVERS)
def test_clusters_of_newer_servers(name):
    require_redis_server()
    with kit_cluster("redis", DOWN_AFTER_MS, program=str(newer_server(name))) as cluster:
        Failover(cluster, "kill").run()


@pytest.mark.release
@pytest.mark.parametrize(
    ("server", "states", "fault"),
    [
        ("redis", "open_slot shake_hands empty_replica", "kill"),
        ("valkey", "replace_primary", "kill"),
        ("redis", "pause_replica", "kill"),
    ],
)
def test_a_failover_while_another_shard_is_damaged(server, states, fault, tmp_path):
    with damageable(server, tmp_path) as damage:
        for state in states.split():
            getattr(damage, state)()
        Failover(damage.cluster, fault).run()
