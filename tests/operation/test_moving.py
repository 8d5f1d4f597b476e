"""A cluster comes back with its data on other ports and addresses."""

import re
import shutil
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.operation.site import Site, contents, used_site
from tests.support.manual import examples
from tests.support.processes import HOST, free_ports, start_sentinel, start_trivet_node
from trivet_client.sync import ClusterClient
from trivet_deploy.model.cluster_nodes import parse_nodes
from trivet_wire.addresses import parse_address

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with used_site(tmp_path_factory.mktemp("site"), "--primaries", 2, "--sentinels", 2) as used:
        yield used


def roles(site: Site) -> set[object]:
    return {(node.id, node.primary_id, node.slots) for node in site.nodes()}


@pytest.mark.release
def test_a_copy_runs_beside_its_original_whose_sentinel_port_is_taken(site: Site, tmp_path: Path) -> None:
    before, first = roles(site), site.plan
    site.trivet("down")
    with closing(Site(tmp_path)) as copy, socket.create_server((HOST, first.sentinels[1].port)):
        shutil.copytree(site.folder, copy.folder)
        copy.expected = dict(site.expected)
        assert f"{first.sentinels[1].name} has moved to port" in site.up()
        with site.writes():
            port = free_ports(4)
            copy.up("--port", port, "--announce", "localhost")
        assert [str(node.address) for node in copy.nodes()] == [f"localhost:{port + index}" for index in range(4)]
        assert [node.address for node in site.nodes()] == [node.address for node in first.nodes]
        for each in (site, copy):
            assert roles(each) == before
            each.compare()


@pytest.mark.release
def test_the_copy_of_a_synchronous_cluster_serves_and_forgets_its_original(
    tmp_path_factory: pytest.TempPathFactory, tmp_path: Path
) -> None:
    with closing(Site(tmp_path_factory.mktemp("original"))) as original, closing(Site(tmp_path)) as copy:
        original.create("--sync", "--primaries", 1)
        original.call(original.primaries()[0].address, "SET", "key", "value")
        original.trivet("down")
        shutil.copytree(original.folder, copy.folder, ignore=shutil.ignore_patterns("log"))
        ports = [node.port for node in original.plan.nodes]
        with socket.create_server((HOST, ports[0])), socket.create_server((HOST, ports[1])):
            assert "are copies" in copy.up("--port", free_ports(2))
        assert copy.call(copy.primaries()[0].address, "GET", "key") == b"value"
        for server in copy.plan.servers:
            assert not re.search(rf"{HOST}:({ports[0]}|{ports[1]})\b", (copy.folder / server.name / "log").read_text())


def test_the_documented_commands_move_a_cluster(site: Site) -> None:
    [commands] = examples("docs/operation.md", "sh", "Move a cluster to other ports or addresses")
    before, port = roles(site), free_ports(4)
    site.follow(commands, {8000: port})
    assert [node.address.port for node in site.nodes()] == list(range(port, port + 4))
    assert roles(site) == before
    site.compare()


def test_form_finds_nodes_on_other_ports_and_addresses(site: Site, tmp_path: Path) -> None:
    shards = {node.id for node in site.primaries()}
    site.trivet("down")
    with ExitStack() as running:
        addresses = []
        for number, node in enumerate(site.plan.nodes):
            host, directory = f"127.0.0.{number + 2}", shutil.copytree(site.folder / node.name, tmp_path / node.name)
            options = ["--cluster-enabled", "yes", "--appendonly", "yes", "--dir", str(directory)]
            options += ["--bind", host, HOST, "--bind-source-addr", host]
            addresses.append(f"{host}:{running.enter_context(start_trivet_node(tmp_path, *options)).port}")
        monitor = f"sentinel monitor-cluster trivet {addresses[0].replace(':', ' ')} 1"
        assert "2 of them primaries" in site.trivet("form", "--replicas", 0, *reversed(addresses))
        sentinel = running.enter_context(start_sentinel(tmp_path, monitor))
        assert " is at " not in site.trivet("form", *addresses, "--sentinel", f"{HOST}:{sentinel.port}")
        for address in map(parse_address, addresses):
            view = [node for node in parse_nodes(site.call(address, "CLUSTER", "NODES"), address) if node.is_usable]
            assert {str(node.address) for node in view} <= set(addresses)
            assert {node.id for node in view if node.slots} == shards
        with ClusterClient(addresses) as client:
            assert contents(client) == site.expected
