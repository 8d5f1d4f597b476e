"""`trivet bench` with several peers."""

import json
import shutil

import pytest
from click.testing import CliRunner

from trivet_deploy.cli.bench import bench

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("redis-server"),
]


def test_peers_of_the_same_name_are_measured_apart(tmp_path):
    peers = ["--peer", "redis-server", "--peer", shutil.which("redis-server")]
    options = ["--leading", "--only", "16 KB", "--quick", "--rounds", "1", "--interpreted", "--output", str(tmp_path)]
    result = CliRunner().invoke(bench, [*peers, *options])
    assert result.exit_code == 0, result.output
    assert "geometric mean" in result.output
    [path] = tmp_path.glob("*.json")
    figures = json.loads(path.read_text())
    rates = {sample["server"]: sample["requests_per_s"] for sample in figures["samples"]}
    assert list(rates) == list(figures["builds"]) == ["node", "redis-server", "redis-server-2"]
    assert figures["geometric_mean"] == {"leading": pytest.approx(rates.pop("node") / max(rates.values()))}


def test_a_missing_peer_is_named(tmp_path):
    result = CliRunner().invoke(bench, ["--peer", str(tmp_path / "missing")])
    assert result.exit_code == 1
    assert "missing is not installed" in result.output
