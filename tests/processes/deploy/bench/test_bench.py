"""The benchmark tool: its arithmetic, and a short real run with redis-server on both sides."""

import sys
from contextlib import nullcontext
from pathlib import Path

import attrs
import pytest
from rich.console import Console

from tests.support.processes import ServerProcess, call, wait_until
from trivet_deploy.internal.bench import datasets
from trivet_deploy.internal.bench.cases import MEMBER_COUNT, Case, standard_cases
from trivet_deploy.internal.bench.datasets import data, fill, template
from trivet_deploy.internal.bench.delays import Work, measure_delays
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.hit_rates import measure_hit_rates
from trivet_deploy.internal.bench.measure import Measurement, measure, prepare
from trivet_deploy.internal.bench.memory import KINDS, measure_growth
from trivet_deploy.internal.bench.proxy import HAPROXY, bench_proxy
from trivet_deploy.internal.bench.proxy_crowd import bench_crowd
from trivet_deploy.internal.bench.receipts import WITH, WITHOUT, measure_abandoned, measure_speed
from trivet_deploy.internal.bench.replication import (
    ASYNC,
    SYNC,
    durable_cases,
    measure_durable,
    measure_replication,
    replication_cases,
)
from trivet_deploy.internal.bench.sandbox import CALLS, bench_sandbox, result_script_for, script_for
from trivet_deploy.internal.bench.servers import Server, node_command, redis_server_command, require_compiled, running
from trivet_deploy.internal.bench.summary import mean_ratio, summarize

pytestmark = pytest.mark.long

needs_redis = pytest.mark.needs("redis-server")


def sample(server: str, round_number: int, rate: float, cpu_us: float) -> Measurement:
    return Measurement("SET -c 50 -P 1", server, round_number, rate, cpu_us, 0.1, 0.2)


def test_a_ratio_is_taken_within_a_round_and_its_median_over_the_rounds() -> None:
    samples = [
        sample("node", 0, 90.0, 20.0),
        sample("redis", 0, 100.0, 10.0),
        sample("redis", 1, 200.0, 10.0),
        sample("node", 1, 200.0, 10.0),
        sample("node", 2, 150.0, 15.0),
        sample("redis", 2, 100.0, 10.0),
    ]
    (summary,) = summarize(samples, "node", "redis")
    assert (summary.throughput_ratio.low, summary.throughput_ratio.median, summary.throughput_ratio.high) == (
        0.9,
        1.0,
        1.5,
    )
    assert summary.node_requests_per_s == 150.0


@pytest.mark.release
@needs_redis
def test_sessions_are_compared_with_plain_connections_and_abandoned() -> None:
    samples, replica_us = measure_speed(sys.executable, 1, 1600)
    assert {sample.server for sample in samples} == set(replica_us) == {WITH, WITHOUT}
    assert measure_abandoned(sys.executable, 70).kept == 70


@pytest.mark.release
@needs_redis
def test_synchronous_replication_is_compared_with_asynchronous_and_with_wait() -> None:
    samples = measure_replication(replication_cases(0.004), sys.executable, {"redis": redis_server_command()}, 1)
    assert [row.peer for row in summarize(samples, SYNC, ASYNC, "redis")] == [ASYNC] * 4 + ["redis"]
    assert all(each.keys > 0 for each in samples)


@pytest.mark.release
@needs_redis
@pytest.mark.needs("strace")
def test_each_durable_write_waits_for_a_slow_fsync() -> None:
    samples = measure_durable(durable_cases(0.05), sys.executable, {"redis": redis_server_command()}, 1)
    assert [row.peer for row in summarize(samples, SYNC, "redis")] == ["redis"] * 3
    assert all(each.latency_p50_ms >= 2 for each in samples if "readers" not in each.case)


def test_durable_writes_are_not_measured_without_strace(monkeypatch) -> None:
    monkeypatch.setenv("PATH", "")
    with pytest.raises(BenchError, match="strace is not installed"):
        measure_durable(durable_cases(1), sys.executable, {}, 1)


@needs_redis
@pytest.mark.release
@pytest.mark.alone
@pytest.mark.needs("haproxy")
def test_the_proxy_is_compared_with_haproxy_and_holds_its_connections() -> None:
    figures = bench_proxy(sys.executable, 1, 0.004, "", Console(quiet=True))
    assert [row["peer"] for row in figures["summary"]] == [HAPROXY] * 10
    assert figures["connections"]["recovery_s"] > 0


