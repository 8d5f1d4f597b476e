"""Our sentinels with real redis-server, real redis-sentinel and redis-py."""

import contextlib
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.sentinel import Sentinel

from tests.support.processes import (
    HOST,
    ServerProcess,
    require_redis_server,
    start_redis_sentinel,
    start_redis_server,
    start_sentinel,
    start_trivet_node,
    wait_until,
)
from tests.support.watching import DOWN_AFTER_MS, FAILOVER_DEADLINE_S, knows_all, start_watching
from trivet_deploy import LocalSentinels
from trivet_deploy.model.info import pairs

pytestmark = [pytest.mark.long, pytest.mark.interpreted]

GROUP = "m"
StartNode = Callable[..., ServerProcess]


@pytest.fixture(autouse=True)
def _redis() -> None:
    require_redis_server()


@contextlib.contextmanager
def replicated(directory: Path, start: StartNode = start_redis_server) -> Iterator[list[ServerProcess]]:
    """Run a primary, which comes first, and its two replicas, in sync."""
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(start(directory, "--repl-diskless-sync-delay", "0"))]
        primary = str(servers[0].port)
        for _ in range(2):
            options = ("--replicaof", f"{HOST} {primary}", "--repl-diskless-sync-delay", "0")
            servers.append(stack.enter_context(start(directory, *options)))
        for server in servers[1:]:
            wait_until(lambda server=server: b"master_link_status:up" in server.call("INFO"), 20, "replicas follow")
        yield servers


@contextlib.contextmanager
def watched(directory: Path, primary: ServerProcess, kinds: str, *lines: str) -> Iterator[list[ServerProcess]]:
    """Run a sentinel for each letter of `kinds`: `t` for ours, `r` for Redis'. Wait until all know each other."""
    names = {"t": "trivet", "r": "redis"}
    with contextlib.ExitStack() as stack:
        sentinels = [
            stack.enter_context(start_watching(names[kind], directory / "sentinels", GROUP, primary.port, *lines))
            for kind in kinds
        ]
        wait_until(
            lambda: all(knows_all(each, GROUP, 2, len(kinds) - 1) for each in sentinels), 20, "sentinels know all"
        )
        yield sentinels


def fields(sentinel: ServerProcess) -> dict[str, str]:
    """Return SENTINEL MASTER of the group as a dict."""
    return pairs(sentinel.call("SENTINEL", "MASTER", GROUP))


def primary_port(sentinel: ServerProcess) -> int:
    """Return the port of the primary, according to a sentinel."""
    return int(sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP)[1])


def role_of(server: ServerProcess) -> Any:
    return server.call("ROLE")[0]


def replica_of(server: ServerProcess) -> int | None:
    """Return the port of the primary that a server replicates, or None without a working link."""
    role = server.call("ROLE")
    return int(role[2]) if role[0] == b"slave" and role[3] == b"connected" else None


def fail_over(servers: list[ServerProcess], sentinels: list[ServerProcess]) -> ServerProcess:
    """Kill the primary and return the new one, once all sentinels agree on it and the other replica follows it."""
    old, *replicas = servers
    old.kill()

    def successor():
        named = {primary_port(sentinel) for sentinel in sentinels}
        for new, other in (replicas, replicas[::-1]):
            if named == {new.port} and role_of(new) == b"master" and replica_of(other) == new.port:
                return new
        return None

    return wait_until(successor, FAILOVER_DEADLINE_S, "all sentinels and the other replica follow a new primary")


def keep_primary(sentinels: list[ServerProcess]) -> None:
    """From now on, a primary that stalls on a busy machine causes no failover."""
    for sentinel in sentinels:
        assert sentinel.call("SENTINEL", "SET", GROUP, "down-after-milliseconds", 60_000) == b"OK"


