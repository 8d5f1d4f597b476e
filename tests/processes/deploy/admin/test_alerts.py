"""promtool evaluates the alert rules and the queries of the dashboard. Series have one value for each minute."""

import json
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.fleets import fleet
from tests.support.promtool import find_promtool
from tests.support.tools import ROOT
from trivet_deploy.admin.monitoring.families import families
from trivet_deploy.admin.monitoring.load import loads, total
from trivet_deploy.model.sample import FleetSample

# The first run downloads promtool.
pytestmark = pytest.mark.long

ALERTS = ROOT / "deploy/prometheus/alerts.yml"
PANELS = json.loads((ROOT / "deploy/grafana/dashboard.json").read_text())["panels"]
UP = 'up{job="trivet"}'
NODE_UP = 'trivet_node_up{instance="e", node="a"}'
CRITICAL = 'trivet_problems{instance="e", rule="disk", severity="critical"}'
WARNING = 'trivet_problems{instance="e", rule="lag", severity="warning"}'
DIFFER = 'trivet_problems{instance="e", rule="copies-differ", severity="critical"}'
ROLE = 'trivet_node_role{instance="e", node="a", role="primary"}'
KNOWN, ANSWERING = "trivet_proxy_known_sentinels", "trivet_proxy_answering_sentinels"
HEALTHY = {UP: "1+0x10", NODE_UP: "1+0x10", CRITICAL: "0+0x10", WARNING: "0+0x10"}
# For each alert: series that fire it within ten minutes, and similar ones that must never fire anything.
CASES = {
    "TrivetExporterDown": ({UP: "1 0+0x9", NODE_UP: "1 stale"}, {UP: "1 0 1+0x8", 'up{job="other"}': "0+0x10"}),
    "TrivetMetricsMissing": ({UP: "1 stale", NODE_UP: "1 stale"}, {NODE_UP: "1 stale 1+0x8"}),
    "TrivetCritical": ({CRITICAL: "0+0x8 1 1"}, {CRITICAL: "0 1 0+0x8"}),
    "TrivetWarning": ({WARNING: "0+0x4 2+0x5"}, {WARNING: "1 1 1 0+0x7"}),
    "TrivetCopiesDiffer": ({DIFFER: "0 1 0 0 1 0 1 0+0x3"}, {DIFFER: "0 1 0+0x8"}),
    "TrivetNodeRestarts": ({"trivet_uptime_seconds": "90 5 65 5 65 5"}, {"trivet_uptime_seconds": "90 5+60x9"}),
    "TrivetFrequentFailovers": ({ROLE: "1 0 1 0 1"}, {ROLE: "1 0 1 1 1"}),
    "TrivetSlowDisk": ({"trivet_aof_delayed_syncs_total": "0+1x10"}, {"trivet_aof_delayed_syncs_total": "7 7 8+0x8"}),
    "TrivetConnectionsRejected": (
        {"trivet_rejected_connections_total": "0+1x10"},
        {"trivet_rejected_connections_total": "7+0x10"},
    ),
    "TrivetProxyDown": ({"trivet_proxy_up": "1 0+0x9"}, {"trivet_proxy_up": "1 0 1+0x8"}),
    "TrivetProxyBlind": ({KNOWN: "3+0x10", ANSWERING: "3 0+0x9"}, {KNOWN: "3+0x10", ANSWERING: "3 0 3+0x8"}),
    "TrivetProxyLostSentinels": ({KNOWN: "3+0x10", ANSWERING: "3 2+0x9"}, {KNOWN: "3+0x10", ANSWERING: "2 2 2 3+0x7"}),
    "TrivetProxyGaveUp": (
        {"trivet_proxy_hold_timeouts_total": "0+1x10"},
        {"trivet_proxy_hold_timeouts_total": "7+0x10"},
    ),
}


def expect(series: dict[str, str], expression: str, samples: dict[str, int]) -> dict[str, Any]:
    """Return a test for promtool: after ten minutes, the expression has these values by labels."""
    expected = [{"labels": labels, "value": value} for labels, value in samples.items()]
    return {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [{"expr": expression, "eval_time": "10m", "exp_samples": expected}],
    }


def assert_passes(directory: Path, tests: list[dict[str, Any]]) -> None:
    promtool = find_promtool()
    if promtool is None:
        pytest.skip("needs promtool: apt-get is missing, or could not download it")
    path = directory / "tests.yml"
    path.write_text(yaml.safe_dump({"rule_files": [str(ALERTS)], "tests": tests}))
    result = subprocess.run([promtool, "test", "rules", path], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def test_each_alert_fires_for_its_fault_alone(tmp_path: Path) -> None:
    assert {rule["alert"] for rule in yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]} == set(CASES)
    fired = 'count by (alertname) (max_over_time(ALERTS{alertstate="firing", severity=~"warning|critical"}[1h]))'
    tests = []
    for name, (fault, harmless) in CASES.items():
        tests += [expect(HEALTHY | fault, fired, {f'{{alertname="{name}"}}': 1}), expect(HEALTHY | harmless, fired, {})]
    assert_passes(tmp_path, tests)


def exporters(down: str) -> dict[str, str]:
    """Return the series `up` of the hosts a, b and c, as docs/production.md scrapes them."""
    return {f'up{{job="trivet", instance="{host}"}}': "1 0+0x9" if host in down else "1+0x10" for host in "abc"}


