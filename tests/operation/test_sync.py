"""The tools on a used cluster that has switched to synchronous replication."""

import json
import re

import pytest

from tests.operation.site import TIMEOUT_S, Site, used_site
from tests.support.processes import free_ports, wait_until

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with used_site(tmp_path_factory.mktemp("site"), "--primaries", 2, "--no-sync", password="sesame") as used:
        with used.writes():
            assert "no failover loses" in used.trivet("cluster", "replication", "sync")
        yield used


def copies(site):
    servers = json.loads(site.trivet("status", "--json", status=None))["servers"]
    return sorted(len(server["members"]) for server in servers if server["role"] == "primary")


def change(site, *arguments):
    with site.writes():
        site.trivet("cluster", *arguments, site.address, "--yes")
    site.wait_until_settled()
    site.compare()


def test_the_tools_show_members_and_their_wait(site):
    assert copies(site) == [2, 2]
    with site.writes():
        # The wait is shown only if a write falls between the two samples.
        row = r"primary +\d+ +2 +[\d.]+ ms"
        wait_until(lambda: re.search(row, site.trivet("top", "--once")), TIMEOUT_S, "top shows the wait")
    assert "no problems" in site.trivet("cluster", "check", "--ignore", "one-host")


def test_up_switches_a_running_cluster_both_ways(site):
    with site.writes():
        assert "can lose" in site.up("--no-sync")
        assert copies(site) == [0, 0]
        assert "no failover loses" in site.up("--sync")
    assert copies(site) == [2, 2]
    site.compare()


@pytest.mark.release
def test_the_mode_stays_after_a_move_to_other_ports(site):
    site.trivet("down")
    site.up("--port", free_ports(4), "--sentinel-port", free_ports(3))
    assert copies(site) == [2, 2]
    site.fail_over(site.replicas()[0].address)
    site.compare()


@pytest.mark.release
def test_a_backup_is_restored(site, tmp_path):
    site.trivet("backup", site.address, tmp_path / "backup", "--consistent")
    site.trivet("restore", tmp_path / "backup", site.address, "--flush")
    site.compare()


@pytest.mark.release
def test_a_shard_is_added_and_removed(site):
    new = site.start_empty_node()
    change(site, "add-node", new)
    wait_until(lambda: copies(site) == [1, 2, 2], TIMEOUT_S, "the new shard is synchronous")
    assert f"one-copy: only {new}" in site.trivet("cluster", "check", status=1)
    change(site, "remove-node", new)


@pytest.mark.parametrize("option", ["--sentinels=2", "--replicas=0", "--set=appendonly=no"])
def test_up_refuses_what_cannot_keep_the_promise(tmp_path, option):
    site = Site(tmp_path)
    output = site.trivet("up", "--sync", "--port", 0, "--dir", site.folder, option, status=1)
    assert "synchronous replication needs" in output
    assert not site.folder.exists()