@pytest.mark.release
def test_the_sentinels_of_redis_repeat_a_failed_election_in_time(tmp_path: Path) -> None:
    with replicated(tmp_path, start_trivet_node) as servers, watched(tmp_path, servers[0], "rrr") as sentinels:
        nobody = b"f" * 40
        for sentinel in sentinels:
            assert nobody in sentinel.call("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", HOST, servers[0].port, 100, nobody)
        assert fail_over(servers, sentinels) in servers[1:]


def test_the_old_primary_is_demoted_when_it_comes_back(tmp_path: Path) -> None:
    with replicated(tmp_path) as servers, watched(tmp_path, servers[0], "ttt") as sentinels:
        new = fail_over(servers, sentinels)
        keep_primary(sentinels)
        servers[0].start()
        wait_until(lambda: replica_of(servers[0]) == new.port, 20, "the old primary follows the new one")
        wait_until(lambda: any("+convert-to-slave" in each.log() for each in sentinels), 20, "a sentinel logs it")
        assert {primary_port(sentinel) for sentinel in sentinels} == {new.port}


@pytest.mark.release
@pytest.mark.parametrize("start", [start_trivet_node, start_redis_server])
def test_the_target_of_failover_is_named_without_the_wait_for_down_after(tmp_path, start):
    with replicated(tmp_path, start) as servers, watched(tmp_path, servers[0], "ttt") as sentinels:
        old, new, other = servers
        keep_primary(sentinels)
        assert old.call("SET", "key", "kept") == b"OK"
        assert old.call("FAILOVER", "TO", HOST, new.port) == b"OK"
        wait_until(lambda: {primary_port(each) for each in sentinels} == {new.port}, 40, "the sentinels name it")
        wait_until(lambda: replica_of(old) == replica_of(other) == new.port, 40, "both others follow it")
        assert new.call("GET", "key") == b"kept"


@pytest.mark.release
def test_a_former_primary_is_promoted_if_all_newer_nodes_are_lost(tmp_path: Path) -> None:
    with replicated(tmp_path) as servers, watched(tmp_path, servers[0], "ttt") as sentinels:
        fail_over(servers, sentinels)
        for server in servers[1:]:
            server.kill()
        servers[0].start()
        wait_until(
            lambda: {primary_port(sentinel) for sentinel in sentinels} == {servers[0].port},
            20,
            "all sentinels name the former primary",
        )
        wait_until(lambda: role_of(servers[0]) == b"master", 20, "it is a primary")


@pytest.mark.release
def test_a_busy_primary_is_not_down(tmp_path: Path) -> None:
    script = """
        local start = redis.call('TIME')[1]
        while redis.call('TIME')[1] - start < 5 do for _ = 1, 100000 do end end
        return 1
    """
    with (
        replicated(tmp_path, start_trivet_node) as servers,
        watched(tmp_path, servers[0], "rt", f"sentinel down-after-milliseconds {GROUP} 3000") as sentinels,
    ):
        assert servers[0].call("EVAL", script, 0) == 1
        for sentinel in sentinels:
            assert "+sdown master" not in sentinel.log()


@pytest.mark.parametrize("kinds", ["trr", "ttr"])
def test_one_quorum_with_redis_sentinel(tmp_path: Path, kinds: str) -> None:
    with replicated(tmp_path) as servers, watched(tmp_path, servers[0], kinds) as sentinels:
        for sentinel in sentinels:
            assert sentinel.call("SENTINEL", "CKQUORUM", GROUP).startswith(b"OK 3 usable Sentinels.")
        new = fail_over(servers, sentinels)
        keep_primary(sentinels)
        wait_until(lambda: len({fields(each)["config-epoch"] for each in sentinels}) == 1, 20, "all have one epoch")
        servers[0].start()
        wait_until(lambda: replica_of(servers[0]) == new.port, 30, "the old primary follows the new one")


