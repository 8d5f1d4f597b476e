"""The live page of `trivet metrics`: its title, the bar of slots, and the history."""

import re
from itertools import pairwise

import pytest
from attrs import evolve

from tests.support.fleets import changed, fleet, node, without
from trivet_deploy.admin.monitoring.charts import history_charts, slot_shares
from trivet_deploy.admin.monitoring.history import History
from trivet_deploy.admin.monitoring.overview import overview
from trivet_deploy.admin.monitoring.views import View
from trivet_deploy.admin.monitoring.web import live_page, table_page


def periods(*samples):
    history = History()
    for before, now in pairwise(samples):
        history.add(before, now)
    return history.periods


def promoted(time_s, **info):
    return changed(without(fleet(time_s), 0), node(3, 0, 3, is_primary=True, **info))


def test_the_page_has_a_title_and_needs_no_other_file():
    samples = fleet(0), fleet(2)
    page = live_page("servers at <a>:1", samples, periods(*samples))
    assert "<h1>Trivet: servers at &lt;a&gt;:1</h1>" in page
    assert "<title>Trivet: servers at &lt;a&gt;:1 (warning)</title>" in page
    assert re.findall(r'\b(?:src|href)="[^"]*"|url\(|@import', page) == ['href="data:,"']


def test_the_page_works_when_no_node_answers():
    samples = fleet(0), without(fleet(2), *range(6))
    assert "(critical)</title>" in live_page("x", samples, periods(*samples))


def test_cells_are_escaped_and_only_advice_has_markup():
    page = table_page("x", View("<b>", ["key", "state", "what to do"], [["`<i>`", "no answer", "Run `<trivet>`."]]))
    assert "<h2>&lt;b&gt;</h2>" in page
    assert ">`&lt;i&gt;`</td>" in page
    assert '<span class="bad">no answer</span>' in page
    assert "Run <code>&lt;trivet&gt;</code>." in page


def test_the_bar_shows_unserved_slots_and_a_shard_keeps_its_color():
    *_, unserved = slot_shares(without(fleet(0), 0, 2))
    assert (unserved.slots, unserved.hue, unserved.path) == (10923, None, "M0 0h5461v1H0zM10922 0h5462v1H10922z")
    first, *others = slot_shares(fleet(0))
    assert slot_shares(promoted(2)) == [evolve(first, name="127.0.0.1:7003"), *others]


def test_the_history_keeps_five_minutes():
    kept = periods(*(fleet(time_s, 1) for time_s in range(0, 1000, 10)))
    assert (kept[0].start_s, kept[-1].end_s) == (690, 990)
    assert [text for _, text in history_charts(kept)[0].ticks][::5] == ["\N{MINUS SIGN}5 min", "now"]


def test_the_axes_have_units_and_a_line_has_a_gap_without_samples():
    busy = [fleet(time_s, calls={"set": 500 * time_s}) for time_s in range(0, 60, 15)]
    throughput, latency, memory = history_charts(periods(without(fleet(-15), *range(6)), *busy))
    assert throughput.scale == ["2k/s", "1k/s", "0"]
    assert (throughput.lines[0].latest, throughput.lines[0].path) == ("1.5k/s", "M25.0 25.0H50.0V25.0H75.0V25.0H100.0")
    assert [line.latest for line in latency.lines] == ["10 µs", "16 µs"]
    assert (memory.scale[0], [line.latest for line in memory.lines]) == ("800 MB", ["370 MB", "741 MB"])


def test_a_failover_is_marked_once_also_if_the_replica_was_silent_before():
    kept = periods(fleet(0), without(fleet(2), 0, 3), promoted(4), promoted(6))
    for chart in history_charts(kept):
        assert chart.failovers == [(95, "127.0.0.1:7003 became a primary 2 s ago")]
    assert not periods(fleet(0), promoted(2, run_id="restarted as a primary"))[0].promoted


def with_each(sample, numbers, **changes):
    info = changes.pop("info", {})
    return changed(sample, *(evolve(sample.nodes[n], info=sample.nodes[n].info | info, **changes) for n in numbers))


@pytest.mark.parametrize(
    ("sample", "served"),
    [
        (fleet(0), 16384),
        (with_each(fleet(0), range(6), cluster={"cluster_state": "fail"}), 0),
        (with_each(fleet(0), [3], cluster={"cluster_state": "fail"}), 16384),
        (with_each(fleet(0), [0], info={"loading": "1"}), 10923),
        (with_each(fleet(0), [0], info={"sync_state": "waiting"}), 10923),
        (with_each(fleet(0), [0], info={"sync_state": "promoting"}), 10923),
        (without(fleet(0), 0), 10923),
        (changed(fleet(0), node(3, 0, 3, is_primary=True)), 16384),
    ],
    ids=["ok", "down", "replica down", "loading", "waiting", "promoting", "silent", "claimed twice"],
)
def test_the_headline_and_the_bar_count_only_slots_that_are_served(sample, served):
    assert overview(sample, sample).title.endswith(f", {served} of 16384 slots served")
    assert sum(share.slots for share in slot_shares(sample) if share.hue is None) == 16384 - served
