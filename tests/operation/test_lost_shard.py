"""A shard waits for its data or has lost them: what the commands say, and the way out that they name."""

import contextlib
import json
import re
import shlex
import shutil

import pytest

from tests.operation.site import TIMEOUT_S, Site, contents
from tests.support.manual import examples
from tests.support.processes import wait_until
from trivet_wire.addresses import parse_address
from trivet_wire.connection import ErrorReply
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long


@pytest.fixture
def site(tmp_path):
    with contextlib.closing(Site(tmp_path)) as site:
        yield site


def fill(site, *options):
    """Return the nodes of the first shard, and the keys of the others."""
    site.up("--port", 0, "--sentinel-port", 0, "--down-after-ms", 2000, *options)
    site.wait_until_settled()
    with site.client() as client:
        site.write(client, 100)
    primary = site.primaries()[0]
    addresses = [primary.address, *(node.address for node in site.replicas() if node.primary_id == primary.id)]
    slots = set(primary.owned_slots())
    others = {key: value for key, value in site.expected.items() if key_slot(key) not in slots}
    return [site.plan.find_server(str(address)) for address in addresses], others


def assert_served(site, expected):
    with site.client() as client:
        assert contents(client) == expected
        site.expected = expected
        site.write(client, 100)
    site.compare()


def test_the_other_shards_take_the_slots_of_a_lost_one(site):
    [command] = examples("docs/operation.md", "sh", "Give up a lost shard")
    [lost], others = fill(site, "--replicas", 0, "--sentinels", 0)
    site.trivet("kill", lost.name, "--dir", site.folder)
    site.follow(command, {7000: lost.port, 7001: site.plan.nodes[1].port})
    assert_served(site, others)
    assert "started again: nothing" in site.up()


@pytest.mark.parametrize("mode", ["--no-sync", pytest.param("--sync", marks=pytest.mark.release)])
def test_up_names_the_command_that_rebuilds_an_emptied_shard(site, mode):
    emptied, others = fill(site, "--primaries", 2, mode)
    site.trivet("down", "--dir", site.folder)
    for node in emptied:
        shutil.rmtree(site.folder / node.name)
    refusal = site.trivet("up", "--detach", "--dir", site.folder, status=1)
    site.trivet(*shlex.split(re.search("`trivet (cluster give-up-shard .*?)`", refusal)[1]), "--yes")
    site.up()
    assert [len(site.primaries()), len(site.replicas()), len(site.plan.nodes)] == [2, 2, 4]
    assert [len(site.call(each.address, "SENTINEL", "MASTERS")) for each in site.plan.sentinels] == [2, 2, 2]
    assert_served(site, others)


def test_status_and_check_say_what_a_shard_waits_for(site):
    (primary, replica), _ = fill(site, "--primaries", 2, "--no-sync")
    wait_until(
        lambda: len({site.call(node.address, "DBSIZE") for node in (primary, replica)}) == 1, TIMEOUT_S, "a copy"
    )
    site.trivet("down", "--dir", site.folder)
    for server in site.plan.servers:
        if server != primary:
            site.trivet("restart", server.name, "--dir", site.folder)
    sentence = rf"a shard waits for {primary.address}: .* send `(.*)` to the sentinel (\S+)"
    wait_until(lambda: re.search(sentence, site.trivet("status", "--dir", site.folder, status=1)), TIMEOUT_S, "a wait")
    command, sentinel = re.search(sentence, site.trivet("cluster", "check", "--dir", site.folder, status=2)).groups()
    site.call(parse_address(sentinel), *command.split())
    wait_until(lambda: site.call(replica.address, "ROLE")[0] == b"master", TIMEOUT_S, "the replica takes over")
    assert_served(site, site.expected)


def test_by_default_a_shard_waits_for_its_only_member_until_up_starts_it(site):
    (primary, replica), _ = fill(site, "--primaries", 1)
    site.trivet("kill", replica.name)
    with site.client() as client:
        site.write(client, 10)
    site.trivet("kill", primary.name)
    site.trivet("restart", replica.name)
    sentence = f"a shard waits for {primary.address}"
    wait_until(lambda: sentence in site.trivet("status", status=1), TIMEOUT_S, "a wait")
    assert sentence in site.trivet("cluster", "check", status=2)
    site.up()
    assert_served(site, site.expected)


