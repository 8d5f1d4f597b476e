"""`form`, `add-node` and `check` with nodes that know their hosts and zones."""

import json
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest
import trio

from tests.support.cluster_processes import start_node
from tests.support.forked_commands import run_forked
from tests.support.processes import HOST, TRIVET, ServerProcess, wait_until
from trivet_deploy.admin.cluster.formation import Member, Roster
from trivet_deploy.admin.cluster.upkeep import Upkeep
from trivet_deploy.model.cluster_nodes import NodeView, own_view, parse_nodes
from trivet_wire.addresses import Address
from trivet_wire.cluster_shards import parse_shards
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

OPTIONS = ("--cluster-node-timeout", "15000", "--repl-diskless-sync-delay", "0")


def trivet(*arguments: str) -> str:
    done = run_forked(*arguments)
    assert done.returncode == 0, done.stdout + done.stderr
    return " ".join(done.stdout.split())


@contextmanager
def nodes_on(folder: Path, hosts: str) -> Iterator[list[ServerProcess]]:
    """Provide a node for each letter, which is its host."""
    with ExitStack() as stack:
        yield [stack.enter_context(start_node(folder, *OPTIONS, "--host-id", host)) for host in hosts]


def names(nodes: list[ServerProcess]) -> list[str]:
    return [f"{HOST}:{node.port}" for node in nodes]


def itself(node: ServerProcess) -> NodeView:
    return own_view(parse_nodes(node.call("CLUSTER", "NODES"), Address(HOST, node.port)))


def hosts_of_shards(nodes: list[ServerProcess]) -> list[str]:
    """Return for each shard the hosts of its nodes, that of the primary first."""
    hosts = {itself(node).id: info_fields(node.call("INFO"))["host_id"] for node in nodes}
    views = list(map(itself, nodes))
    replicas = {view.id: sorted(hosts[each.id] for each in views if each.primary_id == view.id) for view in views}
    return sorted("".join([hosts[view.id], *replicas[view.id]]) for view in views if view.slots)


def problems(node: ServerProcess) -> dict[str, str]:
    done = run_forked("cluster", "check", *names([node]), "--json", "--ignore", "no-persistence")
    return {each["rule"]: each["problem"] for each in json.loads(done.stdout)["findings"]}


def known_places(node: ServerProcess) -> list[tuple[str, str]]:
    shards = parse_shards(node.call("CLUSTER", "SHARDS"), Address(HOST, node.port))
    return sorted((each.host_id, each.zone) for shard in shards for each in shard.nodes)


def move(nodes: list[ServerProcess], hosts: str) -> None:
    for node, host in zip(nodes, hosts, strict=True):
        assert node.call("CONFIG", "SET", "host-id", host) == b"OK"
    expected = sorted((host, "") for host in hosts)
    wait_until(lambda: all(known_places(node) == expected for node in nodes), 30, "gossip has the hosts")


def test_form_keeps_copies_and_primaries_apart(tmp_path: Path) -> None:
    with nodes_on(tmp_path, "aabccb") as nodes:
        trivet("form", *names(nodes))
        assert hosts_of_shards(nodes) in (["ab", "bc", "ca"], ["ac", "ba", "cb"])
        assert problems(nodes[0]) == {}


def test_check_sees_copies_on_one_host_and_spread_parts_them(tmp_path: Path) -> None:
    with nodes_on(tmp_path, "aaaaaa") as nodes:
        trivet("form", *names(nodes))
        written = {node.port: set_own_key(node) for node in nodes[:3]}
        move(nodes, "abbacc")
        assert problems(nodes[0]).keys() == {"one-host", "voters-on-one-host"}
        assert problems(nodes[0])["one-host"] == f"host a has all copies of {names(nodes)[0]}"
        trivet("form", *names(nodes))
        assert hosts_of_shards(nodes) == ["aa", "bc", "bc"]
        assert "to keep copies apart" in trivet("form", "--spread", *names(nodes))
        assert hosts_of_shards(nodes) in (["ab", "bc", "ca"], ["ac", "ba", "cb"])
        wait_until(lambda: problems(nodes[0]) == {}, 30, "the former primary is in sync")
        for key in written.values():
            assert [node.call("GET", key) for node in nodes].count(b"kept") == 1
        assert [node.call("DBSIZE") for node in nodes] == [1] * 6


