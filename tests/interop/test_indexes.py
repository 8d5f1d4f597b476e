"""Search indexes in real processes: restarts, backups, and redis-server, which passes the definitions by."""

import pytest
from click.testing import CliRunner

from tests.support.indexed_node import COUNT, CREATE
from tests.support.processes import HOST, start_redis_server, start_trivet_node, wait_until
from tests.support.servers import caught_up, replicate
from trivet_deploy.cli.group import trivet

pytestmark = pytest.mark.long

FILL = "for i = 1, ARGV[1] do redis.call('HSET', 'doc:' .. i, 'tag', 'red', 'v', 'abcd') end"
VECTOR = "v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"


@pytest.mark.parametrize("append_only", ["no", "yes"])
def test_a_search_after_a_restart_is_whole_and_redis_loads_the_files(tmp_path, append_only):
    options = ("--dir", str(tmp_path), "--appendonly", append_only, "--appendfsync", "always")
    with start_trivet_node(tmp_path, *options) as node:
        node.call("EVAL", FILL, 0, 3000)
        assert node.call(*CREATE.split(), *VECTOR.split()) == b"OK"
        node.call("SAVE")
        node.kill()
        node.start()
        assert node.call(*COUNT.split(), "TIMEOUT", 0) == [3000]
    with start_redis_server(tmp_path, *options) as other:
        assert other.call("DBSIZE") == 3000


def test_a_replica_that_is_redis_keeps_the_same_keys_and_passes_changes_on(tmp_path):
    with (
        start_trivet_node(tmp_path / "a") as primary,
        start_redis_server(tmp_path / "b") as middle,
        start_trivet_node(tmp_path / "c") as last,
    ):
        primary.call("FT.CREATE", "early", "PREFIX", 1, "doc:1", "SCHEMA", "tag", "TAG")
        replicate(middle, primary.port)
        replicate(last, middle.port)
        primary.call("EVAL", FILL, 0, 20)
        primary.call(*CREATE.split())
        primary.call("FT.DROPINDEX", "early", "DD")
        wait_until(lambda: caught_up(primary, last), 30, "the replicas follow")
        assert (middle.call("DBSIZE"), last.call(*COUNT.split())) == (9, [9])
        middle.call("REPLICAOF", "NO", "ONE")
        assert "unknown command 'FT.SEARCH'" in str(middle.call(*COUNT.split()))


def test_a_backup_restores_indexes_where_the_target_has_search(tmp_path):
    def run(*arguments):
        result = CliRunner().invoke(trivet, list(map(str, arguments)), catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return " ".join(result.output.split())

    backup = tmp_path / "backup"
    with start_trivet_node(tmp_path / "a") as node, start_redis_server(tmp_path / "b") as other:
        node.call("EVAL", FILL, 0, 20)
        node.call(*CREATE.split())
        node.call("FT.ALIASADD", "other", "docs")
        run("backup", f"{HOST}:{node.port}", backup)
        for option in ("--flush", "--replace"):
            assert "Created 1 search indexes." in run("restore", backup, f"{HOST}:{node.port}", option)
            assert node.call(*COUNT.replace("docs", "other").split()) == [20]
        assert "The search index docs is not restored" in run("restore", backup, f"{HOST}:{other.port}")
        assert other.call("DBSIZE") == 20
