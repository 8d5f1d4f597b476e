"""`trivet cluster` with real processes under load: Trivet nodes move slots atomically, redis-server key by key."""

import contextlib
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster_processes import PATIENT, cli, is_ok, start_node
from tests.support.clusters import form_cluster
from tests.support.processes import HOST, ServerProcess, require_redis_server, start_redis_server, wait_until
from tests.support.writer import KEYS, Writer

pytestmark = pytest.mark.long

CLUSTER = [sys.executable, "-m", "trivet_deploy.cli", "cluster"]


@pytest.fixture(params=["trivet", pytest.param("redis", marks=pytest.mark.release)])
def servers(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[ServerProcess]]:
    """Three primaries that form a cluster, and an empty node."""
    require_redis_server()
    options = ("--cluster-enabled", "yes")
    with contextlib.ExitStack() as stack:
        servers = [
            stack.enter_context(
                start_node(tmp_path, *PATIENT) if request.param == "trivet" else start_redis_server(tmp_path, *options)
            )
            for _ in range(4)
        ]
        form_cluster(servers[:3])
        yield servers


def address(server: ServerProcess) -> str:
    return f"{HOST}:{server.port}"


def trivet(*arguments: str, status: int = 0) -> str:
    """Return the output, or the error message if the exit status is not 0."""
    done = subprocess.run([*CLUSTER, *arguments, "--yes"], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stderr if status else done.stdout


def slot_counts(server: ServerProcess) -> dict[int, int]:
    """Return how many slots the node at each port owns."""
    counts: Counter[int] = Counter()
    for first, last, primary, *_ in server.call("CLUSTER", "SLOTS"):
        counts[primary[1]] += last - first + 1
    return dict(counts)


def test_a_node_joins_and_leaves_under_load(servers: list[ServerProcess]) -> None:
    first, *_, new = servers
    with Writer(first.port) as writer:
        wait_until(lambda: len(writer.expected) > KEYS // 2 or writer.failure, 30, "some lists")
        assert "trying again" not in trivet("add-node", address(new), address(first))
        assert slot_counts(first) == dict.fromkeys([server.port for server in servers], 4096)
        trivet("remove-node", address(new), address(first))
        writer.stop()
        writer.check()
    assert sorted(slot_counts(first).values()) == [5461, 5461, 5462]
    assert sum(server.call("DBSIZE") for server in servers[:3]) == len(writer.expected), "no key is on two nodes"
    assert new.call("DBSIZE") == 0
    assert all(b"cluster_known_nodes:3" in server.call("CLUSTER", "INFO") for server in servers[:3])
    assert b"cluster_known_nodes:1" in new.call("CLUSTER", "INFO")


@pytest.mark.release
def test_a_killed_rebalancing_continues(servers: list[ServerProcess]) -> None:
    first, second, *_ = servers
    with Writer(first.port) as writer:
        wait_until(lambda: len(writer.expected) > KEYS // 2 or writer.failure, 30, "some lists")
        command = ["rebalance", address(first), "--weight", f"{address(second)}=4"]
        before = slot_counts(first)
        running = subprocess.Popen([*CLUSTER, *command, "--yes"], stdout=subprocess.DEVNULL)
        wait_until(lambda: slot_counts(first) != before, 20, "some slots have moved")
        running.kill()
        running.wait()
        trivet(*command)
        writer.stop()
        writer.check()
    assert slot_counts(first)[second.port] == pytest.approx(16384 * 4 / 6, abs=1)
    assert sum(server.call("DBSIZE") for server in servers[:3]) == len(writer.expected), "no key is on two nodes"
    assert "[OK] All 16384 slots covered." in cli("--cluster", "check", address(first))


@pytest.mark.release
def test_weight_0_empties_only_the_named_node(servers):
    first, second, third, _ = servers
    command = ["rebalance", address(first), "--weight", f"{address(second)}=0"]
    trivet(*command)
    wait_until(lambda: all(b"slave" in each.call("CLUSTER", "NODES") for each in servers[:3]), 30, "it is a replica")
    assert "is a replica and has no slots" in trivet(*command, status=1)
    assert slot_counts(first) == {first.port: 8192, third.port: 8192}


@pytest.mark.release
def test_nodes_that_cannot_join(tmp_path: Path) -> None:
    with start_node(tmp_path) as member, start_node(tmp_path) as new:

        def refusal(*options: str) -> str:
            return trivet("add-node", address(new), address(member), *options, status=1)

        for server in (member, new):
            assert server.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == b"OK"
        wait_until(lambda: is_ok(member) and is_ok(new), 30, "both nodes serve their slots")
        new.call("SET", "key", "value")
        assert "owns slots. Empty it first, by FLUSHALL and CLUSTER RESET HARD" in refusal()
        assert new.call("FLUSHALL") == new.call("CLUSTER", "RESET", "HARD") == b"OK"
        assert member.call("CONFIG", "SET", "masterauth", "secret") == b"OK"
        assert "cannot log in" in refusal()
        assert member.call("CONFIG", "SET", "masterauth", "") == b"OK"
        assert new.call("CONFIG", "SET", "requirepass", "secret") == b"OK"
        assert "refuses the connection: NOAUTH" in refusal()
        assert "cannot log in" in refusal("--password", "secret")
