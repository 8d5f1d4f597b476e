"""`trivet bench --silence`: a short run works, and it notices a node that does not answer."""

import io
import sys

import attrs
import pytest
from rich.console import Console

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.case import Case
from trivet_deploy.internal.bench.growth.silence import (
    LIMIT_MS,
    bench_silence,
    large_parts,
    measure_silences,
    measure_whole_silences,
)
from trivet_deploy.internal.bench.growth.whole_values import WholeOperation, chosen_operations, scene_name
from trivet_deploy.internal.bench.servers import node_command

pytestmark = pytest.mark.long

NODE = node_command(sys.executable)


@pytest.mark.release
def test_each_case_gets_a_figure():
    only = "geo index"
    console = Console(file=io.StringIO())
    results = bench_silence(NODE, 1000, only, console)["silences"]
    whole = {scene_name(shape) for shape in chosen_operations(only)}
    assert {each["scene"] for each in results} == {part.name for part in large_parts(only)} | whole
    assert all(each["elapsed_ms"] > 0 for each in results)
    assert f"of {len(results)} cases exceed" in console.file.getvalue()


@pytest.mark.release
def test_a_node_that_hangs_exceeds_the_limit():
    part = attrs.evolve(large_parts("large string")[0], cases=[Case("DEBUG SLEEP 3")])
    (silence,) = measure_silences(part, NODE, 10)
    assert silence.elapsed_ms > LIMIT_MS > silence.cpu_ms


@pytest.mark.release
def test_an_operation_that_blocks_the_node_exceeds_the_limit_for_clients():
    def keep_busy(stage):
        stage.primary.call("EVAL", "local t = redis.call('TIME')[1] while redis.call('TIME')[1] + 0 < t + 2 do end", 0)

    choice = {"list, members": [WholeOperation("a long script", keep_busy, serving=(0,))]}
    ((of_sentinel, of_client),) = measure_whole_silences(choice, NODE, 10)
    assert of_client.is_of_client
    assert of_client.is_too_long
    assert not of_sentinel.is_of_client


def test_an_unknown_name_is_an_error():
    with pytest.raises(BenchError, match="no case has 'nonsense'"):
        bench_silence(NODE, 10, "nonsense", Console())
