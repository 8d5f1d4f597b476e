"""Without a terminal, the commands print lines while real nodes load, copy or are compared."""

import json
import re
import socket

import pytest

from tests.support.cluster_processes import start_node
from tests.support.clusters import form_cluster
from tests.support.commands import run_trivet
from tests.support.forked_commands import run_forked
from tests.support.processes import HOST, call, free_ports, start_redis_server, wait_until
from trivet_deploy import meter

pytestmark = pytest.mark.long

FILL = "for i = 1, 2000 do redis.call('SET', '{a}' .. i, redis.sha1hex(i)) end"


def at(server):
    return f"{HOST}:{server.port}"


@pytest.fixture
def each_report(monkeypatch):
    monkeypatch.setattr(meter, "LINE_EVERY_S", 0)


@pytest.mark.release
def test_a_copy_and_a_comparison_report_beside_their_json(tmp_path, each_report):
    options = ("--cluster-node-timeout", "15000")
    with start_node(tmp_path, *options) as old, start_node(tmp_path, *options, "--key-load-delay", "1000") as new:
        form_cluster([old])
        old.call("EVAL", FILL, 1, "a")
        added = run_trivet("cluster", "add-node", at(new), at(old), "--replica", "--yes", "--json")
        assert json.loads(added.stdout)["done"]
        assert re.search(f"waiting for {at(new)} to load its primary's data: .* of .* kB\n", added.stderr)
        checked = run_trivet("cluster", "check", at(old), "--data", "--json")
        assert json.loads(checked.stdout)["data"][0]["keys"] == 2000
        assert "Comparing: 2,000 of 2,000 keys\n" in checked.stderr
        old.call("SETRANGE", "large", 2_000_000, "end")
        wait_until(lambda: new.call("DBSIZE") == 2001, 60, "the replica has the key")
        assert re.search(
            "Comparing the key 'large': 1.. MB\n", run_trivet("cluster", "check", at(old), "--data").stderr
        )


def test_a_backup_outwaits_its_timeout_while_the_server_loads(tmp_path, each_report):
    slow = ("--key-load-delay", "2000", "--loading-process-events-interval-bytes", "1024")
    with start_redis_server(
        tmp_path, "--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0", *slow
    ) as server:
        server.call("EVAL", FILL, 0)
        with socket.create_connection(server.address) as connection:
            connection.sendall(b"DEBUG RELOAD\r\n")
            wait_until(lambda: b"loading:1" in server.call("INFO"), 60, "the server loads")
            done = run_trivet("backup", at(server), tmp_path / "backup", "--timeout", 1)
    assert "Saved 2,000 keys" in done.stdout, done.stderr
    assert f"waiting for {at(server)} to load its files: " in done.stderr


@pytest.mark.release
def test_up_says_how_far_its_node_has_loaded(tmp_path):
    port = free_ports(1)
    up = ("up", "--detach", "--dir", tmp_path / "cluster")
    try:
        first = run_forked(*up, "--port", port, "--no-cluster", "--replicas", 0, "--sentinels", 0)
        assert (first.returncode, "waiting for" in first.stderr) == (0, False), first.stderr
        call(port, "EVAL", FILL, 0)
        run_trivet("down", "--dir", tmp_path / "cluster")
        again = run_forked(*up, "--set", "key-load-delay=5000")
        assert re.search(r"waiting for \S+ to load its files: .* of .* kB\n", again.stderr), again.stderr
        assert call(port, "DBSIZE") == 2000
    finally:
        run_trivet("down", "--dir", tmp_path / "cluster")
