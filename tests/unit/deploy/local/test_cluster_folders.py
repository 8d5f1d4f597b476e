"""The files of a stopped cluster: who is a member, and moves to other ports."""

from collections.abc import Sequence
from pathlib import Path

import attrs
import pytest

from trivet_deploy.model.settings import PlanError, Shape
from trivet_deploy.servers.launcher import known, members, renames
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.folders import config_path, saved_mode, write_configuration
from trivet_deploy.servers.launcher.plan import Options, check_ports, make_plan, on_ports
from trivet_deploy.servers.launcher.reconfiguration import reconfigure

PLAN = make_plan(Shape(1, 2, 1), [7000, 7001, 7002], [26379])
STATE = state_file.ClusterState(PLAN, formed=True, processes={})
MOVED = on_ports(PLAN, [7001, 7002, 7003], [26380])
ALL = (7000, 7001, 7002)


def save_view(folder: Path, port: int, ports: Sequence[int]) -> None:
    """Write nodes.conf. 7000 has all slots, and 0 is a node without an address."""
    lines = [
        f"{each:040} 127.0.0.1:{each}@{each + 10000}, {'myself,' * (each == port)}master - 0 0 1 connected"
        + " 0-16383" * (each == 7000)
        for each in ports
    ]
    (folder / f"node-{port}" / "nodes.conf").write_text("\n".join([*lines, "vars currentEpoch 1\n"]))


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    path = state_file.default_folder(7000)
    path.mkdir(parents=True)
    state_file.save(path, STATE)
    for server in PLAN.servers:
        write_configuration(path, server, PLAN, "secret")
    for port in ALL:
        save_view(path, port, ALL)
    return path


@pytest.mark.parametrize(
    ("of_others", "of_last", "removed", "added"),
    [
        pytest.param((7000, 7001), (7002,), [7002], [], id="removed and reset"),
        pytest.param((7000, 7001), ALL, [7002], [], id="removed while down"),
        pytest.param(ALL, (), [], [], id="files lost"),
        pytest.param((7000, 7001, 0), (7002,), [], [], id="files lost and restarted"),
        pytest.param((*ALL, 8000), (*ALL, 8000), [], [8000], id="added"),
    ],
)
def test_members(folder: Path, of_others: list[int], of_last: list[int], removed: list[int], added: list[int]) -> None:
    for port, view in zip(ALL, (of_others, of_others, of_last), strict=True):
        save_view(folder, port, view)
    plan = known.find(None, folder).state.plan
    assert [[node.port for node in nodes] for nodes in (plan.removed, plan.added)] == [removed, added]


def test_a_removed_node_can_be_added_again(folder: Path) -> None:
    state_file.save(folder, attrs.evolve(STATE, plan=attrs.evolve(PLAN, nodes=PLAN.nodes[1:], removed=PLAN.nodes[:1])))
    assert members.load(folder) == STATE


@pytest.mark.parametrize("done", [1, 8, 9, 13, 16])
def test_an_interrupted_move_to_overlapping_ports_is_finished(
    folder: Path, monkeypatch: pytest.MonkeyPatch, done: int
) -> None:
    synced: list[Path] = []

    def sync(path: Path) -> None:
        synced.append(path)
        if len(synced) == done:
            raise KeyboardInterrupt

    monkeypatch.setattr(renames, "sync_directory", sync)
    with pytest.raises(KeyboardInterrupt):
        reconfigure(folder, STATE, MOVED)
    with pytest.raises(state_file.StateError, match="unfinished"):
        state_file.load(folder)
    renames.finish(folder)
    assert members.load(folder) == attrs.evolve(STATE, plan=MOVED)
    assert {path.name for path in folder.iterdir()} == {"cluster.json", *(server.name for server in MOVED.servers)}
    for node in MOVED.nodes:
        own_line = f"{node.port - 1:040} {node.address}@{node.port + 10000}, myself"
        assert own_line in (folder / node.name / "nodes.conf").read_text()
    assert "trivet 127.0.0.1 7001 " in (folder / "sentinel-26380" / "sentinel.conf").read_text()


def test_a_move_replaces_no_other_folder(folder: Path) -> None:
    (folder / "node-7003").mkdir()
    with pytest.raises(FileExistsError):
        reconfigure(folder, STATE, MOVED)
    assert members.load(folder) == STATE


def test_a_moved_cluster_is_found_by_its_new_port_only(folder: Path) -> None:
    reconfigure(folder, STATE, MOVED)
    assert known.folder_of(7001) == known.usual_folder() == folder
    assert known.folder_of(7000) == folder.with_name("cluster-7000-2")


def test_ports_for_tls_must_not_overlap_others() -> None:
    with pytest.raises(PlanError, match="TLS of node-7000 and sentinel-7100 both need port 7100"):
        check_ports(make_plan(PLAN.shape, ALL, [7100], Options(tls=True)))


def test_only_new_clusters_get_a_history(folder: Path) -> None:
    line = "aof-history-seconds 3600\n"
    paths = [config_path(folder, node) for node in PLAN.nodes]
    for path in paths:
        assert line in path.read_text()
        path.write_text(path.read_text().replace(line, ""))
    paths[0].unlink()
    for node, path in zip(PLAN.nodes, paths, strict=True):
        write_configuration(folder, node, PLAN, "secret")
        assert "aof-history" not in path.read_text()


def test_an_asynchronous_replica_does_not_decide_the_mode_of_its_cluster(tmp_path):
    plan = make_plan(Shape(1, 2, 0, is_cluster=False), [7000, 7001, 7002], [])
    first, second, new = plan.nodes
    for node, mode in ((first, "async"), (second, "sync")):
        (tmp_path / node.name).mkdir()
        config_path(tmp_path, node).write_text(f"replication-mode {mode}\n")
    write_configuration(tmp_path, new, plan, "secret")
    assert saved_mode(tmp_path, plan) == "sync"
    assert "replication-mode sync" in config_path(tmp_path, new).read_text().replace('"', "")
