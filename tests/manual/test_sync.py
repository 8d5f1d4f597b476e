"""The examples of synchronous replication in docs/durability.md."""

import json

import pytest

from tests.support.manual import Shell, examples
from tests.support.processes import require_redis_server, wait_until

pytestmark = pytest.mark.long

TIMEOUT_S = 120
# So long that a busy machine causes no failover of its own.
PATIENCE = " --down-after-ms 10000"


def servers(shell):
    return json.loads(shell.run("trivet status --json", check=False))["servers"]


def copies(shell):
    return [len(server["members"]) for server in servers(shell) if server["role"] == "primary"]


def test_a_write_survives_its_primary_and_the_mode_can_be_switched(tmp_path):
    require_redis_server()
    breaking, healing = examples("docs/durability.md", "sh", "Try it")
    (switching,) = examples("docs/durability.md", "sh", "Switch a running cluster")
    start, write, kill = breaking.splitlines()
    read, restart = healing.splitlines()
    switch_on, switch_off = switching.splitlines()
    with Shell(tmp_path) as shell:
        shell.run(start + PATIENCE)
        assert copies(shell) == [2, 2, 2]

        shell.run(switch_off)
        assert copies(shell) == [0, 0, 0]
        shell.run(switch_on)
        assert copies(shell) == [2, 2, 2]

        assert shell.run(write).split()[-1] == "OK"
        shell.run(kill)
        wait_until(lambda: "paid" in shell.run(f"sleep 1; {read}", check=False), TIMEOUT_S, "the replica serves")
        (killed,) = [server["name"] for server in servers(shell) if server["pid"] is None]

        shell.run(restart)
        wait_until(lambda: copies(shell) == [2, 2, 2], TIMEOUT_S, "the killed node is a member again")
        assert [server["role"] for server in servers(shell) if server["name"] == killed] == ["replica"]
