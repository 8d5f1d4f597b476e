"""`trivet bench --features`: each feature runs through each interface, and the list names what costs far more."""

import json
import sys

import pytest

from tests.support.commands import run_trivet
from trivet_deploy.internal.bench import features
from trivet_deploy.internal.bench.growth import run
from trivet_deploy.internal.bench.growth.verdict import Row
from trivet_deploy.internal.bench.servers import redis_server_command

pytestmark = pytest.mark.long


@pytest.mark.release
@pytest.mark.needs("redis-server")
@pytest.mark.needs("haproxy")
@pytest.mark.parametrize("interface", features.INTERFACES)
def test_every_feature_runs_and_has_a_peer_unless_that_lacks_its_command(interface, monkeypatch):
    monkeypatch.setattr(features, "SIZE", 2)
    monkeypatch.setattr(features, "_TURN_S", 0)
    monkeypatch.setattr(run, "_MEASUREMENTS_MAX", 1)
    rows = list(features.measure_features(sys.executable, {"redis": redis_server_command()}, 1, interface))
    assert {row.scene for row in rows} == {interface}
    assert {row.case for row in rows if not row.peers_us} <= {"JSON.SET", "JSON.GET", "HEXPIRE"}


@pytest.mark.release
def test_the_command_compares_embedded_servers_with_fakeredis(tmp_path):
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
