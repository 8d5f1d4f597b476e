"""Which commands are operations of applications, and how long they took."""

import pytest
from attrs import evolve

from tests.support.fleets import changed, fleet, node, without
from tests.support.node import TestNode
from trivet_deploy.admin.monitoring.load import MANAGEMENT, READS, loads, total
from trivet_deploy.admin.monitoring.overview import overview


def operations(before, now):
    return total(loads(before, now).values()).operations


@pytest.mark.parametrize("hellos", [{}, {"total_sentinel_hellos": "3"}], ids=["Redis", "Trivet"])
def test_an_idle_cluster_has_no_operations(hellos):
    calls = {"ping": 60, "info": 9, "cluster|nodes": 2, "config|get": 4, "replconf": 2, "publish": 3}
    before = fleet(0, **dict.fromkeys(hellos, "0"))
    assert overview(before, fleet(2, calls=calls, **hellos)).title.startswith("0 operations/s")


def test_messages_of_applications_count():
    before, calls = fleet(0, 1, total_sentinel_hellos="5"), {"publish": 100}
    assert operations(before, fleet(2, 1, calls=calls, total_sentinel_hellos="8")) == 97
    assert operations(fleet(0, 1), fleet(2, 1, calls=calls)) == 94, "Redis: three sentinels can send six in 2 s"


def test_a_replica_counts_its_reads_but_not_the_writes_of_its_primary():
    view = overview(fleet(0, 1), fleet(2, 1, calls={"set": 200, "get": 20, "xinfo|stream": 2}))
    assert [row[view.headings.index("ops/s")] for row in view.rows[:2]] == ["111", "11"]


def test_a_write_counts_once_in_a_failover():
    nodes = [node(number, 0, 1, is_primary=number == 1, calls={"set": 100}) for number in (0, 1)]
    handed_over = changed(fleet(2, 1), *nodes)
    assert operations(fleet(0, 1), handed_over) == operations(fleet(0, 1), without(handed_over, 0)) == 100


def test_rates_need_two_samples_of_the_same_process():
    def rates(before, now):
        view = overview(before, now)
        return [view.rows[0][view.headings.index(heading)] for heading in ("ops/s", "hits")]

    before, now = fleet(1, calls={"get": 100}), fleet(3, calls={"get": 300})
    assert rates(before, now) == ["100", "100 %"]
    assert rates(before, fleet(3, calls={"get": 300}, run_id="restarted")) == ["", ""]
    assert rates(before, fleet(3, calls={"get": 10})) == ["", ""], "CONFIG RESETSTAT"
    assert rates(evolve(before, nodes=[]), now) == rates(without(before, 0), now) == ["", ""]


def test_durations_are_those_of_the_operations_since_the_last_sample():
    def sample(time_s, gets, **durations):
        primary = node(0, 0, 1, is_primary=True, calls={"get": gets, "info": gets})
        return changed(fleet(time_s, 1), evolve(primary, durations=durations))

    before = sample(0, 50, get=[(1056, 50)])
    load = total(loads(before, sample(2, 150, get=[(16, 98), (66, 100), (1056, 150)], info=[(4227, 150)])).values())
    assert (load.mean_us, load.percentile_us(0.5), load.percentile_us(0.99)) == (10, 16, 66)
    idle = total(loads(before, evolve(before, time_s=2)).values())
    assert idle.mean_us is idle.percentile_us(0.99) is None


def test_the_lists_of_commands_agree_with_the_node():
    commands = [each for entry in TestNode().call("COMMAND") for each in (entry, *entry[9])]
    reads = {each[0].decode().partition("|")[0] for each in commands if b"readonly" in each[2]}
    assert reads - MANAGEMENT == READS
    assert {each[0].decode() for each in commands} >= MANAGEMENT
