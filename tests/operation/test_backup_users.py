"""The users in a backup, and `trivet restore --only-users`."""

import json
import shlex
import stat
from contextlib import closing

import pytest

from tests.operation.backups import at, trivet
from tests.operation.site import Site
from tests.support.processes import start_trivet_node

pytestmark = pytest.mark.long

SHOP = ("on", ">sesame", "~shop:*", "&news", "+@all", "-@dangerous", "(%R~a* +get)", "(~c) +set)")


@pytest.fixture
def node(tmp_path):
    with start_trivet_node(tmp_path) as running:
        running.call("SET", "key", 1)
        assert running.call("ACL", "SETUSER", "shop", *SHOP) == b"OK"
        yield running


def test_users_come_back_only_on_request(node, tmp_path):
    backup = tmp_path / "backup"
    node.call("ACL", "SETUSER", b"caf\xe9", "off")
    node.call("ACL", "SETUSER", "kept", "on", ">old")
    trivet("backup", at(node), backup)
    assert b"sesame" not in (backup / "users.acl").read_bytes()
    assert stat.S_IMODE((backup / "users.acl").stat().st_mode) == 0o600
    assert "users" not in trivet("restore", backup, at(node), "--flush")

    node.call("ACL", "SETUSER", "kept", "resetpass", ">new")
    node.call("ACL", "SETUSER", "default", "-lolwut")
    expected = node.call("ACL", "LIST")
    node.call("ACL", "DELUSER", "shop", b"caf\xe9")
    output = trivet("restore", backup, at(node), "--flush")
    assert "lacks these users of the backup: caf\\xe9, shop." in output
    _, *command = shlex.split(output.splitlines()[-1])
    assert "Would create these users: caf\\xe9, shop." in trivet(*command, "--dry-run")
    assert node.call("ACL", "USERS") == [b"default", b"kept"]
    node.call("DEL", "key")
    assert "Created these users: caf\\xe9, shop." in trivet(*command)
    assert (node.call("ACL", "LIST"), node.call("DBSIZE")) == (expected, 0)
    assert "Created no user." in trivet(*command)
    assert "writes no data" in trivet(*command, "--flush", status=2)
    assert "needs one folder" in trivet("restore", "--only-users", backup / "shard-1.rdb", at(node), status=2)


def test_a_user_without_the_rights_for_users(node, tmp_path):
    node.call("ACL", "SETUSER", "saver", "on", ">word", "~*", "+@all", "-acl")
    login = ("--user", "saver", "--password", "word")
    assert "the backup lacks the users" in trivet("backup", at(node), tmp_path / "without", *login)
    # Earlier releases have written the same files.
    assert sorted(path.name for path in (tmp_path / "without").iterdir()) == ["manifest.json", "shard-1.rdb"]
    assert "users" not in json.loads((tmp_path / "without/manifest.json").read_text())
    assert "Restored 1 keys" in trivet("restore", tmp_path / "without", at(node), "--flush")
    assert "has no users" in trivet("restore", "--only-users", tmp_path / "without", at(node), status=1)

    trivet("backup", at(node), tmp_path / "with")
    node.call("ACL", "DELUSER", "shop")
    assert "were not compared" in trivet("restore", tmp_path / "with", at(node), "--flush", *login)
    command = ("restore", "--only-users", tmp_path / "with", at(node), *login)
    assert "NOPERM" in trivet(*command, status=1)
    node.call("ACL", "SETUSER", "saver", "+acl|list", "+acl|getuser")
    assert "NOPERM" in trivet(*command, status=1)


def test_a_damaged_file_creates_no_user(node, tmp_path):
    trivet("backup", at(node), tmp_path / "backup")
    node.call("ACL", "DELUSER", "shop")
    file = tmp_path / "backup/users.acl"
    file.write_bytes(file.read_bytes().replace(b"-@dangerous", b"+@dangerous"))
    assert "sha256" in trivet("restore", "--only-users", file.parent, at(node), status=1)
    assert "were not compared" in trivet("restore", file.parent, at(node), "--flush")
    assert node.call("ACL", "USERS") == [b"default"]


@pytest.mark.parametrize("are_shared", [True, False])
def test_all_nodes_get_the_users(node, tmp_path, are_shared):
    node.call("ACL", "SETUSER", "changed", "on", ">old")
    trivet("backup", at(node), tmp_path / "backup")
    with closing(Site(tmp_path, "secret")) as site:
        site.create("--no-cluster", *([] if are_shared else ["--set", "acl-shared=no"]))
        primary, replica = site.plan.nodes
        site.call(primary.address, "ACL", "SETUSER", "changed", "on", ">new")
        before = site.call(primary.address, "ACL", "GETUSER", "changed")
        command = ("restore", "--only-users", tmp_path / "backup", primary.address)
        output = site.trivet(*command)
        assert "Created these users: shop." in output
        assert ("some nodes lack the users changed" in output) != are_shared
        for each in (primary, replica):
            assert site.call(each.address, "ACL", "GETUSER", "shop") == node.call("ACL", "GETUSER", "shop")
        found = [site.call(each.address, "ACL", "GETUSER", "changed") for each in (primary, replica)]
        assert found == [before, before if are_shared else None]

        site.call(primary.address, "ACL", "DELUSER", "shop")
        site.trivet("kill", replica.name)
        output = site.trivet(*command, status=0 if are_shared else 1)
        assert "Created these users: shop." in output
        assert str(replica.address) in output
