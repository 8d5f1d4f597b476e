"""`trivet bench --peaks` on real nodes."""

import json
import sys

import attrs
import pytest

from tests.support.commands import run_trivet
from trivet_deploy.internal.bench.growth.case import Case
from trivet_deploy.internal.bench.growth.peaks import LIMIT_BYTES, Effort, measure_peaks
from trivet_deploy.internal.bench.growth.run import all_parts
from trivet_deploy.internal.bench.servers import node_command

pytestmark = pytest.mark.release


def test_a_write_that_keeps_memory_is_listed_on_all_three_nodes():
    cases = [Case("GET $k"), Case("SET $k $v"), Case("SETRANGE key:$reply 4000000 x", before="INCR count")]
    part = attrs.evolve(all_parts("small string")[0], cases=cases)
    [[level, growing]] = measure_peaks(part, node_command(sys.executable), Effort(1, 10, 600))
    assert (level.case, level.repeats) == ("SET k v", 10)
    assert max(level.primary_bytes, level.replica_bytes) < LIMIT_BYTES
    assert min(growing.primary_bytes, growing.replica_bytes, growing.load_bytes) > LIMIT_BYTES
    assert growing.is_listed


def test_a_repeated_union_needs_bounded_memory():
    part = attrs.evolve(all_parts("large zset, long")[0], cases=[Case("ZUNIONSTORE result 1 $k")])
    [[peak]] = measure_peaks(part, node_command(sys.executable), Effort(2, 200, 600))
    assert (peak.repeats, peak.is_listed) == (200, False)


def test_the_command_writes_the_figures(tmp_path):
    done = run_trivet("bench", "--peaks", "--quick", "--interpreted", "--only", "UNLINK", "--output", tmp_path)
    assert "0 of 1 writes" in done.stdout
    [path] = tmp_path.iterdir()
    assert [peak["case"] for peak in json.loads(path.read_text())["peaks"]] == ["UNLINK new"]
