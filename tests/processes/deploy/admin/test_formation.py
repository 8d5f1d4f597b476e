"""Forming a cluster of running nodes, and its progress. `nodes` are redis-server, which has the same commands."""

import itertools
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import attrs
import pytest
import trio

from tests.support import cluster_processes
from tests.support.processes import ServerProcess, require_redis_server, start_redis_server
from trivet_deploy.admin.cluster import formation
from trivet_deploy.admin.cluster.formation import Member, NotReady, Progress, Roster, form, wait_until_ready
from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[list[ServerProcess]]:
    require_redis_server()
    with ExitStack() as running:
        yield [
            running.enter_context(
                start_redis_server(tmp_path, "--cluster-enabled", "yes", "--repl-diskless-sync-delay", "0")
            )
            for _ in range(4)
        ]


def layout_of(nodes: list[ServerProcess]) -> Roster:
    names = [f"node-{node.port}" for node in nodes]
    return Roster(
        tuple(
            Member(name, Address(*node.address), "" if index < 3 else names[index - 3])
            for index, (name, node) in enumerate(zip(names, nodes, strict=True))
        ),
        (),
    )


async def test_nodes_become_one_cluster_and_stay_it_when_formed_again(nodes: list[ServerProcess]) -> None:
    layout = layout_of(nodes)
    for _ in range(2):
        await form(layout, 20.0)
        await wait_until_ready(layout, 20.0)
        for node in nodes:
            cluster = info_fields(node.call("CLUSTER", "INFO"))
            assert (cluster["cluster_state"], cluster["cluster_slots_assigned"]) == ("ok", "16384")
            assert (cluster["cluster_known_nodes"], cluster["cluster_size"]) == ("4", "3")
        assert info_fields(nodes[3].call("INFO", "replication"))["master_port"] == str(nodes[0].port)


async def test_a_cluster_that_has_lost_slots_is_not_formed_anew(nodes: list[ServerProcess]) -> None:
    layout = layout_of(nodes)
    await form(layout, 20.0)
    await wait_until_ready(layout, 20.0)
    lost_id = nodes[2].call("CLUSTER", "MYID")
    assert nodes[2].call("CLUSTER", "RESET", "HARD") == b"OK"
    for node in (nodes[0], nodes[1], nodes[3]):
        node.call("CLUSTER", "FORGET", lost_id)
    with pytest.raises(NotReady, match="slots have no owner"):
        await form(layout, 20.0)


async def test_a_timeout_names_the_missing_condition(nodes: list[ServerProcess]) -> None:
    layout = layout_of(nodes)
    # On a busy machine, the first answer can take longer than a short timeout.
    for timeout_s in (0.3, 5.0):
        with pytest.raises(NotReady) as raised:
            await wait_until_ready(layout, timeout_s)
        if "no answer" not in str(raised.value):
            break
    assert f"node-{nodes[2].port}: cluster_state:fail, knows 1 of 4 nodes" in str(raised.value)
    nodes[1].kill()
    with pytest.raises(NotReady) as raised:
        await form(layout, 0.3)
    assert f"node-{nodes[1].port}:" in str(raised.value)


@pytest.mark.release
async def test_forming_reports_a_silent_node_and_continues_later(tmp_path, monkeypatch):
    monkeypatch.setattr(formation, "_WAVE", 2)
    call = ServerConnection.call
    meetings, lines = [], []

    async def silent_at_meet(server, *arguments):
        if arguments[:2] == ("CLUSTER", "MEET"):
            if server.name in silent:
                raise trio.TooSlowError
            meetings.append((server.address.port, arguments[3]))
            if meetings.count(meetings[-1]) == 1:
                # As after a handshake that has timed out.
                return b"OK"
        return await call(server, *arguments)

    monkeypatch.setattr(ServerConnection, "call", silent_at_meet)
    # No real handshake may time out, because the meetings are counted.
    with cluster_processes.nodes(tmp_path, 4, "--cluster-node-timeout", "15000") as servers:
        layout = attrs.evolve(layout_of(servers), progress=Progress(lines.append, itertools.count(step=5).__next__))
        silent = [layout.members[1].name]
        with pytest.raises(NotReady, match=f"not ready after 2 s without progress:\n    {silent[0]}: no answer"):
            await form(layout, 2.0)
        silent.clear()
        await form(layout, 20.0)
        await wait_until_ready(layout, 20.0)
        assert [server.call("CLUSTER", "INFO").count(b"cluster_current_epoch:4\r") for server in servers] == [1] * 4
    assert sorted(meetings) == sorted([(server.port, servers[0].port) for server in servers[1:]] * 2)
    assert any(line.endswith(" s: 4 of 4 nodes have joined") for line in lines)


def test_progress_shows_only_news_and_nothing_of_a_quick_start():
    lines = []
    progress = Progress(lines.append, iter([0, 2.9, 3, 3.5, 5, 7]).__next__)
    for done in (1, 2, 3, 4, 4):
        progress.report("nodes answer", done, 9)
    assert lines == ["after 3 s: 2 of 9 nodes answer", "after 5 s: 4 of 9 nodes answer"]


@pytest.mark.parametrize(("advances_s", "ends_s"), [(200, 100), (40, 70)], ids=["advances", "hangs"])
async def test_the_wait_lasts_while_a_load_advances(monkeypatch, autojump_clock, advances_s, ends_s):
    async def loading(server, *arguments):
        if arguments[0] == "INFO":
            return b"loading_loaded_bytes:%d\r\n" % min(trio.current_time(), advances_s)
        if trio.current_time() < 100:
            raise formation.ErrorReply("LOADING Redis is loading the dataset in memory")
        return b"PONG"

    monkeypatch.setattr(ServerConnection, "call", loading)
    with pytest.raises(NotReady, match="LOADING") if ends_s < 100 else ExitStack():
        await formation.wait_until_answering(Roster((Member("node", Address("127.0.0.1", 0)),), ()), 30)
    assert trio.current_time() == pytest.approx(ends_s, abs=1)
