"""`trivet bench` with several peers, and its leading cases."""

import json
import shutil

import attrs
import pytest
from click.testing import CliRunner

from trivet_deploy.cli.bench import bench
from trivet_deploy.internal.bench.cases import FULL_CACHE, held_out_cases, leading_cases, standard_cases
from trivet_deploy.internal.bench.measure import measure, prepare
from trivet_deploy.internal.bench.servers import redis_server_command, running

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("redis-server"),
]


@pytest.mark.nightly(but_every=9)
@pytest.mark.parametrize("case", [*leading_cases(0.0), *held_out_cases(0.0)], ids=lambda case: case.label)
def test_a_leading_case_works_on_its_data_and_in_its_setup(case, tmp_path):
    assert case.name not in {other.name for other in standard_cases(0.0)}
    with running("redis-server", redis_server_command(), tmp_path, case.setup) as server:
        prepare([case], server)
        keys = server.key_count()
        sample = measure(attrs.evolve(case, requests=1600), server, 0)
        info = server.info("everything")
        assert (info["total_error_replies"], info["keyspace_misses"]) == ("0", "0")
        assert int(info["evicted_keys"]) > 0 if case.setup == FULL_CACHE else sample.keys == keys > 0
        assert info["cluster_enabled"] == str(int(case.setup == "cluster"))
        assert info["aof_enabled"] == str(int(case.setup in ("cluster", "everysec")))
        if case.setup == "replica":
            assert server.replica.key_count() == keys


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