@pytest.mark.parametrize("kinds", ["trr", "rtt"])
def test_each_kind_wins_with_the_votes_of_the_other(tmp_path: Path, kinds: str) -> None:
    """Only the first sentinel finds out that the primary is down."""
    with replicated(tmp_path) as servers, watched(tmp_path, servers[0], kinds) as sentinels:
        for number, sentinel in enumerate(sentinels):
            down_after_ms = DOWN_AFTER_MS if number == 0 else 60_000
            options = ("quorum", 1, "down-after-milliseconds", down_after_ms)
            assert sentinel.call("SENTINEL", "SET", GROUP, *options) == b"OK"
        fail_over(servers, sentinels)
        assert "+elected-leader" in sentinels[0].log()


@pytest.mark.release
@pytest.mark.parametrize("commander", [0, 1])
def test_a_failover_on_command_is_followed_by_the_other_kind(tmp_path: Path, commander: int) -> None:
    """There is one sentinel of each kind. Each adopts the decision of the other from its hello message."""
    with replicated(tmp_path) as servers, watched(tmp_path, servers[0], "tr") as sentinels:
        assert sentinels[commander].call("SENTINEL", "FAILOVER", GROUP) == b"OK"
        observer = sentinels[1 - commander]
        wait_until(lambda: primary_port(observer) != servers[0].port, 30, "the observer names the new primary")
        wait_until(lambda: "+switch-master" in observer.log(), 20, "the observer logs it")
        wait_until(lambda: replica_of(servers[0]) == primary_port(observer), 30, "the old primary follows")


