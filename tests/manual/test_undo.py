"""The examples of docs/backup.md for `trivet up`. tests/docker runs those for Compose."""

import shlex

import pytest

from tests.support.commands import run_trivet
from tests.support.manual import Shell, examples
from tests.support.processes import HOST, call, require_redis_server
from tests.support.undo import covered_now, entry_names, with_last_entry
from trivet_client.sync import ClusterClient

pytestmark = pytest.mark.long


def test_a_flush_and_a_wrong_write_are_undone(tmp_path):
    require_redis_server()
    mistake, find, undo = examples("docs/backup.md", "sh", "Undo a mistake")
    [one_key] = examples("docs/backup.md", "sh", "Undo a wrong write")
    start, flush = mistake.split("\n", 1)
    changes, preview, replace = one_key.splitlines()
    values = {f"key:{number}": b"%d" % number for number in range(30)}
    with Shell(tmp_path) as shell:

        def run(command, status=0):
            home = {"HOME": str(tmp_path), "XDG_STATE_HOME": ""}
            done = run_trivet(*shlex.split(shell.with_free_ports(command))[1:], variables=home)
            assert done.returncode == status, done.stderr
            return done.stdout + done.stderr

        # With this timeout, a busy machine causes no failover.
        shell.run(f"{start} --down-after-ms 30000")
        directory = tmp_path / f".local/state/trivet/cluster-{shell.first_port}"
        with ClusterClient([(HOST, shell.first_port)], retry_timeout_s=60) as client:
            client.mset_nonatomic(values)
            assert call(shell.first_port, "FT.CREATE", "docs", "SCHEMA", "tag", "TAG") == b"OK"
            shell.run(flush)
            assert client.get("greeting") is None
            values["key:0"] = b"later"
            client.set("key:0", "later")

            covered_now(directory)
            history = shell.run(find)
            assert "FLUSHALL deleted 31 keys on 3 shards, from user default at 127.0.0.1" in history
            assert len(entry_names(history)) == 1
            assert "Restored 30 keys" in shell.run(with_last_entry(undo, history))
            assert client.mget("greeting", *values) == [b"hello", *values.values()]
            assert call(shell.first_port, "FT._LIST") == [b"docs"]

            client.mset_nonatomic({"greeting": "wrong", "key:1": "right"})
            now = covered_now(directory)
            history = run(changes)
            assert len(entry_names(history)) == 4
            assert "Would overwrite 1 keys: 'greeting'." in run(with_last_entry(preview, history))
            assert client.get("greeting") == b"wrong"
            run(with_last_entry(replace, history))

            one_node = call(shell.first_port, "CONFIG", "GET", "dir")[1].decode()
            refusal = run(f"trivet restore --until {now} --flush {shlex.quote(one_node)} 127.0.0.1:7000", status=1)
            assert "slots" in refusal and "Nothing was changed" in refusal
            assert "give the directories" in run("trivet restore --until now --flush 127.0.0.1:7019", status=2)
            assert client.mget("greeting", "key:1") == [b"hello", b"right"]
