"""`trivet hotkeys` with clusters and single servers under load, and the merging of their replies."""

import io
import json
import math
import re
import signal
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import attrs
import pytest
import trio

from tests.support.commands import run_trivet
from tests.support.processes import (
    HOST,
    TRIVET,
    ServerProcess,
    call,
    free_port,
    read_replies,
    start_trivet_node,
    wait_until,
)
from tests.support.scripted_server import UNKNOWN, scripted
from trivet_client.options import Options as ClientOptions
from trivet_deploy import LocalCluster
from trivet_deploy.admin.hotkeys.report import BYTES, COMMANDS, TIME, HotKey, NodeReport, merge
from trivet_deploy.admin.hotkeys.sampling import SamplingError
from trivet_deploy.cli.hotkeys import Options, Outcome, find_hot_keys, print_table, table
from trivet_deploy.tables import Terminal
from trivet_wire.addresses import Address
from trivet_wire.connection import encode_request
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

# `hot` (slot 5542) and `cold` (slot 1934) belong to the first of two primaries, `warm` (slot 13668) to the second.
HOT, WARM = b"hot", b"warm"


def hotkeys(port: int, *options: str) -> subprocess.CompletedProcess[str]:
    # The terminal is so wide that no column is wrapped.
    return run_trivet("hotkeys", f"{HOST}:{port}", *options, variables={"COLUMNS": "200"})


def found(result: subprocess.CompletedProcess[str]) -> dict[str, Any]:
    assert result.returncode == 0, result.stdout + result.stderr
    document: dict[str, Any] = json.loads(result.stdout)
    return document


@contextmanager
def traffic(port: int, requests: list[list[bytes]]) -> Iterator[None]:
    """Send these requests to a node repeatedly, until the block ends."""
    over = threading.Event()

    def work() -> None:
        with socket.create_connection((HOST, port), 10) as connection:
            while not over.is_set():
                connection.sendall(b"".join(encode_request(request) for request in requests))
                read_replies(connection, len(requests))

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


@pytest.fixture(scope="module")
def ports() -> Iterator[list[int]]:
    """A cluster of two primaries."""
    with LocalCluster(primaries=2, replicas=0, down_after_ms=20_000) as cluster:
        yield [node.port for node in cluster.nodes]


def is_sampling(port: int) -> bool:
    reply = call(port, "HOTKEYS", "GET")
    return reply is not None and reply[0][1] == 1


def test_the_hot_keys_of_a_cluster(ports: list[int]) -> None:
    assert call(ports[0], "RPUSH", "hot", "a", "b", "c") == 3
    assert call(ports[1], "SET", "warm", "value") == b"OK"
    rare = [[b"GET", b"{hot}%d" % number] for number in range(20)]
    with traffic(ports[0], [[b"LLEN", HOT]] * 60 + rare), traffic(ports[1], [[b"GET", WARM]] * 50 + [[b"PING"]] * 100):
        document = found(hotkeys(ports[1], "--seconds", "1", "--count", "3", "--json"))
    assert document["not_counted"] == []
    assert [node["node"] for node in document["nodes"]] == [f"{HOST}:{port}" for port in ports]
    assert all(0.9 < node["seconds"] < 5 for node in document["nodes"])
    by_key = {entry["key"]: entry for entry in document["keys"]}
    assert len(by_key) == 3
    hot, warm = by_key["hot"], by_key["warm"]
    assert (hot["node"], hot["slot"], hot["type"], hot["size"]) == (
        f"{HOST}:{ports[0]}",
        int(key_slot(HOT)),
        "list",
        "3 elements",
    )
    assert (warm["node"], warm["type"], warm["size"]) == (f"{HOST}:{ports[1]}", "string", "5 bytes")
    # Three quarters of the first node's commands use `hot`, and all of the second node's use `warm`.
    first, second = (node["commands"] for node in document["nodes"])
    assert hot["share"] == pytest.approx(0.75 * first / (first + second), rel=0.02)
    assert warm["share"] == pytest.approx(second / (first + second), rel=0.02)
    assert hot["ops_per_s"] == pytest.approx(0.75 * first / document["nodes"][0]["seconds"], rel=0.02)
    assert 0 < hot["time_share"] < 1
    assert 0 < hot["bytes_share"] < 1
    assert [call(port, "HOTKEYS", "GET") for port in ports] == [None, None]


