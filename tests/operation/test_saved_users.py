"""A change of a user lasts."""

import contextlib
import sys

import pytest

from tests.operation.site import Site
from tests.support.processes import start_sentinel, start_server, start_trivet_node, wait_until

pytestmark = pytest.mark.long


def test_trivet_up_keeps_changes_of_users(tmp_path):
    with contextlib.closing(Site(tmp_path)) as site:
        up = "up", "--detach", "--dir", site.folder
        site.trivet(*up, "--no-cluster", "--replicas=0", "--sentinels=0", "--port=0")
        [node] = site.plan.nodes
        for request in ("ACL SETUSER former on nopass", "CONFIG REWRITE", "ACL DELUSER former", "ACL SETUSER new"):
            site.call(node.address, *request.split())
        site.trivet("down", "--dir", site.folder)
        site.trivet(*up)
        assert site.call(site.plan.nodes[0].address, "ACL", "USERS") == [b"default", b"new"]


def test_a_replica_without_voters_has_its_own_users_as_in_redis(tmp_path):
    with start_trivet_node(tmp_path / "one") as primary, start_trivet_node(tmp_path / "two") as replica:
        replica.call("REPLICAOF", *primary.address)
        for node in (primary, replica):
            node.call("ACL", "SETUSER", "former")
        wait_until(lambda: b"state=online" in primary.call("INFO"), 60, "the replica follows")
        primary.call("ACL", "DELUSER", "former")
        primary.call("SET", "later", "write")
        wait_until(lambda: replica.call("EXISTS", "later") == 1, 60, "the replica has the later write")
        assert replica.call("ACL", "USERS") == [b"default", b"former"]


@pytest.mark.parametrize("kind", ["node", "sentinel"])
def test_a_server_with_an_acl_file_keeps_changes_of_users(tmp_path, kind):
    file = tmp_path / "users.acl"
    file.write_text("user former on nopass\n")
    is_node = kind == "node"
    with (
        start_trivet_node(tmp_path, "--aclfile", str(file)) if is_node else start_sentinel(tmp_path, f"aclfile {file}")
    ) as server:
        assert server.call("ACL", "DELUSER", "former") == 1
        server.kill()
        server.start()
        assert server.call("ACL", "USERS") == [b"default"]


def test_a_change_of_a_user_saves_no_other_setting(tmp_path):
    file = tmp_path / "own.conf"
    file.write_text("aclfile-auto-save yes\n")
    with start_server([sys.executable, "-m", "trivet_node", str(file)], tmp_path) as node:
        file.write_text("aclfile-auto-save yes\nmaxmemory 2gb\n")
        assert node.call("CONFIG", "SET", "timeout", "77") == b"OK"
        assert node.call("ACL", "SETUSER", "new") == b"OK"
        assert node.call("CONFIG", "SET", "requirepass", "word") == b"OK"
        lines = [line for line in file.read_text().splitlines() if line and not line.startswith("#")]
    assert [line.split()[0] for line in lines] == ["aclfile-auto-save", "maxmemory", "user", "requirepass"]
    assert "maxmemory 2gb" in lines


@pytest.mark.parametrize("saves", [True, False])
def test_a_sentinel_can_run_with_an_acl_file_that_it_cannot_write(tmp_path, saves):
    file = tmp_path / "secret" / "users.acl"
    file.parent.mkdir()
    file.write_text("user former on nopass\n")
    with start_sentinel(tmp_path, f"aclfile {file}\n" + ("" if saves else "aclfile-auto-save no")) as sentinel:
        # Permissions would not stop root.
        file.parent.rename(tmp_path / "away")
        reply = sentinel.call("ACL", "DELUSER", "former")
        assert "set aclfile-auto-save no" in str(reply) if saves else reply == 1
        assert sentinel.call("ACL", "USERS") == [b"default"]
