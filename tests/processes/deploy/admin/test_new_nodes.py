"""What `trivet cluster` checks and copies before a node joins."""

import pytest
from click.testing import CliRunner

from tests.releases.servers import running, server_of
from tests.releases.versions import CHECKOUT
from tests.support.cluster_processes import is_ok, start_node
from tests.support.clusters import form_cluster
from tests.support.processes import HOST, wait_until
from trivet_deploy.admin.cluster import atomic
from trivet_deploy.cli.cluster import cluster

pytestmark = pytest.mark.long

LIBRARY = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)"
OPTIONS = ("--cluster-node-timeout", "15000", "--cluster-secret", "sesame")


@pytest.fixture
def member(tmp_path):
    with start_node(tmp_path, *OPTIONS) as node:
        form_cluster([node])
        assert node.call("FUNCTION", "LOAD", LIBRARY) == b"shop"
        assert node.call("SET", "key", "value") == b"OK"
        yield node


def trivet(*arguments, status=0):
    words = [each if isinstance(each, str) else f"{HOST}:{each.port}" for each in arguments]
    result = CliRunner().invoke(cluster, [*words, "--yes"], catch_exceptions=False)
    assert result.exit_code == status, result.output
    assert "sesame" not in result.output
    return result.output


def test_a_user_who_may_not_read_passwords_is_told_the_right(member, tmp_path):
    member.call("ACL", "SETUSER", "default", "-acl|setuser")
    with start_node(tmp_path, *OPTIONS) as new:
        assert "the right +acl|setuser" in trivet("add-node", new, member, status=1)


def test_nodes_that_do_not_fit_stay_outside(member, tmp_path):
    for options, reason in {
        ("--cluster-databases", "4"): "Start it with `cluster-databases 1`",
        ("--cluster-secret", "sesame-2"): "another cluster-secret",
        ("--masterauth", "sesame"): "cannot log in",
        ("--maxmemory", "1"): "Raise the maxmemory",
    }.items():
        with start_node(tmp_path, *options) as new:
            assert reason in trivet("replace-node", member, new, member, status=1)
    with start_node(tmp_path) as new:
        new.call("FUNCTION", "LOAD", LIBRARY.replace("42", "43"))
        assert "different versions of the library shop" in trivet("add-node", new, member, status=1)
    assert "cannot replace itself" in trivet("replace-node", member, member, member, status=1)
    assert b"cluster_known_nodes:1" in member.call("CLUSTER", "INFO")


def test_a_node_whose_secret_is_the_password_joins_nodes_without_a_secret(tmp_path):
    login = ("--cluster-node-timeout", "15000", "--requirepass", "sesame", "--masterauth", "sesame")
    with start_node(tmp_path) as member, start_node(tmp_path, "--cluster-secret", "sesame") as new:
        form_cluster([member])
        assert "requires a cluster-secret" in trivet("add-node", new, member, "--replica-of", member, status=1)
        for node in (member, new):
            node.call("CONFIG", "SET", *(word.removeprefix("--") for word in login))
        trivet("add-node", new, member, "--replica-of", member, "--password", "sesame")


@pytest.mark.release
def test_a_node_keeps_what_it_got_and_an_interrupted_replacement_continues(member, tmp_path):
    member.call("ACL", "SETUSER", "shop", "on", ">pw", "+get")
    with running(server_of(CHECKOUT, "node", tmp_path, "cluster-enabled yes", "appendfsync always")) as (new,):
        plan = trivet("replace-node", member, new, member, "--dry-run")
        assert "gets the users shop" in plan
        assert "keeps its own `appendfsync always`" in plan
        assert new.call("ACL", "USERS") == [b"default"]
        trivet("add-node", new, member, "--replica-of", member)
        new.stop()
        new.start()
        assert " gets " not in trivet("replace-node", member, new, member)
        assert new.call("AUTH", "shop", "pw") == b"OK"
        assert new.call("GET", "key") == b"value"


