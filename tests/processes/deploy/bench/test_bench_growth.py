"""`trivet bench --growth`: a short run works, and its verdict can fire."""

import json
import re
import sys
from types import SimpleNamespace

import pytest
from rich.console import Console

from tests.support.commands import run_trivet
from tests.support.samples import commands_of
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth import whole_values
from trivet_deploy.internal.bench.growth.case import Case
from trivet_deploy.internal.bench.growth.run import Part, all_parts, confirmed, measure_parts
from trivet_deploy.internal.bench.growth.scenes import VALUE_SCENES
from trivet_deploy.internal.bench.growth.stage import Player, Script
from trivet_deploy.internal.bench.growth.verdict import Row
from trivet_deploy.internal.bench.growth.whole_values import WholeOperation, chosen_operations, measure_whole_growth
from trivet_deploy.internal.bench.servers import node_command
from trivet_deploy.internal.bench.tables import growth_table
from trivet_node.commands import documentation
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

NODE = {"node": node_command(sys.executable)}


def row(node_us, peers_us, power=0):
    return Row("HGET k m", "large hash", 1000, power, node_us, peers_us)


def test_a_case_may_grow_only_if_its_documented_complexity_does():
    entries = documentation.load()
    growing = {
        name
        for part in all_parts()
        # The whole string is in the request or the reply.
        if part.values_at(1).kind != "string"
        for case in part.cases
        if case.power
        for name in commands_of(case)
    }
    assert {name for name in growing if re.fullmatch(r"O\((1|log\(N\))\)(;.*)?", entries[name]["complexity"])} == set()


@pytest.mark.release
def test_an_operation_on_a_whole_value_is_listed_if_its_work_is_quadratic():
    def visit_all_pairs(stage):
        script = "local n = redis.call('LLEN', 'large') for i = 1, n * n * 30 do end"
        with stage.primary.connect() as connection:
            Player(stage.primary, 1, connection).fill([encode_request(["EVAL", script, 0])])

    (save,) = chosen_operations("save in the background")["list, members"]
    choice = {"list, members": [save, WholeOperation("all pairs", visit_all_pairs)]}
    assert [each.is_listed for each in measure_whole_growth(choice, NODE["node"], 200)] == [False, True]


@pytest.mark.release
def test_a_change_of_method_between_the_two_sizes_is_not_listed(monkeypatch):
    def cost_us(stage, operation):
        size = stage.primary.call("LLEN", "large")
        return size if size < 500 else 5 * size

    monkeypatch.setattr(whole_values, "_cost_us", cost_us)
    (row,) = measure_whole_growth({"list, members": [WholeOperation("delete", print)]}, NODE["node"], 200)
    assert (row.size, row.growth, row.is_listed) == (1000, 10, False)


@pytest.mark.release
def test_an_error_of_the_node_ends_the_run():
    with pytest.raises(BenchError, match="node refuses LLEN k: WRONGTYPE"):
        list(measure_parts([Part(VALUE_SCENES[0], [Case("LLEN $k")])], NODE, pipeline=1))


@pytest.mark.release
@pytest.mark.needs("redis-server")
def test_the_command_compares_with_the_peers_that_have_a_command(tmp_path):
    result = run_trivet("bench", "--growth", "--interpreted", "--only", "small string", "--output", tmp_path)
    assert result.returncode == 0, result.stderr
    (path,) = tmp_path.iterdir()
    rows = {each["case"]: each for each in json.loads(path.read_text())["growth"]}
    assert list(rows["GET k"]["peers_us"]) == ["redis-server"]
    assert rows["GET k"]["ratio"] > 0
    assert rows["DELIFEQ new v"]["peers_us"] == {}
    assert f"of {len(rows)} measurements" in " ".join(result.stdout.split())


@pytest.mark.parametrize(
    ("measured", "is_listed"),
    [
        (row((1, 2), {"a": (1, 1)}), False),
        (row((1, 8), {}), True),
        (row((1, 8), {}, power=1), False),
        (row((1, 80), {"a": (1, 80)}, power=1), True),
        (row((4, 4), {"a": (2, 2), "b": (1, 2)}), True),
        (row((2, 4), {"a": (2, 1), "b": (2, 2)}), True),
    ],
)
def test_growth_and_the_ratio_to_the_best_peer_list_a_case(measured, is_listed):
    assert measured.is_listed == is_listed
    console = Console(width=120, record=True)
    console.print(growth_table([measured], "title"))
    assert ("HGET k m" in console.export_text()) == is_listed


def test_a_suspect_is_listed_only_if_further_measurements_agree():
    disturbed, calm = row((1, 9), {"a": (1, 1)}), row((1.2, 1.1), {"a": (1, 1)})
    passing, lasting, fine = Case("PING"), Case("TIME"), Case("ROLE")
    results = {passing: [disturbed, calm], lasting: [disturbed] * 3, fine: [calm]}
    rows = confirmed(list(results), lambda cases: [results[case].pop(0) for case in cases])
    assert [(each.node_us, each.is_listed) for each in rows] == [((1, 1.1), False), ((1, 9), True), ((1.2, 1.1), False)]
    assert not any(results.values())


@pytest.mark.parametrize("operations", [1, 6])
def test_a_pipeline_that_the_clock_has_missed_does_not_count(operations):
    readings_ns = iter([0, 0, 0, 7_000_000])
    player = SimpleNamespace(cpu_ns=lambda: next(readings_ns), send=lambda _: [b"PONG"])
    assert Script(Case("PING", pipeline=1), [{}] * operations, 10, []).cost_us(player) == 7000


def test_a_clock_that_misses_every_pipeline_is_an_error():
    player = SimpleNamespace(cpu_ns=lambda: 0, send=lambda _: [b"PONG"], server=SimpleNamespace(name="peer"))
    with pytest.raises(BenchError, match="the CPU clock of peer stood still"):
        Script(Case("PING", pipeline=1), [{}] * 6, 10, []).cost_us(player)
