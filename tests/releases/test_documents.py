"""Release 0.5 and Redis 7.0 know no JSON. Beside them, a document is refused or stays, but is never lost."""

import subprocess

import pytest

from tests.releases.servers import TIMEOUT_S, running, server_of, upgrade, wait_until_follows
from tests.releases.versions import CHECKOUT, install
from tests.support.clusters import form_cluster
from tests.support.processes import HOST, require_redis_server, start_redis_server, start_trivet_node, wait_until
from tests.support.servers import info
from tests.support.voters import VotedShard, wait_for_count

pytestmark = pytest.mark.long

TEXT = b'{"a":[1,2]}'
USERS = {"reader": "+@read", "guest": "+@all -@write", "application": "+@read +@write -@dangerous", "sink": "+@write"}


@pytest.fixture(params=["redis", pytest.param("0.5", marks=pytest.mark.release)])
def start_old(request, tmp_path):
    """Returns a function that starts an old server with one option."""

    def start(name, value):
        if request.param == "redis":
            require_redis_server()
            return start_redis_server(tmp_path, f"--{name}", value)
        server = server_of(install(request.param), "node", tmp_path, f"{name} {value}")
        server.start()
        return server

    return start


def test_an_old_replica_confirms_no_document_and_gets_it_after_its_upgrade(tmp_path):
    servers = [server_of(version, "node", tmp_path) for version in (CHECKOUT, install("0.5"))]
    with running(*servers) as (primary, replica):
        replica.call("REPLICAOF", HOST, primary.port)
        wait_until_follows(replica, primary)
        assert primary.call("JSON.SET", "k", "$", TEXT) == b"OK"
        wait_until(lambda: "master_link_error" in info(replica), TIMEOUT_S, "the replica stops")
        replica.call("REPLICAOF", HOST, primary.port)
        wait_until(lambda: "module type ReJSON-RL" in replica.log(), TIMEOUT_S, "the replica refuses the snapshot")
        assert (info(replica)["slave_priority"], info(replica)["master_link_status"]) == ("0", "down")
        upgrade(replica)
        replica.call("REPLICAOF", HOST, primary.port)
        wait_until_follows(replica, primary)
        assert replica.call("JSON.GET", "k") == TEXT


@pytest.mark.release
def test_an_old_member_leaves_before_a_document_is_acknowledged(tmp_path):
    with VotedShard(tmp_path) as shard:
        shard.replica.kill()
        old = server_of(install("0.5"), "node", tmp_path, "appendonly yes", f"replicaof {HOST} {shard.primary.port}")
        (shard.replica,) = shard.enter_context(running(old))
        shard.begin()
        assert shard.primary.call("JSON.SET", "k", "$", TEXT) == b"OK"
        # Only a member can be promoted.
        assert (info(shard.primary)["sync_members"], info(old)["slave_priority"]) == ("1", "0")
        wait_for_count(shard.sentinels[0], "members", 1)
        shard.primary.kill()
        if shard.sentinels[0].call("SENTINEL", "FAILOVER", "m") == b"OK":
            wait_until(lambda: "-failover-abort" in shard.sentinels[0].log(), TIMEOUT_S, "the failover is given up")
        shard.primary.start()
        wait_until(lambda: shard.primary.call("JSON.GET", "k") == TEXT, TIMEOUT_S, "the primary serves again")
        assert info(old)["role"] == "slave"


def test_a_slot_with_a_document_does_not_move_to_an_old_node(tmp_path):
    servers = [server_of(version, "node", tmp_path, "cluster-enabled yes") for version in (CHECKOUT, install("0.5"))]
    with running(*servers) as (new, old):
        form_cluster([new])
        # The first and the last slot.
        keys = ("{06S}", "{39296}")
        assert [new.call("CLUSTER", "KEYSLOT", key) for key in keys] == [0, 16383]
        for key in keys:
            new.call("JSON.SET", key, "$", TEXT)
        command = [*CHECKOUT.trivet, "cluster", "add-node", f"{HOST}:{old.port}", f"{HOST}:{new.port}", "--yes"]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=2 * TIMEOUT_S)
        assert done.returncode == 1
        assert "module type ReJSON-RL cannot be loaded" in done.stderr
        assert [new.call("JSON.GET", key) for key in keys] == [TEXT, TEXT]
        assert old.call("DBSIZE") == 0


def test_migrate_keeps_a_document_that_an_old_server_refuses(tmp_path, start_old):
    with start_trivet_node(tmp_path) as new, start_old("appendonly", "no") as old:
        new.call("JSON.SET", "k", "$", TEXT)
        assert "replied with error: ERR Bad data format" in str(new.call("MIGRATE", HOST, old.port, "k", 0, 30_000))
        assert (new.call("JSON.GET", "k"), old.call("DBSIZE")) == (TEXT, 0)


def test_an_old_server_loads_the_acl_file_of_a_node_that_uses_no_documents(tmp_path, start_old):
    file = tmp_path / "users.acl"
    file.touch()
    with start_trivet_node(tmp_path, "--aclfile", str(file)) as new:
        for name, rules in USERS.items():
            assert new.call("ACL", "SETUSER", name, "~*", *rules.split()) == b"OK"
        assert new.call("ACL", "SAVE") == b"OK"
    with start_old("aclfile", str(file)) as old:
        assert [old.call("ACL", "DRYRUN", name, "GET", "k") == b"OK" for name in USERS] == [True, True, True, False]
