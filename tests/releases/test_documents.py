"""Redis 7.0 knows no JSON. Beside it, a document is refused or stays, but is never lost."""

import pytest

from tests.support.processes import HOST, start_redis_server, start_trivet_node

pytestmark = pytest.mark.long

TEXT = b'{"a":[1,2]}'
USERS = {"reader": "+@read", "guest": "+@all -@write", "application": "+@read +@write -@dangerous", "sink": "+@write"}


def test_migrate_keeps_a_document_that_an_old_server_refuses(tmp_path):
    with start_trivet_node(tmp_path) as new, start_redis_server(tmp_path) as old:
        new.call("JSON.SET", "k", "$", TEXT)
        assert "replied with error: ERR Bad data format" in str(new.call("MIGRATE", HOST, old.port, "k", 0, 30_000))
        assert (new.call("JSON.GET", "k"), old.call("DBSIZE")) == (TEXT, 0)


def test_an_old_server_loads_the_acl_file_of_a_node_that_uses_no_documents(tmp_path):
    file = tmp_path / "users.acl"
    file.touch()
    with start_trivet_node(tmp_path, "--aclfile", str(file)) as new:
        for name, rules in USERS.items():
            assert new.call("ACL", "SETUSER", name, "~*", *rules.split()) == b"OK"
        assert new.call("ACL", "SAVE") == b"OK"
    with start_redis_server(tmp_path, "--aclfile", str(file)) as old:
        assert [old.call("ACL", "DRYRUN", name, "GET", "k") == b"OK" for name in USERS] == [True, True, True, False]
