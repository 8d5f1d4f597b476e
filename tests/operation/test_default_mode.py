"""`trivet up` and `trivet form` keep acknowledged writes by default, and store any other choice."""

import contextlib
import shutil
import stat

import pytest

from tests.operation.site import DURABLE, LIKE_REDIS, TIMEOUT_S, Site, durability
from tests.releases.servers import running, server_of
from tests.releases.versions import CHECKOUT
from tests.support.processes import HOST, saved_watermark, wait_until
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.folders import config_path
from trivet_deploy.servers.supervisor.processes import kill_all
from trivet_wire.addresses import Address
from trivet_wire.host.disk import temporary_path

pytestmark = pytest.mark.long

LAYOUTS = pytest.mark.parametrize("layout", ["--primaries=1", "--no-cluster"])


@pytest.fixture
def site(tmp_path):
    with contextlib.closing(Site(tmp_path)) as site:
        yield site


def primary(site):
    return next(node.address for node in site.plan.nodes if site.call(node.address, "ROLE")[0] == b"master")


def crash(site):
    kill_all(state_file.load(site.folder).running().values())


def test_up_is_durable_unless_another_choice_is_stored(site):
    site.create("--no-cluster")
    assert durability(site) == DURABLE
    assert "End that mode first" in site.trivet("down") + site.trivet(
        "up", "--dir", site.folder, "--set=appendonly=no", status=1
    )
    site.up("--no-sync")
    site.trivet("down")
    assert "can lose" in site.up()
    assert durability(site) == LIKE_REDIS
    site.trivet("cluster", "replication", "sync")
    assert durability(site) == DURABLE
    site.trivet("cluster", "replication", "async")
    site.trivet("down")
    site.up()
    assert durability(site) == {("async", "always", None)}


def test_a_replica_that_is_meant_to_be_no_member_keeps_no_command_from_ending(site):
    site.create("--primaries=1", "--replicas=2")
    replica = site.plan.nodes[2]
    site.trivet("kill", replica.name)
    site.call(primary(site), "SET", "key", "written without the replica")
    shutil.rmtree(site.folder / replica.name / "appendonlydir")
    (state,) = (site.folder / replica.name).glob("*.in-sync")
    state.unlink()
    with config_path(site.folder, replica).open("a") as file:
        file.write("replication-mode async\nappendonly no\n")
    assert "no member: it has replication-mode async" in site.up()
    sentinels = [f"--sentinel={each.address}" for each in site.plan.sentinels]
    assert "can lose" not in site.trivet(
        "form", *(node.address for node in site.plan.nodes), "--replicas=2", *sentinels
    )


@LAYOUTS
def test_a_backup_does_not_wait_for_a_shard_whose_only_member_is_down(site, tmp_path, layout):
    site.create(layout)
    first, second = site.plan.nodes
    site.trivet("backup", first.address, tmp_path / "backup")
    site.trivet("kill", second.name)
    site.call(first.address, "SET", "key", "only here")
    site.trivet("kill", first.name)
    site.trivet("restart", second.name)
    wait_until(lambda: b"sync_members:1" in site.call(second.address, "INFO"), TIMEOUT_S, "it learns of its removal")
    outputs = [site.trivet("backup", second.address, tmp_path / "later", status=1)]
    if site.plan.shape.is_cluster:
        outputs.append(site.trivet("restore", tmp_path / "backup", second.address, "--flush", status=1))
    assert all(f"waits for {first.address}" in each and "Retrying" not in each for each in outputs), outputs


@pytest.mark.parametrize(
    ("option", "loss"),
    [
        ("--replicas=0", "without replicas, the loss of a disk loses"),
        ("--sentinels=0", "a failover can lose acknowledged writes; synchronous replication needs at least 3"),
        ("--set=appendonly=no", "a restart or a failover can lose"),
        ("--set=replica-read-only=no", "a failover can lose acknowledged writes; synchronous replication needs 'rep"),
    ],
)
def test_a_layout_that_cannot_be_synchronous_starts_and_says_what_it_can_lose(site, option, loss):
    assert loss in site.up("--port", 0, "--sentinel-port", 0, "--no-cluster", option)
    assert durability(site) == {("async", "always", None)}


@pytest.mark.release
@LAYOUTS
@pytest.mark.parametrize("options", [(), ("--set=appendfsync=everysec",)], ids=["default", "everysec"])
def test_a_copy_of_idle_or_crashed_servers_starts(site, tmp_path, layout, options):
    site.create(layout, *options)
    offset = site.call(primary(site), "ROLE")[1]
    site.call(primary(site), "SET", "key", "kept")
    voters = [site.folder / each.name for each in site.plan.sentinels]
    wait_until(lambda: min(map(saved_watermark, voters)) > offset, TIMEOUT_S, "the sentinels are idle too")
    shutil.copytree(site.folder, tmp_path / "idle" / "cluster")
    crash(site)
    # A node that is killed while it saves its state leaves the unfinished file.
    state_path = next(site.folder.rglob("append*.in-sync"))
    temporary_path(state_path, 1).touch()
    shutil.copytree(site.folder, tmp_path / "crashed" / "cluster")
    for name in ("idle", "crashed"):
        with contextlib.closing(Site(tmp_path / name)) as copy:
            copy.up("--port", 0, "--sentinel-port", 0)
            assert copy.call(primary(copy), "GET", "key") == b"kept"