def test_without_a_cluster_check_reports_data_that_are_out_of_service(site):
    site.create("--no-cluster", "--sentinels", 0)
    primary, replica = site.plan.nodes
    site.call(primary.address, "SET", "key", "old")
    wait_until(lambda: site.call(replica.address, "DBSIZE") == 1, TIMEOUT_S, "a copy")
    site.trivet("pause", replica.name, "--dir", site.folder)
    site.trivet("kill", primary.name, "--dir", site.folder)
    shutil.rmtree(site.folder / primary.name)
    site.trivet("restart", primary.name, "--dir", site.folder)

    def has_written():
        with contextlib.suppress(OSError, ErrorReply):
            return site.call(primary.address, "SET", "other", "new")

    wait_until(has_written, TIMEOUT_S, "the empty primary accepts a write")
    site.trivet("resume", replica.name, "--dir", site.folder)

    def is_reported():
        # Which of the two writes is out of service depends on how soon the replica is back.
        return re.search(
            "waits-for-data|replaced-data", site.trivet("cluster", "check", "--dir", site.folder, status=None)
        )

    wait_until(is_reported, TIMEOUT_S, "check names the missing data")


def test_the_tools_tell_working_nodes_from_a_lost_one(site):
    (primary, replica), _ = fill(site, "--primaries", 2, "--sentinels", 0, "--no-sync")
    name = site.call(primary.address, "CLUSTER", "MYID").decode()[:8]
    site.trivet("kill", primary.name, "--dir", site.folder)
    shutil.rmtree(site.folder / primary.name)
    site.trivet("restart", primary.name, "--dir", site.folder)

    def knows_the_loss():
        has_no_address = b"noaddr" in site.call(replica.address, "CLUSTER", "NODES")
        return has_no_address and b"cluster_state:fail" in site.call(replica.address, "CLUSTER", "INFO")

    wait_until(knows_the_loss, TIMEOUT_S, "the loss")
    rows = json.loads(site.trivet("status", "--json", "--dir", site.folder, status=1))["servers"]
    (row,) = [each for each in rows if each["name"] == replica.name]
    assert (row["serves"], row["state"].removesuffix(", waits")) == (f"of {name}", "up, cluster down")
    assert "127.0.0.1:0" not in site.trivet("cluster", "check", replica.address, status=2)


def test_a_backup_in_the_primarys_directory_is_named_and_can_be_restored(site, tmp_path):
    site.create("--no-cluster", "--sentinels", 0, "--set", "replica-recovery-wait=5000")
    primary, replica = site.plan.nodes
    directory = site.folder / primary.name
    site.call(primary.address, "SET", "key", "saved")
    site.trivet("backup", primary.address, tmp_path / "backup")
    site.call(primary.address, "FLUSHALL")
    wait_until(lambda: site.call(replica.address, "DBSIZE") == 0, TIMEOUT_S, "the deletion")
    site.trivet("down", "--dir", site.folder)
    shutil.rmtree(directory / "appendonlydir")
    shutil.copy(tmp_path / "backup/shard-1.rdb", directory / "dump.rdb")
    for node in (replica, primary):
        site.trivet("restart", node.name, "--dir", site.folder)
    name = wait_until(lambda: next(directory.glob("replaced-*"), None), TIMEOUT_S, "the file").name
    site.up()
    assert name in site.trivet("status", "--dir", site.folder, status=None)
    assert name in site.trivet("cluster", "check", "--dir", site.folder, status=None)
    site.trivet("restore", directory / name, primary.address, "--flush")
    assert site.call(primary.address, "GET", "key") == b"saved"


@pytest.mark.release
def test_a_replica_finishes_the_snapshot_of_a_primary_that_has_died(site):
    site.create("--no-cluster", "--no-sync", "--set", "repl-backlog-size=16384")
    primary, replica = site.plan.nodes
    write = "for n = 1, ARGV[1] do redis.call('SET', n, n) end"
    site.call(primary.address, "EVAL", write, 0, 1000)
    wait_until(lambda: site.call(replica.address, "DBSIZE") == 1000, TIMEOUT_S, "a copy")
    site.call(replica.address, "CONFIG", "SET", "key-load-delay", 2500)
    site.trivet("pause", replica.name, "--dir", site.folder)
    site.call(primary.address, "CLIENT", "KILL", "TYPE", "replica")
    site.call(primary.address, "EVAL", write, 0, 4000)
    site.trivet("resume", replica.name, "--dir", site.folder)
    wait_until(lambda: b"\nloading:1" in site.call(replica.address, "INFO"), TIMEOUT_S, "the load")
    site.trivet("kill", primary.name, "--dir", site.folder)
    wait_until(lambda: site.call(replica.address, "ROLE")[0] == b"master", TIMEOUT_S, "the replica takes over")
    assert site.call(replica.address, "DBSIZE") == 4000
