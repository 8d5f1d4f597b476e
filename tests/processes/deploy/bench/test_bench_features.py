"""`trivet bench --features`: a short run, and the list names what costs far more."""

import json

import pytest

from tests.support.commands import run_trivet
from trivet_deploy.internal.bench import features
from trivet_deploy.internal.bench.growth import run
from trivet_deploy.internal.bench.growth.verdict import Row

pytestmark = pytest.mark.long


@pytest.mark.release
def test_the_command_compares_embedded_servers_with_fakeredis(tmp_path, monkeypatch):
    monkeypatch.setattr(features, "SIZE", 2)
    monkeypatch.setattr(features, "_TURN_S", 0)
    monkeypatch.setattr(run, "_MEASUREMENTS_MAX", 1)
    result = run_trivet("bench", "--embedded", "--rounds=1", "--output", tmp_path)
    assert result.returncode == 0, result.stderr
    (path,) = tmp_path.iterdir()
    rows = {each["case"]: Row(**each) for each in json.loads(path.read_text())["features"]}
    assert list(rows["GET"].peers_us) == ["fakeredis"]
    assert features.EMBEDDED in result.stdout


def test_the_list_has_what_costs_more_than_three_times_the_best_peer_at_either_size():
    costs_us = {"GET": (1, 1), "KEYS": (1, 4), "DUMP": (16, 1)}
    rows = [Row(case, "nodes", 60, 1, each, {"a": (1, 9), "b": (9, 1)}) for case, each in costs_us.items()]
    rows.append(Row("JSON.GET", "nodes", 60, 1, (99, 99), {}))
    assert features.feature_cells(rows)[1:] == [("nodes", "4.0", "DUMP: 16.0; KEYS: 4.0")]