@pytest.mark.release
def test_failovers_of_the_proxy_are_timed() -> None:
    figures = bench_crowd(sys.executable, 1, 20, Console(quiet=True))
    assert [sample["wait_s"] > 0 for sample in figures["failovers"]] == [True]


def test_each_case_is_compared_with_its_fastest_peer() -> None:
    rates = {"GET": {"node": 80, "a": 160, "b": 100}, "SET": {"node": 80, "a": 5, "b": 10}}
    samples = [
        Measurement(case, name, 0, rate, 1, 1, 800 / rate) for case in rates for name, rate in rates[case].items()
    ]
    summaries = summarize(samples, "node", "a", "b")
    assert [(each.peer, each.throughput_ratio.median, each.node_p99_ms, each.redis_p99_ms) for each in summaries] == [
        ("a", 0.5, 10, 5),
        ("b", 8, 10, 80),
    ]
    assert mean_ratio(summaries) == pytest.approx(2)


def test_the_cases_are_those_that_the_project_promises_figures_for() -> None:
    names = {case.name for case in standard_cases(1.0)}
    strings = {
        f"{command} -c {clients} -P {pipeline}"
        for command in ("SET", "GET")
        for clients, pipeline in ((50, 1), (50, 16), (50, 128), (1, 1), (500, 1))
    }
    strings |= {f"{command} 1M -c 50 -P {pipeline}" for command in ("SET", "GET") for pipeline in (1, 16, 128)}
    types = {
        *("INCR", "MSET 10", "SETBIT", "PFADD", "LPUSH", "LPOP", "LRANGE 100", "LRANGE 600", "SADD", "SPOP"),
        *("HSET", "HGET", "ZADD", "ZRANGE 10", "ZRANK", "XADD", "XRANGE 10", "EVALSHA", "GEOSEARCH"),
    }
    messages = {f"PUBLISH to {subscribers}" for subscribers in (1, 100, 1000)}
    others = types | messages | {"MULTI 10 SET", "SET everysec", "SET always"}
    settings = {
        f"{command} {setup} -c 50 -P {pipeline}"
        for command in ("SET", "GET")
        for setup in ("lru", "acl", "tls")
        for pipeline in (1, 16, 128)
    }
    expected = strings | settings | {f"{label} -c 50 -P {pipeline}" for label in others for pipeline in (1, 16)}
    expected |= {f"EVAL {library} -c 50 -P 16" for library in ("cjson", "cmsgpack", "struct", "bit")}
    assert names == expected | {"SET evicting -c 50 -P 16"}


@pytest.mark.release
@needs_redis
def test_every_case_finds_its_data_and_no_request_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # A million keys take too long here.
    monkeypatch.setitem(datasets._SIZES, "many-strings", 1000)
    cases = [case for case in standard_cases(0.0) if case.pipeline == 16 and not case.setup]
    with running("redis-server", redis_server_command(), tmp_path) as server:
        prepare(cases, server)
        for case in cases:
            assert measure(attrs.evolve(case, requests=min(case.requests, 2000)), server, 0).requests_per_s > 0
            refused = server.info("errorstats")
            assert not refused, f"{case.name}: {refused}"
        sizes = [call(server.port, *words) for words in (("HLEN", "hash"), ("ZCARD", "zset"), ("XLEN", "stream"))]
        assert min(sizes) >= MEMBER_COUNT
        # Each request consumes one element, and in the end none is left.
        assert [call(server.port, "EXISTS", key) for key in ("list", "pop-set")] == [0, 0]
        assert len(call(server.port, "GEOSEARCH", *["geo", "FROMLONLAT", "10.5", "47.5", "BYRADIUS", "20", "km"])) > 10


@pytest.mark.release
@needs_redis
@pytest.mark.parametrize(
    ("setup", "option", "value"),
    [
        ("everysec", "appendfsync", b"everysec"),
        ("evicting", "maxmemory", b"67108864"),
    ],
)
def test_each_setup_is_measured_with_its_settings(tmp_path: Path, setup: str, option: str, value: bytes) -> None:
    case = next(case for case in standard_cases(0.0) if case.setup == setup)
    with running("redis-server", redis_server_command(), tmp_path, setup) as server:
        assert call(server.port, "CONFIG", "GET", option) == [option.encode(), value]
        prepare([case], server)
        assert measure(attrs.evolve(case, requests=2000), server, 0).requests_per_s > 0
        assert not server.info("errorstats")


