"""The Grafana dashboard and the alert rules ask only for metrics and labels that `trivet metrics` has."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import promql_parser
import pytest
import yaml
from prometheus_client.metrics_core import Metric

from trivet_deploy.admin.monitoring.families import families
from trivet_deploy.model.sample import FleetSample, SentinelSample
from trivet_wire.addresses import Address

# `make test` does not install the parsers.
pytestmark = pytest.mark.long

DASHBOARD = json.loads((Path(__file__).resolve().parents[4] / "deploy/grafana/dashboard.json").read_text())
EXPRESSIONS = [target["expr"] for panel in DASHBOARD["panels"] for target in panel["targets"]]
ALERTS = yaml.safe_load((Path(__file__).resolve().parents[4] / "deploy/prometheus/alerts.yml").read_text())
EXPRESSIONS += [rule["expr"] for group in ALERTS["groups"] for rule in group["rules"]]
SUFFIXES = {"counter": ("_total",), "histogram": ("_bucket", "_sum", "_count"), "info": ("_info",)}


def exported() -> set[str]:
    """Return the names of all series. They do not depend on the servers."""
    return {f"{family.name}{suffix}" for family in all_families() for suffix in SUFFIXES.get(family.type, ("",))}


def all_families() -> list[Metric]:
    return list(families(FleetSample(0, [], [])))


def selectors(expression: str) -> Iterator[Any]:
    """Yield each selector of a query, such as `name{label="value"}`. Raises ValueError if the query is wrong."""
    found: list[Any] = []

    def visit(node: Any) -> bool:
        if isinstance(node, promql_parser.MatrixSelector):
            found.append(node.vector_selector)
        elif isinstance(node, promql_parser.VectorSelector):
            found.append(node)
        return True

    promql_parser.walk(promql_parser.parse(expression.replace("$__rate_interval", "1m")), visit)
    yield from found


@pytest.mark.parametrize("expression", EXPRESSIONS)
def test_an_expression_names_only_existing_metrics(expression: str) -> None:
    names = {selector.name for selector in selectors(expression)}
    assert names
    assert names <= {"up", *exported()}


def test_panels_do_not_overlap() -> None:
    places = [panel["gridPos"] for panel in DASHBOARD["panels"]]
    cells = [(x, y) for p in places for x in range(p["x"], p["x"] + p["w"]) for y in range(p["y"], p["y"] + p["h"])]
    assert len(cells) == len(set(cells))
    assert max(x for x, _ in cells) < 24


def test_names_follow_the_conventions_of_prometheus() -> None:
    for family in all_families():
        assert family.documentation.endswith("."), family.name
        assert not family.name.endswith(("_total", "_count", "_sum", "_ms", "_us", "_kb")), family.name


@pytest.mark.parametrize(("text", "label"), [("::1:7", "[::1]:7"), ("[::1]:7", "[::1]:7"), ("garbage", "garbage")])
def test_the_primary_of_a_sentinel_has_the_label_of_its_node(text, label):
    info = {"sentinel_tilt": "0", "master0": f"name=shard,status=ok,address={text},slaves=0,sentinels=1"}
    sample = FleetSample(0, (), [SentinelSample(Address("::1", 1), info)])
    [family] = (each for each in families(sample) if each.name == "trivet_sentinel_primary_up")
    assert [each.labels["primary"] for each in family.samples] == [label]
