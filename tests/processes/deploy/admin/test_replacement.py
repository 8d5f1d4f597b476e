"""Nodes that have lost their data return to their cluster, which loses none."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster_processes import nodes
from tests.support.processes import ServerProcess, wait_until
from trivet_client.options import Options
from trivet_deploy.admin.cluster.formation import Member, NotReady, Roster, form, wait_until_ready
from trivet_deploy.admin.cluster.membership import join
from trivet_deploy.admin.cluster.view import ClusterConnections
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

KEYS = [f"key:{number}" for number in range(40)]


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[list[ServerProcess]]:
    # Only form() starts failovers, as with sentinels that see a healthy node at each address.
    with nodes(tmp_path, 4, "--cluster-replica-no-failover", "yes") as running:
        yield running


def layout_of(servers: list[ServerProcess]) -> Roster:
    names = [str(server.port) for server in servers]
    return Roster(
        tuple(
            Member(name, Address(*server.address), "" if index < 2 else names[index - 2])
            for index, (name, server) in enumerate(zip(names, servers, strict=True))
        ),
        (),
    )


def empty(server: ServerProcess) -> None:
    """Restart a node without its files, as a container with a new volume."""
    server.kill()
    shutil.rmtree(server.directory)
    server.start()


def values(servers: list[ServerProcess]) -> set[str]:
    """Return the keys that the primaries have."""
    return {
        key
        for server in servers
        if server.call("ROLE")[0] == b"master"
        for key in KEYS
        if server.call("GET", key) == b"1"
    }


@pytest.mark.release
async def test_every_node_can_lose_its_data_in_turn(servers: list[ServerProcess]) -> None:
    layout = layout_of(servers)
    await form(layout, 20.0)
    await wait_until_ready(layout, 20.0)
    for key in KEYS:
        wait_until(lambda key=key: b"OK" in [server.call("SET", key, 1) for server in servers[:2]], 20, "a write")
    wait_until(lambda: sum(server.call("DBSIZE") for server in servers[2:]) == len(KEYS), 20, "the replicas have all")
    # The first one is emptied twice: as a primary, and as a replica of its successor.
    for emptied in (*servers, servers[0]):
        empty(emptied)
        notes: list[str] = []
        await form(layout, 20.0, notes.append)
        await wait_until_ready(layout, 20.0)
        assert f"127.0.0.1:{emptied.port} was empty, and is a replica now" in notes
        assert emptied.call("ROLE")[0] == b"slave"
        wait_until(lambda: values(servers) == set(KEYS), 20, "the primaries serve all keys")
        for server in servers:
            cluster = info_fields(server.call("CLUSTER", "INFO"))
            assert (cluster["cluster_known_nodes"], cluster["cluster_size"]) == ("4", "2")


async def test_slots_without_any_data_left_are_named(servers: list[ServerProcess]) -> None:
    layout = layout_of(servers)
    await form(layout, 20.0)
    await wait_until_ready(layout, 20.0)
    empty(servers[0])
    empty(servers[2])
    with pytest.raises(NotReady, match="slots 0-8191 has lost its data, and no replica has them"):
        await form(layout, 20.0)


async def test_a_node_joins_although_its_predecessor_was_known_as_healthy(servers: list[ServerProcess]) -> None:
    layout = layout_of(servers)
    await form(layout, 20.0)
    await wait_until_ready(layout, 20.0)
    cluster = ClusterConnections(layout.members[0].address, Options())
    earlier_view = await cluster.settled_view(20.0)
    # This connection breaks with the former node.
    await cluster.connection(layout.members[3].address).call("PING")
    empty(servers[3])
    node_id = servers[3].call("CLUSTER", "MYID").decode()
    await join(cluster, earlier_view, layout.members[3].address, node_id)
    await cluster.close()
    assert all(node_id.encode() in server.call("CLUSTER", "NODES") for server in servers)