def test_a_node_that_cannot_write_its_acl_file_joins_with_a_warning(member, tmp_path):
    for name in ("shop", "stock"):
        member.call("ACL", "SETUSER", name, "on", ">pw", "+get")
    file = tmp_path / "secret" / "users.acl"
    file.parent.mkdir()
    file.touch()
    with start_node(tmp_path, *OPTIONS, "--aclfile", str(file)) as new:
        # Permissions would not stop root.
        file.parent.rename(tmp_path / "away")
        output = trivet("add-node", new, member, "--replica-of", member)
        assert "cannot save the copied settings and users: ERR There was an error trying to save the ACLs" in output
        assert new.call("ACL", "USERS") == [b"default", b"shop", b"stock"]


def test_rebalancing_brings_the_functions(member, tmp_path):
    with start_node(tmp_path, *OPTIONS) as new:
        new.call("CLUSTER", "MEET", HOST, member.port)
        wait_until(lambda: member.call("CLUSTER", "NODES").count(b"master") == 2, 60, "the node has joined")
        trivet("rebalance", member, "--weight", f"{HOST}:{new.port}=0.05")
        assert new.call("FCALL", "answer", 0) == 42


@pytest.mark.parametrize("command", ["add-node", "rebalance"])
def test_a_command_fails_if_its_target_dies_before_it_has_a_slot(member, tmp_path, monkeypatch, command):
    move_slots = atomic.move_slots

    async def kill_and_move(*arguments):
        new.kill()
        member.call("CONFIG", "SET", "cluster-node-timeout", 500)
        await move_slots(*arguments)

    monkeypatch.setattr(atomic, "move_slots", kill_and_move)
    with start_node(tmp_path, *OPTIONS) as new:
        if command == "rebalance":
            new.call("CLUSTER", "MEET", HOST, member.port)
            wait_until(lambda: member.call("CLUSTER", "NODES").count(b"master") == 2, 60, "the node has joined")
        output = trivet(command, *([new] if command == "add-node" else []), member, status=1)
        assert f"{HOST}:{new.port} should get slots" in output
        assert member.call("GET", "key") == b"value"


@pytest.mark.release
@pytest.mark.parametrize("command", ["add-node", "rebalance"])
def test_a_command_continues_if_its_target_hands_over_to_a_new_replica(member, tmp_path, monkeypatch, command):
    move_slots, steps = atomic.move_slots, []

    def hand_over():
        late.call("CLUSTER", "MEET", HOST, member.port)
        late_id, new_id = late.call("CLUSTER", "MYID"), new.call("CLUSTER", "MYID")
        wait_until(lambda: late.call("CLUSTER", "REPLICATE", new_id) == b"OK", 60, "the replica knows the target")
        for node in (member, new):
            wait_until(lambda node=node: late_id in str(node.call("CLUSTER", "REPLICAS", new_id)).encode(), 60, "news")
        wait_until(lambda: b"master_link_status:up" in late.call("INFO"), 60, "the replica has the data")
        wait_until(lambda: is_ok(late), 60, "the replica knows all slots")
        assert late.call("CLUSTER", "FAILOVER", "TAKEOVER") == b"OK"
        wait_until(lambda: b"role:slave" in new.call("INFO"), 60, "the failover")

    async def hand_over_and_move(*arguments):
        steps.append(arguments)
        if len(steps) == 2:
            hand_over()
        await move_slots(*arguments)

    monkeypatch.setattr(atomic, "move_slots", hand_over_and_move)
    with start_node(tmp_path, *OPTIONS) as new, start_node(tmp_path, *OPTIONS) as late:
        if command == "rebalance":
            new.call("CLUSTER", "MEET", HOST, member.port)
            wait_until(lambda: member.call("CLUSTER", "NODES").count(b"master") == 2, 60, "the node has joined")
        trivet(command, *([new] if command == "add-node" else []), member)
        ranges = late.call("CLUSTER", "SLOTS")
        assert sum(last - first + 1 for first, last, owner, *_ in ranges if owner[1] == late.port) == 8192
