"""The examples of docs/durability.md."""

import pytest

from tests.support.manual import Shell, examples
from tests.support.processes import call, start_trivet_node

pytestmark = pytest.mark.long


def test_the_safest_setup_has_both_settings(tmp_path):
    (start,) = examples("docs/durability.md", "sh", "Failures and durability")
    with Shell(tmp_path) as shell:
        # One shard is enough, and a busy machine must cause no failover.
        shell.run(f"{start.strip()} --primaries 1 --down-after-ms 30000")
        for port in (shell.first_port, shell.first_port + 1):
            assert call(port, "CONFIG", "GET", "appendfsync") == [b"appendfsync", b"always"]
            assert b"sync_is_member:1" in call(port, "INFO", "replication")


def test_a_repair_drops_everything_after_the_damage(tmp_path):
    (repair,) = examples("docs/durability.md", "sh", "Errors and damage")
    with start_trivet_node(tmp_path, "--appendonly", "yes", "--appendfsync", "always") as node:
        for key in ("before", "broken", "behind"):
            assert node.call("SET", key, "1") == b"OK"
        node.kill()
        (file,) = node.directory.glob("appendonlydir/*.incr.aof")
        damaged = file.read_bytes().replace(b"$6\r\nbroken", b"?6\r\nbroken")
        file.write_bytes(damaged)
        with pytest.raises(RuntimeError, match=file.name):
            node.start()

        Shell(node.directory).run(repair)

        node.start()
        assert node.call("KEYS", "*") == [b"before"]
        assert (node.directory / "appendonlydir.damaged-1" / file.name).read_bytes() == damaged
