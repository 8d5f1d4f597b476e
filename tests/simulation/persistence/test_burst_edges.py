"""The undo of a burst tells of the deletes next to it, which the same program may have sent."""

import re

import pytest

from tests.support.moments import Reports, history_of, now_ms, restored_data, with_history
from trivet_deploy.admin.files.entries import flushes_and_bursts
from trivet_deploy.admin.files.times import parse_time
from trivet_deploy.admin.undo.history import Moment
from trivet_deploy.cli.history import Until

pytestmark = pytest.mark.long


@pytest.mark.parametrize("is_before", [False, True])
@pytest.mark.parametrize(("pause_ms", "is_named"), [(100, False), (8000, True), (61_000, False)])
def test_deletes_that_a_pause_separates_from_a_burst_are_named(simulate, tmp_path, pause_ms, is_named, is_before):
    system = simulate(with_history(replicas=0))
    [node] = system.nodes
    keys = [str(number) for number in range(150)]
    system.call(node, "MSET", *(word for key in [*keys, "rest"] for word in (key, "1")))
    for batch in (["rest"], keys) if is_before else (keys, ["rest"]):
        system.world.run(pause_ms)
        system.call(node, "DEL", *batch)
    system.world.run(2000)
    reports = Reports()
    with history_of(system.nodes, tmp_path) as history:
        [entry] = flushes_and_bursts(history.changes(Reports()))
        Until(entry.name, only_adds=True).rebuild([tmp_path], tmp_path, reports)
        advice = re.search(r"1 further keys .*: 'rest'\. .* --until (\S+)", " ".join(reports.notes))
        assert bool(advice) == is_named
        if advice:
            assert (0, b"rest") in restored_data(history, Moment(parse_time(advice[1], now_ms(system))), tmp_path)
