"""The benchmark of client libraries in an outage: its counts, and a short run."""

import json

import pytest
from click.testing import CliRunner

from trivet_deploy.cli.bench import bench
from trivet_deploy.internal.bench.outages import Call, delays, outcomes


def test_a_write_is_doubled_if_it_ran_twice_and_lost_only_if_it_was_acknowledged():
    errors = {"once": None, "twice": None, "lost": None, "refused": "Down", "failed twice": "Timeout"}
    calls = [Call("read", False, 0, 0, "Down"), *(Call(key, True, 0, 0, error) for key, error in errors.items())]
    stored = {"once": b"1", "twice": b"2", "failed twice": b"2"}
    assert outcomes(calls, lambda *keys: list(map(stored.get, keys))) == {
        "calls": 6,
        "errors": {"Down": 2, "Timeout": 1},
        "failed_reads": 1,
        "failed_writes": 2,
        "doubled": 2,
        "lost": 1,
    }


def test_delays_leave_out_a_shard_only_while_it_is_disturbed():
    delays_s = {"{a}": [9, 1, 9, 3, 3, 9], "{b}": [9, 1, 4, 9, 9, 9]}
    calls = [Call(tag, False, *times_s, None) for tag, row in delays_s.items() for times_s in enumerate(row)]
    assert delays(calls, 1, {"{a}": 2, "{b}": 3}, 5) == {"median_ms": [1000, 3000], "p99_ms": [1000, 4000]}


def test_a_period_without_a_finished_call_has_no_delay():
    calls = [Call("{b}", False, due_s, 9, None) for due_s in (1, 2)]
    assert delays(calls, 1, {"{a}": 2}, 3)["median_ms"] == [None, 9000]


@pytest.mark.release
def test_the_libraries_meet_a_real_fault(tmp_path):
    result = CliRunner().invoke(bench, ["--clients", "--quick", "--only=trivet pause", f"--output={tmp_path}"])
    assert result.exit_code == 0, result.output
    [path] = tmp_path.glob("*.json")
    ours, peer, *_ = json.loads(path.read_text())["outages"]
    assert (ours["client"], peer["client"]) == ("trivet", "redis-py")
    assert ours["calls"] > 0 and ours["failed_reads"] == ours["doubled"] == 0
    assert ours["errors"] == {"ConnectionLost": ours["failed_writes"]}