@pytest.mark.release
def test_an_interruption_prints_the_counts_and_stops_the_sessions(ports: list[int]) -> None:
    with traffic(ports[0], [[b"LLEN", HOT]] * 50):
        command = [*TRIVET, "hotkeys", f"{HOST}:{ports[0]}", "--seconds", "60", "--json"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        try:
            wait_until(lambda: all(is_sampling(port) for port in ports), 30, "all nodes count")
            call(ports[0], "LLEN", HOT)
            process.send_signal(signal.SIGINT)
            output, _ = process.communicate(timeout=30)
        finally:
            process.kill()
            process.wait()
    assert process.returncode == 0
    assert json.loads(output)["keys"][0]["key"] == "hot"
    assert [call(port, "HOTKEYS", "GET") for port in ports] == [None, None]


def options(port: int, password: str | None = None) -> Options:
    return Options(Address(HOST, port), ClientOptions(password=password), 0.1, 10, 1, COMMANDS)


async def test_a_session_of_another_user_is_left_alone(ports: list[int]) -> None:
    assert call(ports[1], "HOTKEYS", "START", "METRICS", 1, "OPS") == b"OK"
    with pytest.raises(SamplingError, match=f"^{HOST}:{ports[1]} is being sampled already"):
        await find_hot_keys(options(ports[0]), trio.Event())
    assert [is_sampling(port) for port in ports] == [False, True]
    assert call(ports[1], "HOTKEYS", "STOP") == b"OK"
    assert call(ports[1], "HOTKEYS", "RESET") == b"OK"


def test_a_single_node_by_a_sample_as_a_table(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path, "--requirepass", "secret") as node:
        requests = [[b"AUTH", b"secret"]] + [[b"SET", b"[red]", b"v"]] * 30 + [[b"GET", b"other"]] * 10
        with traffic(node.port, requests):
            options = ["--password", "secret", "--seconds", "0.5", "--sample", "3", "--by", "bytes"]
            result = hotkeys(node.port, *options)
    assert result.returncode == 0, result.stderr
    title = re.match(rf"{HOST}:{node.port}: ([\d,]+) commands on keys in [0-4]\.\d s", result.stdout)
    assert title, result.stdout
    # A busy machine gives a small sample.
    deviation = math.sqrt(75 * 25 / (int(title[1].replace(",", "")) / 3))
    first, second = [line.split("│")[1:-1] for line in result.stdout.splitlines() if line.startswith("│")]
    assert first[0].strip() == "[red]"
    assert float(first[1].split()[0]) == pytest.approx(75, abs=max(5, 6 * deviation))
    assert [second[0].strip(), second[-2].strip()] == ["other", "none"]
    assert "slot" not in result.stdout


def test_a_server_without_hotkeys_is_asked_for_its_lfu_counters(own_redis_server: ServerProcess) -> None:
    port = own_redis_server.port
    with pytest.raises(SamplingError, match="has no HOTKEYS"):
        trio.run(find_hot_keys, options(port), trio.Event())
    own_redis_server.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")
    own_redis_server.call("SADD", "hot", "a", "b")
    own_redis_server.call("SET", "cold", "v")
    for _ in range(300):
        own_redis_server.call("SCARD", "hot")
    hot, cold = found(hotkeys(port, "--json"))["keys"]
    assert (hot["key"], hot["type"], hot["size"], hot["share"]) == ("hot", "set", "2 members", None)
    assert hot["lfu_counter"] > cold["lfu_counter"]


async def test_unreachable_nodes_are_named(own_redis_server: ServerProcess) -> None:
    port = free_port()
    with pytest.raises(SamplingError, match=f"^{HOST}:{port}: "):
        await find_hot_keys(options(port), trio.Event())
    own_redis_server.call("CONFIG", "SET", "requirepass", "secret")
    with pytest.raises(SamplingError, match=f"^{HOST}:{own_redis_server.port}: NOAUTH"):
        await find_hot_keys(options(own_redis_server.port), trio.Event())
    with pytest.raises(SamplingError, match=f"^{HOST}:{own_redis_server.port}: WRONGPASS"):
        await find_hot_keys(options(own_redis_server.port, "wrong"), trio.Event())


async def test_a_node_that_disappears_is_reported() -> None:
    async def answer(request: list[bytes]) -> bytes | None:
        match [word.upper() for word in request[:2]]:
            case [b"INFO", *_]:
                return b"$19\r\ncluster_enabled:0\r\n\r\n"
            case [b"HOTKEYS", b"START"]:
                return b"+OK\r\n"
            case [b"HOTKEYS", *_]:
                return None
        return UNKNOWN

    async with scripted(answer) as server:
        outcome = await find_hot_keys(options(server.address.port), trio.Event())
    assert outcome.keys == []
    (failure,) = outcome.failures
    assert failure.startswith(f"{server.address}: ")


async def test_a_node_that_closes_the_idle_connection_is_asked_again(tmp_path: Path) -> None:
    interrupted = trio.Event()

    async def disconnect() -> None:
        await trio.to_thread.run_sync(wait_until, lambda: node.call("HOTKEYS", "GET"), 30, "the node counts")
        node.call("SET", "hot", 1)
        assert node.call("CLIENT", "KILL", "TYPE", "normal") >= 1
        # The reply can leave before the node has closed the connections.
        node.call("PING")
        interrupted.set()

    with start_trivet_node(tmp_path) as node:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(disconnect)
            outcome = await find_hot_keys(attrs.evolve(options(node.port), seconds=60), interrupted)
    assert ([hot.key for hot in outcome.keys], outcome.failures) == ([b"hot"], [])


async def test_a_node_that_has_lost_its_counts_is_reported() -> None:
    async def answer(request: list[bytes]) -> bytes | None:
        match [word.upper() for word in request[:2]]:
            case [b"INFO", *_]:
                return b"$19\r\ncluster_enabled:0\r\n\r\n"
            case [b"HOTKEYS", subcommand]:
                return b"_\r\n" if subcommand == b"GET" else b"+OK\r\n"
        return UNKNOWN

    async with scripted(answer) as server:
        outcome = await find_hot_keys(options(server.address.port), trio.Event())
    assert outcome.failures == [f"{server.address} has lost its counts, by a restart or by HOTKEYS RESET"]


async def test_redis_that_counts_no_commands() -> None:
    """Redis 8.6 counts time and bytes. The reply is the one in its documentation."""
    facts = b"".join(
        b"$%d\r\n%s\r\n:%d\r\n" % (len(name), name, number)
        for name, number in (
            *((b"tracking-active", 0), (b"sample-ratio", 1), (b"all-commands-all-slots-us", 220)),
            *((b"collection-duration-ms", 6408), (b"total-net-bytes", 200)),
        )
    )
    by_time = b"$14\r\nby-cpu-time-us\r\n*4\r\n$1\r\nx\r\n:110\r\n$1\r\ny\r\n:55\r\n"
    by_bytes = b"$12\r\nby-net-bytes\r\n*2\r\n$1\r\nx\r\n:50\r\n"

    async def answer(request: list[bytes]) -> bytes | None:
        match [word.upper() for word in request[:4]]:
            case [b"INFO", *_]:
                return b"$19\r\ncluster_enabled:0\r\n\r\n"
            case [b"HOTKEYS", b"START", b"METRICS", b"3"]:
                return b"-ERR METRICS count must be > 0 and <= 2\r\n"
            case [b"HOTKEYS", b"GET"]:
                return b"*1\r\n*14\r\n" + facts + by_time + by_bytes
            case [b"HOTKEYS", *_]:
                return b"+OK\r\n"
            case [b"TYPE", *_]:
                return b"+none\r\n"
        return UNKNOWN

    async with scripted(answer) as server:
        outcome = await find_hot_keys(options(server.address.port), trio.Event())
    assert [(hot.key, hot.shares, hot.ops_per_s) for hot in outcome.keys] == [
        (b"x", {TIME: 0.5, BYTES: 0.25}, None),
        (b"y", {TIME: 0.25, BYTES: 0.0}, None),
    ]


def test_counts_of_several_nodes_are_merged() -> None:
    one = NodeReport(
        "one", {COMMANDS: {b"a": 60, b"moved": 10}, TIME: {b"a": 5}}, {COMMANDS: 100, TIME: 10, BYTES: 0}, 10, 2.0
    )
    other = NodeReport(
        "other", {COMMANDS: {b"moved": 40}, TIME: {b"slow": 20}}, {COMMANDS: 100, TIME: 30, BYTES: 0}, 10, 2.0
    )
    moved, a = merge([one, other], by=COMMANDS, count=2, in_cluster=False)[::-1]
    assert (a.key, a.node, a.slot, a.shares) == (b"a", "one", None, {COMMANDS: 0.3, TIME: 0.125})
    assert a.ops_per_s == 300
    assert (moved.key, moved.shares[COMMANDS], moved.ops_per_s) == (b"moved", 0.25, 250)
    by_time = merge([one, other], by=TIME, count=9, in_cluster=True)
    assert [hot.key for hot in by_time] == [b"slow", b"a", b"moved"]
    assert by_time[0].slot == key_slot(b"slow")
    assert merge([], by=BYTES, count=9, in_cluster=True) == []


def test_host_and_port_may_be_two_arguments(ports: list[int]) -> None:
    flags = ["--seconds", "0.3", "--count", "1", "--sample", "1", "--by", "time", "--json"]
    with traffic(ports[0], [[b"INCR", HOT]]):
        document = found(run_trivet("hotkeys", HOST, ports[0], *flags))
    assert [each["key"] for each in document["keys"]] == ["hot"]


def test_no_cell_is_cut_in_a_narrow_terminal() -> None:
    output = io.StringIO()
    hot = HotKey(b"a-key-of-a-cart:1", "127.0.0.1:7000", 16383, {TIME: 0.338}, 1234.5, type="string", size="633.2 KiB")
    print_table(Terminal(file=output, width=30), table(Outcome([hot])))
    for cell in ("a-key-of-a-cart:", "127.0.0.1:7000", "16383", "33.8 %", "string", "633.2 KiB"):
        assert cell in output.getvalue()
