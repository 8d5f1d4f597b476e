"""`trivet bench --libraries`: a short run works, and a load whose work is not done fails."""

import io
import json
import re
import sys

import attrs
import pytest
from rich.console import Console

from tests.support.commands import run_trivet
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.libraries.loads import LIBRARIES, require_libraries
from trivet_deploy.internal.bench.libraries.process import started
from trivet_deploy.internal.bench.libraries.run import bench_libraries, compare
from trivet_deploy.internal.bench.servers import node_command, running
from trivet_deploy.internal.bench.summary import Spread

pytestmark = pytest.mark.long

LOADS = {load.name: load for load in LIBRARIES}


@pytest.fixture
def node(tmp_path):
    with running("node", node_command(sys.executable), tmp_path) as server:
        yield server


@pytest.mark.release
def test_a_load_fails_if_the_server_loses_its_data(node, tmp_path):
    with started(LOADS["limits"], node, tmp_path) as work:
        work(21)
        node.call("FLUSHALL")
        with pytest.raises(BenchError, match=r"(?s)on node failed.*: expected "):
            work(63)


def test_the_ratio_is_taken_in_each_round_against_the_peer_with_the_lowest_median():
    row = compare("load", {"node": [10, 20, 40], "slow": [1, 30, 30], "best": [8, 20, 20]})
    assert (row.peer, row.ratio) == ("best", Spread(0.8, 0.5, 1.0))


def test_a_missing_library_is_reported_with_the_extra():
    with pytest.raises(BenchError, match=r"not installed: no_such_library\. pip install 'trivet\[libraries\]'"):
        require_libraries([attrs.evolve(LOADS["limits"], needs=("limits", "no_such_library"))])


@pytest.mark.release
@pytest.mark.needs("redis-server")
def test_the_command_writes_the_figures(tmp_path):
    options = ("--interpreted", "--quick", "--rounds", "2", "--only", "limits", "--output", tmp_path)
    result = run_trivet("bench", "--libraries", *options)
    assert result.returncode == 0, result.stderr
    (path,) = tmp_path.iterdir()
    figures = json.loads(path.read_text())
    (row,) = figures["libraries"]
    assert {server: len(samples) for server, samples in row["cpu_us"].items()} == {"node": 2, "redis-server": 2}
    assert figures["libraries_mean"] == pytest.approx(row["ratio"]["median"])
    assert "geometric mean" in result.stdout


def test_the_libraries_outside_the_training_are_reported_apart(monkeypatch):
    def measure_load(load, *_):
        return compare(load.name, {"node": [10], "peer": [5 if load.is_held_out else 10]})

    monkeypatch.setattr("trivet_deploy.internal.bench.libraries.run.measure_load", measure_load)
    console = Console(file=io.StringIO(), width=120)
    figures = bench_libraries({"node": [], "peer": []}, 1, 1, "", console)
    assert figures["held_out"] == ["rq", "dramatiq", "django-cacheops"]
    assert (figures["held_out_mean"], figures["libraries_mean"]) == pytest.approx((0.5, 0.5 ** (3 / 9)))
    assert re.search(r"training of a tuned build: *\nrq .*\ndramatiq .*\n.*\n.* these +0\.50", console.file.getvalue())