@pytest.mark.parametrize(
    ("down", "effect"),
    [
        ("a", "Exporters of the job trivet that still report: 2."),
        ("ab", "Exporters of the job trivet that still report: 1."),
        ("abc", "The job trivet has no exporter left, so none of its other alerts can fire."),
    ],
)
def test_a_lost_exporter_tells_whether_others_still_report(tmp_path: Path, down: str, effect: str) -> None:
    advice = "Check its host and `trivet metrics`."
    alerts = [
        {
            "exp_labels": {"job": "trivet", "instance": host, "severity": "critical"},
            "exp_annotations": {"summary": f"{host} does not answer. {advice} {effect}"},
        }
        for host in down
    ]
    series = exporters(down) | {'up{job="trivet-other", instance="d"}': "1+0x10"}
    test = expect(series, "count(up == 0)", {"{}": len(down)})
    test["alert_rule_test"] = [{"eval_time": "10m", "alertname": "TrivetExporterDown", "exp_alerts": alerts}]
    assert_passes(tmp_path, [test])


def test_a_lost_exporter_does_not_hide_that_the_others_have_no_metrics(tmp_path: Path) -> None:
    fired = 'count(ALERTS{alertname="TrivetMetricsMissing", alertstate="firing"})'
    tests = [
        expect(exporters("a"), fired, {"{}": 1}),
        expect(exporters("a") | {NODE_UP: "1+0x10"}, fired, {}),
        expect(exporters("abc"), fired, {}),
    ]
    assert_passes(tmp_path, tests)


@pytest.mark.release
def test_tiles_are_green_only_while_the_exporter_answers(tmp_path: Path) -> None:
    names = ("node_up", "snapshot_ok", "aof_write_ok", "aof_rewrite_ok", "sentinel_primary_up")
    good = {f'trivet_{name}{{instance="e"}}': 1 for name in names}
    good |= {CRITICAL: 0, WARNING: 0, 'trivet_slots{instance="e"}': 16384}
    healthy = {name: f"{value}+0x10" for name, value in good.items()}
    faulty = {name: f"{value - 1 if value else 1}+0x10" for name, value in good.items()}
    dead = {name: f"{value}+0x9 stale" for name, value in good.items()}
    tiles = [panel for panel in PANELS if panel["type"] == "stat" and "green" in str(panel["fieldConfig"])]
    assert tiles
    tests = []
    for tile in tiles:
        (target,) = tile["targets"]
        assert target["instant"], "a range has values from before the exporter stopped"
        assert tile["fieldConfig"]["defaults"]["thresholds"]["steps"][0]["color"] == "gray", "the color of no value"
        query = f"sum({target['expr'].replace('$instance', 'e')})"
        is_exporter = tile["title"] == "Exporter"
        tests += [
            expect(healthy, query, {"{}": 0}),
            expect(faulty, query, {"{}": 0 if is_exporter else 1}),
            expect(dead, query, {"{}": 1} if is_exporter else {}),
        ]
    assert_passes(tmp_path, tests)


def shard_at(minute: int, calls_per_s: dict[str, int], hellos_per_s: int) -> FleetSample:
    """Return a primary and a replica, each of which has run these commands all the time."""
    time_s = 60 * minute
    calls = {name: time_s * rate for name, rate in calls_per_s.items()}
    sample = fleet(time_s, 1, calls=calls, total_sentinel_hellos=str(time_s * hellos_per_s))
    for node in sample.nodes:
        node.info.update(redis_version="8.0", used_cpu_sys="0", used_cpu_user="0", uptime_in_seconds=str(time_s))
        node.info.update(
            {f"cmdstat_{name}": f"calls={n},usec={n},failed_calls=0,rejected_calls=0" for name, n in calls.items()}
        )
    return FleetSample(time_s, sample.nodes, [])


def scraped(samples: list[FleetSample]) -> dict[str, str]:
    """Return the series that the exporter makes of one sample for each minute."""
    series = defaultdict(list)
    for each in (each for sample in samples for family in families(sample) for each in family.samples):
        labels = ", ".join(f'{name}="{value}"' for name, value in {"instance": "e", **each.labels}.items())
        series[f"{each.name}{{{labels}}}"].append(str(float(each.value)))
    return {name: " ".join(values) for name, values in series.items()}


@pytest.mark.release
@pytest.mark.parametrize(
    ("calls_per_s", "hellos_per_s", "operations_per_s", "commands"),
    [
        ({}, 0, 0, []),
        ({"publish": 2}, 2, 0, []),
        ({"publish": 5, "set": 100, "get": 20}, 2, 3 + 100 + 2 * 20, ["publish", "set", "get"]),
    ],
    ids=["idle", "idle with sentinels", "busy"],
)
def test_the_dashboard_counts_the_operations_of_the_live_page(
    tmp_path, calls_per_s, hellos_per_s, operations_per_s, commands
):
    monitors = {"ping": 3, "info": 1, "cluster|nodes": 1}
    samples = [shard_at(minute, monitors | calls_per_s, hellos_per_s) for minute in range(11)]
    by_node = loads(*samples[-2:])
    assert total(by_node.values()).operations == 60 * operations_per_s

    def query(panel_id: int) -> str:
        (text,) = (panel["targets"][0]["expr"] for panel in PANELS if panel["id"] == panel_id)
        return text.replace("$instance", "e").replace("$node", ".*").replace("$__rate_interval", "4m")

    tile, of_each_node, most_frequent, slowest = map(query, (5, 7, 8, 9))
    series, named = scraped(samples), {f'{{command="{name}"}}': 1 for name in commands}
    tests = [
        expect(series, f"round({tile})", {"{}": operations_per_s}),
        expect(series, f"round({of_each_node})", {f'{{node="{a}"}}': n.operations // 60 for a, n in by_node.items()}),
        expect(series, f"count by (command) ({most_frequent})", named),
        expect(series, f"count by (command) ({slowest})", named),
    ]
    assert_passes(tmp_path, tests)
