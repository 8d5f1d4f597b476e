"""A change of a user lasts."""

import contextlib

import pytest

from tests.operation.site import Site
from tests.support.processes import start_sentinel, start_trivet_node, wait_until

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


@pytest.mark.xfail(strict=True, reason="users are not replicated")
def test_a_replica_loses_a_user_that_its_primary_has_deleted(tmp_path):
    with start_trivet_node(tmp_path / "one") as primary, start_trivet_node(tmp_path / "two") as replica:
        replica.call("REPLICAOF", *primary.address)
        for node in (primary, replica):
            node.call("ACL", "SETUSER", "former")
        wait_until(lambda: b"state=online" in primary.call("INFO"), 60, "the replica follows")
        primary.call("ACL", "DELUSER", "former")
        primary.call("SET", "later", "write")
        wait_until(lambda: replica.call("EXISTS", "later") == 1, 60, "the replica has the later write")
        assert replica.call("ACL", "USERS") == [b"default"]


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