@pytest.mark.release
@LAYOUTS
@pytest.mark.parametrize("count", [2, 3])
def test_up_starts_after_the_loss_of_the_sentinels_folders(site, layout, count):
    site.create(layout, "--down-after-ms", 1000)
    first = site.plan.nodes[0]
    site.trivet("kill", first.name)
    other = site.plan.nodes[1].address
    wait_until(lambda: site.call(other, "ROLE")[0] == b"master", TIMEOUT_S, "the replica takes over")
    site.call(other, "SET", "key", "kept")
    crash(site)
    for sentinel in site.plan.sentinels[:count]:
        shutil.rmtree(site.folder / sentinel.name)
    site.up()
    assert (primary(site), site.call(other, "GET", "key")) == (other, b"kept")
    site.trivet("kill", site.plan.nodes[1].name)
    wait_until(lambda: site.call(first.address, "ROLE")[0] == b"master", TIMEOUT_S, "the new voters decide")
    assert site.call(first.address, "GET", "key") == b"kept"


def test_a_cluster_without_sentinels_is_durable_while_three_nodes_can_vote(site):
    assert "no failover loses" in site.up("--port", 0, "--primaries=1", "--replicas=2", "--sentinels=0")
    site.call(primary(site), "SET", "key", "kept")
    site.trivet("down")
    site.up("--port", 0)
    site.trivet("cluster", "replication", "async")
    site.wait_until_settled()
    site.trivet("cluster", "replication", "sync")
    wait_until(lambda: durability(site) == {("sync", "always", "3")}, TIMEOUT_S, "all nodes know the members")
    check = ("cluster", "check", "--ignore=one-host")
    wait_until(lambda: "no problems" in site.trivet(*check, status=None), TIMEOUT_S, "the check passes")
    assert "sentinel" not in site.trivet("status", primary(site))
    leaver = next(node.address for node in site.plan.nodes if node.address != primary(site))
    assert "can lose" in site.trivet("cluster", "remove-node", leaver, primary(site), "--yes")
    assert durability(site, [node.address for node in site.nodes()]) == {("async", "always", None)}
    assert site.call(site.primaries()[0].address, "GET", "key") == b"kept"


def test_form_stores_the_mode_of_a_cluster_without_sentinels(site, tmp_path):
    nodes = [server_of(CHECKOUT, "node", tmp_path, "cluster-enabled yes") for _ in range(3)]
    with running(*nodes):
        assert "no failover loses" in site.trivet("form", "--replicas=2", *(f"{HOST}:{node.port}" for node in nodes))
        assert all("replication-mode sync" in (node.directory / "node.conf").read_text() for node in nodes)


def test_a_node_that_joins_an_asynchronous_cluster_names_that_mode(site):
    site.create("--primaries=1", "--sentinels=0", "--no-sync")
    new = site.start_empty_node()
    site.trivet("cluster", "add-node", new, site.address, "--replica", "--yes")
    assert b"replication_mode:async\r\nreplication_mode_named:1" in site.call(new, "INFO", "replication")


def test_other_users_cannot_enter_the_servers_folders_in_an_existing_one(site):
    site.folder.mkdir(mode=0o755)
    site.create("--no-cluster", "--replicas=0", "--sentinels=1")
    assert {stat.S_IMODE(path.stat().st_mode) & 0o077 for path in site.folder.iterdir()} == {0}


@pytest.mark.release
def test_form_gives_the_default_only_to_nodes_that_name_no_mode(site, tmp_path):
    nodes = [server_of(CHECKOUT, "node", tmp_path, "cluster-enabled yes") for _ in range(2)]
    monitor = f"sentinel monitor-cluster trivet {HOST} {nodes[0].port} 2"
    sentinels = [server_of(CHECKOUT, "sentinel", tmp_path, monitor) for _ in range(3)]
    addresses = [Address(HOST, node.port) for node in nodes]
    form = ["form", *addresses, *(f"--sentinel={HOST}:{sentinel.port}" for sentinel in sentinels)]
    with running(*nodes), contextlib.ExitStack() as stack:
        assert "needs --sentinel for 3 sentinels, because this cluster has only 2" in site.trivet(*form[:3])
        stack.enter_context(running(*sentinels))
        wait_until(lambda: durability(site, addresses) == DURABLE, TIMEOUT_S, "the mode begins by itself")
        assert "no failover loses" in site.trivet(*form)
        assert durability(site, addresses) == DURABLE
        assert all("replication-mode sync" in (node.directory / "node.conf").read_text() for node in nodes)
        site.trivet(*form, "--no-sync")
        for node in nodes:
            node.stop()
            node.start()
        assert "has replication-mode async" in site.trivet(*form)
        assert durability(site, addresses) == LIKE_REDIS
