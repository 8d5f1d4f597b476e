"""`rename-command` renames and removes commands for clients, transactions, scripts and replicas."""

from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.processes import ServerProcess, start_trivet_node, wait_until
from tests.support.servers import replicate, running_servers, trivet_and_redis
from trivet_wire.config_text import words_of

pytestmark = pytest.mark.long

_OPTIONS: Final = (
    *("--rename-command", "FLUSHALL", ""),
    *("--rename-command", "CONFIG", "Secret-1"),
    *("--rename-command", "get", ""),
    *("--rename-command", "SET", "GET"),
    *("--rename-command", "EVAL", "run"),
)
_REQUESTS: Final = """
FLUSHALL
flushall async
Secret-1 GET timeout
secret-1 nothing
CONFIG GET timeout
GET k v
SET k v
get k
STRLEN k
EVAL 'return 1' 0
run "return redis.call('GET', 'k', 'w')" 0
run "return redis.pcall('FLUSHALL')" 0
run "return redis.pcall('set', 'a', 'b')" 0
COMMAND INFO SET
COMMAND LIST FILTERBY PATTERN [gs]et
COMMAND GETKEYS GET a b
COMMAND GETKEYS SET a b
"""


def _run(server: ServerProcess, line: str) -> str:
    return repr(server.call(*(words_of(line) or [])))


def test_clients_and_scripts_use_the_new_names(tmp_path: Path) -> None:
    with trivet_and_redis(tmp_path, *_OPTIONS) as (ours, real):
        for line in _REQUESTS.strip().splitlines():
            assert _run(ours, line) == _run(real, line), line


def test_replicas_with_the_same_names_get_all_writes(tmp_path: Path) -> None:
    with running_servers(tmp_path, "trivet", "trivet", "redis", options=_OPTIONS) as (primary, *replicas):
        for replica in replicas:
            replicate(replica, primary.port)
        assert primary.call("GET", "k", "v") == b"OK"
        assert primary.call("run", "return redis.call('GET', 'k2', 'abc')", 0) == b"OK"
        for replica in replicas:
            wait_until(lambda replica=replica: _lengths(replica) == [1, 3], 10, "the replica has both keys")


def test_a_replica_and_the_append_only_file_accept_the_original_names(tmp_path: Path) -> None:
    options = ("--rename-command", "SET", "", "--rename-command", "DEL", "remove")
    with (
        start_trivet_node(tmp_path, "--appendonly", "yes") as primary,
        start_trivet_node(tmp_path, *options) as replica,
    ):
        replicate(replica, primary.port)
        for request in (["SET", "k", "v"], ["SET", "gone", "v"], ["DEL", "gone"], ["SET", "k2", "abc"]):
            primary.call(*request)
        wait_until(lambda: _lengths(replica) == [1, 3], 10, "the replica has both keys")
        assert replica.call("EXISTS", "gone") == 0
        primary.stop()
    with start_trivet_node(tmp_path, "--appendonly", "yes", "--dir", str(primary.directory), *options) as restarted:
        assert _lengths(restarted) == [1, 3]
        assert restarted.call("EXISTS", "gone") == 0


def _lengths(server: ServerProcess) -> list[Any]:
    return [server.call("STRLEN", "k"), server.call("STRLEN", "k2")]
