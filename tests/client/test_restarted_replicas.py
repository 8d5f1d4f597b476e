"""Reads and recipes when a replica stops or restarts, long before the other servers mark it as failed."""

from contextlib import ExitStack

import pytest

from tests.support.client_checks import PATIENCE_S, around_one_fault, calls_of, eventually
from tests.support.clusters import form_cluster
from tests.support.processes import HOST, require_redis_server, start_redis_sentinel, start_server, wait_until
from tests.support.servers import caught_up, info, paused
from tests.support.shells import SHELLS
from tests.support.tools import newer_server
from trivet_client.events import CallEnded
from trivet_client.sync import ClusterClient
from trivet_client.sync.recipes import Lock, NotReplicated

pytestmark = pytest.mark.long

# The first shard has this key.
KEY = "b"
RIGHTS = {"all": "+@all", "role": "+@all -info", "dbsize": "+@all -@dangerous", "none": "+@all -@dangerous -dbsize"}


@pytest.fixture
def start(tmp_path):
    require_redis_server()
    program = str(newer_server("valkey"))
    users = tmp_path / "users.acl"
    users.write_text("".join(f"user {name} on nopass ~* {rights}\n" for name, rights in RIGHTS.items()))
    common = "--aclfile", str(users), "--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"
    with ExitStack() as stack:
        yield lambda *options: stack.enter_context(start_server([program], tmp_path, *common, *options))


@pytest.fixture
def nodes(start):
    """Three primaries, and then their replicas."""
    servers = [start("--cluster-enabled", "yes", "--cluster-node-timeout", "3000") for _ in range(6)]
    form_cluster(servers, replicas=1)
    for server in servers:
        assert server.call("CONFIG", "SET", "cluster-node-timeout", 600_000) == b"OK"
    return servers


async def port_of_read(client, events):
    assert await client.get(KEY) == b"v"
    return next(event.address.port for event in reversed(events) if isinstance(event, CallEnded))


def check_reads(primary, replica, connect):
    def restart_empty():
        assert primary.call("CONFIG", "SET", "repl-diskless-sync-delay", 600) == b"OK"
        replica.kill()
        (replica.directory / "dump.rdb").unlink(missing_ok=True)
        replica.start()
        wait_until(lambda: info(primary)["connected_slaves"] == "1", PATIENCE_S, "the replica asks for a snapshot")

    def reading_as(user):
        async def read(shell, restart):
            events = []
            async with connect(shell, username=user, read_from_replicas=True, on_event=events.append) as client:
                if user != "none":
                    await eventually(lambda: port_of_read(client, events), replica.port)
                async with connect(shell, username=user, read_from_replicas=True) as unused:
                    await restart()
                    assert [await each.get(KEY) for each in (unused, client) * 3] == [b"v"] * 6

        return read

    assert primary.call("SET", KEY, "v") == b"OK"
    wait_until(lambda: caught_up(primary, replica), PATIENCE_S, "the replica has the key")
    around_one_fault(restart_empty, *map(reading_as, RIGHTS))
    assert calls_of(replica.port, "get") == 0


def test_an_empty_replica_of_a_cluster_gets_no_reads(nodes):
    check_reads(nodes[0], nodes[3], lambda shell, **options: shell.ClusterClient([nodes[0].address], **options))


def test_behind_sentinels_a_replica_gets_reads_only_while_it_has_data(start, tmp_path):
    def connect(shell, **options):
        return shell.SentinelClient([sentinel.address]).client("mine", **options)

    def synchronize():
        assert primary.call("CONFIG", "SET", "repl-diskless-sync-delay", 0) == b"OK"

    async def return_to_replica(shell, load):
        events = []
        async with connect(shell, read_from_replicas=True, on_event=events.append) as client:
            assert await port_of_read(client, events) == primary.port
            await load()
            await eventually(lambda: port_of_read(client, events), replica.port)

    async def read_without_primary(shell, kill):
        async with connect(shell, read_from_replicas=True, connect_timeout_s=PATIENCE_S) as client:
            await kill()
            assert await client.get(KEY) == b"v"

    primary = start()
    replica = start("--replicaof", HOST, str(primary.port))
    wait_until(lambda: info(replica)["master_link_status"] == "up", PATIENCE_S, "the link is up")
    with start_redis_sentinel(tmp_path, f"sentinel monitor mine {HOST} {primary.port} 2") as sentinel:
        wait_until(
            lambda: "'slave', b'link" in str(sentinel.call("SENTINEL", "REPLICAS", "mine")), PATIENCE_S, "a replica"
        )
        check_reads(primary, replica, connect)
        around_one_fault(synchronize, return_to_replica)
        around_one_fault(primary.kill, read_without_primary)


@pytest.mark.release
def test_recipes_wait_for_a_replica_unless_it_has_certainly_ended(nodes):
    primary, replica = nodes[0], nodes[3]

    async def wait_in_vain(shell, fault):
        async with shell.ClusterClient([primary.address]) as client:
            await fault()
            queue = shell.WorkQueue(client.with_options(retry_timeout_s=1.5), KEY)
            with pytest.raises(NotReplicated):
                await queue.enqueue("job", idempotency_key=shell.name)

    async def go_on(shell, fault):
        async with shell.ClusterClient([primary.address]) as client:
            await fault()
            queue = shell.WorkQueue(client, KEY)
            assert (await queue.enqueue("new job")).replicas == 0
            await queue.enqueue("job", idempotency_key=shell.name)
            hasty = client.with_options(retry_timeout_s=1.5)
            with pytest.raises(NotReplicated):
                await shell.Fence(hasty, KEY).execute(1, "INCR", KEY)

    with ExitStack() as stack:
        around_one_fault(lambda: stack.enter_context(paused(replica)), wait_in_vain)
    replica.kill()
    # For all that the client knows, the silent majority reaches the replica and promotes it.
    with ExitStack() as stack:
        around_one_fault(lambda: [stack.enter_context(paused(each)) for each in nodes[1:3]], wait_in_vain)
    around_one_fault(lambda: None, go_on)
    assert primary.call("XLEN", f"queue:{{{KEY}}}") == 2 * len(SHELLS)
    with ClusterClient([primary.address]) as client, pytest.raises(NotReplicated):
        Lock(client.with_options(retry_timeout_s=1.5), KEY).acquire()
