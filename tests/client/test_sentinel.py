"""The client finds a primary through real sentinels, and follows it."""

from contextlib import ExitStack, contextmanager

import pytest
from attrs import frozen

from tests.support.client_checks import around_one_fault, calls_of, first_message
from tests.support.processes import (
    HOST,
    ServerProcess,
    free_port,
    wait_until,
)
from tests.support.servers import replicate, running_servers
from tests.support.watching import DOWN_AFTER_MS, FAILOVER_DEADLINE_S, knows_all, start_watching
from trivet_client import ClusterUnavailable
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long

KINDS = ["trivet", pytest.param("redis", marks=pytest.mark.release)]


@frozen
class Group:
    """A primary, its replicas and the sentinels."""

    primary: ServerProcess
    replicas: list[ServerProcess]
    sentinels: list[ServerProcess]

    def client(self, shell):
        return shell.SentinelClient([sentinel.address for sentinel in self.sentinels])


@contextmanager
def running_group(directory, kind):
    """Its sentinels are so patient that a busy machine causes no failover."""
    patience = "sentinel down-after-milliseconds mine 60000"
    with running_servers(directory, kind, kind, kind) as (primary, *replicas), ExitStack() as stack:
        for replica in replicas:
            replicate(replica, primary.port)
        sentinels = [
            stack.enter_context(start_watching(kind, directory, "mine", primary.port, patience)) for _ in range(3)
        ]
        wait_until(lambda: all(knows_all(each, "mine", 2, 2) for each in sentinels), 20, "the sentinels know all")
        yield Group(primary, replicas, sentinels)


@pytest.fixture(scope="module", params=KINDS)
def group(request, tmp_path_factory):
    with running_group(tmp_path_factory.mktemp("group"), request.param) as running:
        yield running


async def test_the_primary_and_the_replicas_are_found(shell, group):
    sentinels = group.client(shell)
    assert await sentinels.primary_address("mine") == Address(*group.primary.address)
    assert sorted(await sentinels.replica_addresses("mine")) == sorted(
        Address(*each.address) for each in group.replicas
    )


async def test_dead_sentinels_are_passed_over(shell, group):
    sentinels = shell.SentinelClient([(HOST, free_port()), (HOST, free_port()), group.sentinels[0].address])
    assert await sentinels.primary_address("mine") == Address(*group.primary.address)


async def test_an_unknown_name_is_said_to_be_unknown(shell, group):
    with pytest.raises(ClusterUnavailable, match="does not know 'other'"):
        await group.client(shell).primary_address("other")


async def test_replicas_answer_reads_if_wished(shell, group):
    async with group.client(shell).client("mine", read_from_replicas=True, decode_responses=True) as client:
        await client.set("k", "v")
        async with client.connection() as connection:
            await connection.call("SET", "k", "w")
            assert await connection.call("WAIT", 2, 5000) == 2
        before = sum(calls_of(each.port, "get") for each in group.replicas)
        assert [await client.get("k") for _ in range(10)] == ["w"] * 10
        assert sum(calls_of(each.port, "get") for each in group.replicas) == before + 10


async def test_urls_of_sentinels(shell, group):
    url = "redis+sentinel://" + ",".join(f"{HOST}:{each.port}" for each in group.sentinels) + "/mine/2"
    async with shell.Client.from_url(url) as client:
        await client.set("in two", shell.name)
    async with shell.SentinelClient.from_url(url).client("mine", decode_responses=True) as client:
        assert await client.get("in two") == shell.name
    assert group.primary.call("GET", "in two") is None


async def test_addresses_from_sentinels_are_remapped(shell, group):
    sentinels = shell.SentinelClient([group.sentinels[0].address], address_remap=lambda it: ("localhost", it.port))
    assert await sentinels.primary_address("mine") == Address("localhost", group.primary.port)
    async with sentinels.client("mine") as client:
        assert {each.host for each in client.topology.addresses} == {"localhost"}


@pytest.mark.parametrize("subcommand", ["masters", "master", "get-master-addr-by-name"])
async def test_one_permission_on_the_sentinels_is_enough(shell, group, subcommand):
    sentinel = group.sentinels[0]
    assert sentinel.call("ACL", "SETUSER", "app", "reset", "on", ">secret", f"+sentinel|{subcommand}") == b"OK"
    url = f"redis+sentinel://{HOST}:{sentinel.port}/mine?sentinel_username=app&sentinel_password=secret"
    async with shell.Client.from_url(url) as client:
        assert await client.set("k", "v") is True


@pytest.mark.parametrize("kind", KINDS)
def test_a_client_follows_the_primary_through_a_failover(kind, tmp_path):
    async def follow(shell, failover):
        before, after = f"before {shell.name}", f"after {shell.name}"
        async with (
            group.client(shell).client("mine", retry_timeout_s=FAILOVER_DEADLINE_S) as client,
            client.subscribe(after) as messages,
        ):
            assert await client.set(before, 1) is True
            async with client.connection() as connection:
                assert await connection.call("SET", before, 2) == b"OK"
                assert await connection.call("WAIT", 2, 5000) == 2
            await failover()
            assert await client.set(after, 3) is True
            assert await client.mget(before, after) == [b"2", b"3"]
            (primary,) = client.topology.primaries
            assert primary in [Address(*each.address) for each in group.replicas]
            assert (await first_message(messages, lambda: client.publish(after, "m"))).after_gap

    def kill_primary():
        group.primary.kill()
        for sentinel in group.sentinels:
            assert sentinel.call("SENTINEL", "SET", "mine", "down-after-milliseconds", DOWN_AFTER_MS) == b"OK"

    with running_group(tmp_path, kind) as group:
        around_one_fault(kill_primary, follow)