@pytest.mark.release
@needs_redis
def test_memory_is_the_growth_of_a_server_that_holds_nothing_else() -> None:
    kinds = {kind.name: kind for kind in KINDS}
    redis = redis_server_command()
    growth = measure_growth(kinds["string of 32 bytes"], 50_000, redis, redis)
    # The key, the value, an entry of the hash table and a pointer to it.
    assert 100 < growth.redis_bytes < 160
    assert 0.9 < growth.ratio < 1.1


def test_errors_of_the_server_are_reported(own_redis_server: ServerProcess) -> None:
    server = Server("redis-server", own_redis_server.port, own_redis_server.pid)
    with pytest.raises(BenchError, match="redis-server refuses a request for test data: -WRONGTYPE"):
        fill(server, [template("SET", "zset", "x") % (), *data("list", 3), template("LPUSH", "zset", "%01d") % 1])


@needs_redis
def test_a_run_measures_throughput_and_the_servers_cpu_time(tmp_path: Path) -> None:
    with running("redis-server", redis_server_command(), tmp_path) as server:
        taken = measure(Case("SET", ("SET", "key:__rand_int__", "x"), 50, 16, 200_000, "nothing"), server, 0)
        assert taken.requests_per_s > 1000
        assert 0.1 < taken.cpu_us_per_request < 1000
        with pytest.raises(BenchError, match="not compiled"):
            require_compiled(server)
    assert not Path(f"/proc/{server.pid}").exists()


def test_a_server_that_does_not_start_is_reported_with_its_output(tmp_path: Path) -> None:
    with (
        pytest.raises(BenchError, match=r"(?s)broken did not start on port \d+:.*no such place"),
        running("broken", ["sh", "-c", "echo no such place; exit 1"], tmp_path),
    ):
        pass


@pytest.mark.release
@needs_redis
def test_two_equal_caches_have_the_same_hit_rate() -> None:
    command = redis_server_command()
    rates = measure_hit_rates("allkeys-lru", 4000, command, command)
    assert 0.3 < rates.node_rate < 0.9
    assert abs(rates.node_rate - rates.redis_rate) < 0.05
    assert abs(rates.node_keys - 20_000) < 2000


@pytest.mark.release
@needs_redis
def test_every_function_of_scripts_has_a_call_that_runs(tmp_path, monkeypatch) -> None:
    commands = {"node": node_command(sys.executable), "redis": redis_server_command()}
    [cost] = bench_sandbox(commands, 1, "rawget", Console(quiet=True))["sandbox"]
    assert cost["ratio"] == pytest.approx(cost["peer_ns"] / cost["node_ns"])
    with running("node", commands["node"], tmp_path) as node:
        assert [node.call("EVAL", script_for(name), 0, 2) for name in CALLS] == [None] * len(CALLS)
        assert all(node.call("EVAL", result_script_for(name), 0) for name in CALLS)
        assert node.call("EVAL", result_script_for("string.sub"), 0) == b"{number 1 = string mail}"
    monkeypatch.setitem(CALLS, "rawget", "server.sha1hex(key)")
    console = Console(record=True, width=200)
    assert bench_sandbox(commands, 1, "rawget", console)["sandbox"] == []
    assert "redis is left out for rawget: ERR" in console.export_text()
    monkeypatch.setitem(CALLS, "rawget", "redis.call('INFO', 'server')")
    with pytest.raises(BenchError, match="no peer has the node's result for rawget"):
        bench_sandbox(commands, 1, "rawget", Console(quiet=True))
    monkeypatch.delitem(CALLS, "math.abs")
    with pytest.raises(BenchError, match=r"no call of math\.abs"):
        bench_sandbox(commands, 1, "rawget", Console(quiet=True))


@pytest.mark.release
def test_a_pause_of_the_server_counts_as_a_wait():
    def pause(server):
        call(server.port, "DEBUG", "SLEEP", "0.5")

    work = Work("sleep", lambda server, *_: nullcontext(lambda: pause(server)))
    commands = {"node": [*node_command(sys.executable), "--enable-debug-command", "yes"]}
    # If this process stalls, no PING may fall into the pause.
    wait_until(lambda: measure_delays(work, 1, commands, 1)[0].longest_wait_ms > 400, 60, "a PING has waited")