@pytest.mark.parametrize(("options", "pause_ms"), [((), 1500), (("COORDINATED",), DOWN_AFTER_MS // 2)])
def test_a_handover_waits_for_the_next_report_of_a_replica_of_redis(tmp_path, options, pause_ms):
    """It reports once a second. So long a pause can look like a failure here, which COORDINATED must not risk."""
    with replicated(tmp_path) as servers, watched(tmp_path, servers[0], "tt") as sentinels:
        servers[0].call("CONFIG", "SET", "slowlog-log-slower-than", 0, "slowlog-max-len", 100_000)
        assert sentinels[0].call("SENTINEL", "FAILOVER", GROUP, *options) == b"OK"

        def timeouts_ms():
            requests = [entry[3] for entry in servers[0].call("SLOWLOG", "GET", -1)]
            return [int(request[-1]) for request in requests if request[:2] == [b"FAILOVER", b"TO"]]

        assert wait_until(timeouts_ms, 20, "the sentinel asks the primary")[-1] == pause_ms


def test_a_coordinated_failover_does_not_make_redis_seem_down(tmp_path: Path) -> None:
    """While Redis pauses writes, the PING of another sentinel waits behind its PUBLISH."""
    with LocalSentinels(1, 1, 3000, server="redis-server") as group:
        (old, new, voter), name = group.servers, group.service_name
        voter.call("SENTINEL", "DEBUG", "publish-period", 100, "ping-period", 100)
        lines = f"sentinel monitor {name} {HOST} {old.address.port} 2", f"sentinel down-after-milliseconds {name} 3000"
        with start_sentinel(tmp_path, *lines) as leader:

            def begins() -> bool:
                return leader.call("SENTINEL", "FAILOVER", name, "COORDINATED") == b"OK"

            wait_until(lambda: knows_all(leader, name, 1, 1), 20, "the sentinel knows all")
            with group.replicas_lagging():
                old.call("SET", "last", "1")
                wait_until(begins, 20, "an attempt")
                wait_until(lambda: "-failover-abort" in leader.log(), 20, "the sentinel gives up")
            assert "+sdown master" not in group.log(voter.address.port)
            wait_until(begins, 20, "another attempt")
            wait_until(lambda: group.primary.port == new.address.port, 30, "the roles have changed")
            assert new.call("GET", "last") == b"1"


def test_a_password_is_used_on_nodes_and_sentinels(tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        options = ("--requirepass", "secret", "--masterauth", "secret", "--repl-diskless-sync-delay", "0")
        primary = stack.enter_context(start_redis_server(tmp_path, *options))
        stack.enter_context(start_redis_server(tmp_path, *options, "--replicaof", f"{HOST} {primary.port}"))
        lines = (f"sentinel monitor {GROUP} {HOST} {primary.port} 2", f"sentinel auth-pass {GROUP} secret")
        sentinels = [
            stack.enter_context(start_sentinel(tmp_path, *lines, "requirepass hush")),
            stack.enter_context(start_redis_sentinel(tmp_path, *lines, "requirepass hush")),
        ]
        clients = [redis.Redis(port=sentinel.port, password="hush") for sentinel in sentinels]
        for client in clients:
            wait_until(lambda c=client: _is_complete(c), 20, "all servers are found")
            wait_until(lambda c=client: _can_vote(c), 20, "the sentinels accept each other")


def _can_vote(client: "redis.Redis[bytes]") -> bool:
    try:
        return bool(client.execute_command("SENTINEL", "CKQUORUM", GROUP).startswith(b"OK 2 usable"))
    except redis.ResponseError:
        return False


def _is_complete(client: "redis.Redis[bytes]") -> bool:
    state = client.sentinel_master(GROUP)
    return bool(state["num-slaves"] == 1 and state["num-other-sentinels"] == 1)


def test_a_primary_is_watched_by_its_hostname(tmp_path: Path) -> None:
    """Nodes and Redis name each other by address. The hostname in our configuration means the same servers."""
    with replicated(tmp_path) as servers:
        lines = (f"sentinel monitor {GROUP} localhost {servers[0].port} 1",)
        down_after = f"sentinel down-after-milliseconds {GROUP} {DOWN_AFTER_MS}"
        with start_sentinel(tmp_path / "sentinels", *lines, down_after) as sentinel:
            wait_until(lambda: knows_all(sentinel, GROUP, 2, 0), 20, "the replicas are found")
            assert fields(sentinel)["ip"] == HOST
            new = fail_over(servers, [sentinel])
            keep_primary([sentinel])
            servers[0].start()
            wait_until(lambda: replica_of(servers[0]) == new.port, 20, "the old primary follows the new one")
            assert int(fields(sentinel)["num-slaves"]) == 2, "no replica is known twice, by name and by address"


def test_redis_py_finds_its_way_through_a_failover(tmp_path: Path) -> None:
    with replicated(tmp_path) as servers, watched(tmp_path, servers[0], "ttt") as sentinels:
        entry = Sentinel([(HOST, sentinel.port) for sentinel in sentinels], socket_timeout=10)
        assert entry.discover_master(GROUP) == (HOST, servers[0].port)
        assert sorted(entry.discover_slaves(GROUP)) == sorted((HOST, server.port) for server in servers[1:])
        client = entry.master_for(GROUP, socket_timeout=10)
        client.set("key", "before")
        client.execute_command("WAIT", 2, 5000)
        servers[0].kill()
        wait_until(lambda: _can_write(client), 20, "redis-py writes to the new primary")
        assert client.get("key") == b"after"
        told = redis.Redis(port=sentinels[0].port)
        # The leader shows the old primary until the other replica follows the new one.
        wait_until(lambda: not told.sentinel_masters()[GROUP]["is_odown"], 20, "the group is well again")
        assert told.sentinel_masters()[GROUP]["is_master"]


def _can_write(client: Any) -> bool:
    try:
        return bool(client.set("key", "after"))
    except redis.RedisError:
        return False


def test_redis_cli_talks_to_it(tmp_path: Path) -> None:
    with start_redis_server(tmp_path) as primary:
        with start_sentinel(tmp_path, f"sentinel monitor {GROUP} {HOST} {primary.port} 1") as sentinel:
            command = ["redis-cli", "-3", "-p", str(sentinel.port), "SENTINEL", "MASTER", GROUP]
            output = subprocess.run(command, capture_output=True, text=True, check=True, timeout=10).stdout
        assert f"ip\n{HOST}" in output or f'"ip" => "{HOST}"' in output or f"ip {HOST}" in output
