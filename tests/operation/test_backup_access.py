"""`trivet backup` where no primary serves directly: behind a proxy, and while a shard waits for its sentinels."""

import os
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from tests.operation.site import TIMEOUT_S, Site
from tests.support.processes import wait_until
from trivet_deploy.model.info import is_waiting
from trivet_deploy.servers.launcher.plan import ServerPlan
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with closing(Site(tmp_path, "secret")) as site:
        yield site


def info_of(site: Site, node: ServerPlan) -> dict[str, str]:
    with suppress(OSError):
        return info_fields(site.call(node.address, "INFO", "replication"))
    return {}


def wait_until_waiting(site: Site, node: ServerPlan) -> None:
    wait_until(lambda: is_waiting(info_of(site, node)), TIMEOUT_S, f"{node.name} waits")


def kill(site: Site, *servers: ServerPlan) -> None:
    for server in servers:
        site.trivet("kill", server.name)


def restart(site: Site, *servers: ServerPlan) -> None:
    for server in servers:
        site.trivet("restart", server.name)


def test_a_backup_and_a_restore_pass_through_the_proxy(site: Site, tmp_path: Path) -> None:
    site.create("--no-cluster", "--proxy")
    proxy, value = site.plan.proxies[0].address, os.urandom(3_000_000)
    site.call(proxy, "MSET", "large", value, "small", 1)
    site.call(proxy, "ACL", "SETUSER", "shop", "on", ">word")
    assert "Saved 2 keys" in site.trivet("backup", proxy, tmp_path / "backup")
    site.call(proxy, "FLUSHALL")
    site.call(proxy, "ACL", "DELUSER", "shop")
    assert "lacks these users of the backup: shop." in site.trivet("restore", tmp_path / "backup", proxy)
    assert "Created these users: shop." in site.trivet("restore", "--only-users", tmp_path / "backup", proxy)
    assert all(site.call(node.address, "ACL", "USERS") == [b"default", b"shop"] for node in site.plan.nodes)
    assert site.call(proxy, "MGET", "large", "small") == [value, b"1"]
    site.call(proxy, "ACL", "SETUSER", "default", "-psync")
    assert "NOPERM" in site.trivet("backup", proxy, tmp_path / "refused", status=1)


@pytest.mark.parametrize("has_restarted", [True, pytest.param(False, marks=pytest.mark.release)])
def test_a_primary_that_waits_for_its_sentinels_is_saved(site: Site, tmp_path: Path, has_restarted: bool) -> None:
    site.password = "" if has_restarted else "secret"
    site.create("--no-cluster", "--proxy", "--down-after-ms", 2000)
    (primary, replica), proxy = site.plan.nodes, site.plan.proxies[0]
    site.call(proxy.address, "MSET", "a", 1, "b", 2)
    kill(site, *site.plan.sentinels, replica)
    if has_restarted:
        kill(site, primary)
        restart(site, primary)
    else:
        with suppress(OSError, EOFError):
            site.call(primary.address, "GET", "a")
    wait_until_waiting(site, primary)
    before = info_of(site, primary)
    for server in (primary, proxy):
        output = site.trivet("backup", server.address, tmp_path / server.name, "--timeout", 0)
        assert "Saved 2 keys" in output
        assert f"Warning: {server.address} serves no keys" in output
        assert (tmp_path / server.name / "users.acl").exists()
    after = info_of(site, primary)
    assert [name for name in ("master_replid", "master_repl_offset", "sync_state") if before[name] != after[name]] == []
    restart(site, replica, *site.plan.sentinels)
    assert site.call(proxy.address, "INCR", "b") == 3


@pytest.mark.release
def test_a_cluster_with_a_waiting_shard_is_saved(site: Site, tmp_path: Path) -> None:
    site.create()
    site.wait_until_settled()
    with site.client() as client:
        site.write(client, 100)
    primary = site.plan.nodes[0]
    kill(site, *site.plan.sentinels, primary)
    restart(site, primary)
    wait_until_waiting(site, primary)
    output = site.trivet("backup", site.plan.nodes[1].address, tmp_path / "backup", "--timeout", 20)
    assert "Saved 100 keys" in output
    assert f"Warning: {primary.address} serves no keys" in output


@pytest.mark.release
def test_a_waiting_primary_is_not_saved_if_its_successor_answers(site: Site, tmp_path: Path) -> None:
    site.create("--no-cluster", "--down-after-ms", 2000)
    former, successor = site.plan.nodes
    kill(site, former)
    wait_until(lambda: info_of(site, successor).get("sync_members") == "1", TIMEOUT_S, "the replica has taken over")
    site.call(successor.address, "SET", "later", 1)
    kill(site, *site.plan.sentinels)
    # Without this right, the former primary cannot learn from its successor that it was replaced.
    site.call(successor.address, "CONFIG", "SET", "acl-shared", "no", "server-secret", "")
    site.call(successor.address, "ACL", "SETUSER", "default", "-replconf")
    restart(site, former)
    wait_until_waiting(site, former)
    output = site.trivet("backup", former.address, tmp_path / "backup", "--timeout", 1, status=1)
    assert f"{successor.address} has replaced" in output