def set_own_key(node: ServerProcess) -> str:
    return next(key for key in "abc" if node.call("SET", key, "kept") == b"OK")


@pytest.mark.release
def test_add_node_chooses_a_primary_on_another_host_and_warns_of_one_on_the_same(tmp_path: Path) -> None:
    with nodes_on(tmp_path, "abab") as nodes:
        first, _, third, fourth = names(nodes)
        trivet("form", "--replicas", "0", *names(nodes[:2]))
        plan = trivet("cluster", "add-node", third, first, "--replica-of", first, "--dry-run")
        assert f"warning: all copies of {first} will be on host a" in plan
        for new in (third, fourth):
            assert "all copies" not in trivet("cluster", "add-node", new, first, "--replica", "--yes")
        assert hosts_of_shards(nodes) == ["ab", "ba"]
        assert "a cluster of 4 nodes, 2 of them primaries" in trivet("form", "--replicas", "0", *names(nodes[:2]))


def test_any_text_can_name_a_zone(tmp_path: Path) -> None:
    with nodes_on(tmp_path, "ab") as nodes:
        trivet("form", "--replicas", "0", *names(nodes))
        assert nodes[0].call("CONFIG", "SET", "availability-zone", "west, 1\r\nrole:x") == b"OK"
        expected = [("a", "west%2C%201%0D%0Arole:x"), ("b", "")]
        wait_until(lambda: known_places(nodes[1]) == expected, 30, "gossip has the zone")
        assert info_fields(nodes[0].call("INFO"))["availability_zone"] == expected[0][1]
        nodes[1].stop()
        nodes[1].start()
        assert known_places(nodes[1]) == expected


@pytest.mark.release
def test_a_watching_form_takes_a_node_back_that_has_lost_its_files(tmp_path: Path) -> None:
    with nodes_on(tmp_path, "abab") as nodes:
        command = [*TRIVET, "form", "--watch", *names(nodes)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as form:
            try:
                assert any("is ready" in line for line in form.stdout)
                victim = next(node for node in nodes if itself(node).slots)
                victim.kill()
                (victim.directory / "nodes.conf").unlink()
                victim.start()
                assert any("was empty, and is a replica now" in line for line in form.stdout)
                wait_until(lambda: len(known_places(victim)) == 4, 60, "the former node is forgotten")
                assert [sorted(shard) for shard in hosts_of_shards(nodes)] == [["a", "b"]] * 2
                form.send_signal(signal.SIGTERM)
                assert form.wait(30) == 0
            finally:
                form.kill()


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (["cluster", "add-node", "a:1", "b:1", "--replica", "--replica-of", "b:1"], "excludes --replica-of"),
        (["form", "--replicas", "0", "--discover", "nodes", "a:1"], "host:port"),
    ],
)
def test_wrong_options_are_named(arguments: list[str], text: str) -> None:
    done = run_forked(*arguments)
    assert (done.returncode, text in done.stderr) == (2, True), done.stderr


def test_form_goes_on_if_the_common_name_has_no_address(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "getaddrinfo", partial(resolve_only_loopback, socket.getaddrinfo))
    with nodes_on(tmp_path, "a") as [node]:
        said: list[str] = []
        layout = Roster((Member("only", Address(HOST, node.port)),), ())
        trio.run(Upkeep(layout, Address("nodes", 6379), False, said.append).run_once, 30)
    assert (
        said[0]
        .splitlines()[-1]
        .startswith("a cluster of 1 nodes, 1 of them primaries, is ready; added nodes were not checked")
    )


def resolve_only_loopback(resolve, host: str, *arguments, **options):
    if host != HOST:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return resolve(host, *arguments, **options)


def test_form_refuses_two_names_of_one_node(tmp_path: Path) -> None:
    with nodes_on(tmp_path, "a") as [node]:
        assert "are the same node" in run_forked("form", f"{HOST}:{node.port}", f"localhost:{node.port}").stderr
        assert not itself(node).slots
