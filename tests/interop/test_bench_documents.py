"""`trivet bench --documents` runs beside Debian's RediSearch, which finds as many documents as the node."""

import json

import pytest
from click.testing import CliRunner

from tests.support.tools import give_up
from trivet_deploy.cli.bench import bench
from trivet_deploy.internal.bench.documents import REDISEARCH

pytestmark = pytest.mark.release


def test_each_part_has_its_rows(tmp_path):
    if not REDISEARCH.exists():
        give_up("needs Debian's redis-redisearch")
    options = ["--documents", "--quick", "--rounds", "1", "--interpreted", "--output", str(tmp_path)]
    result = CliRunner().invoke(bench, options)
    assert result.exit_code == 0, result.output
    [written] = tmp_path.glob("*.json")
    rows = json.loads(written.read_text())["documents"]
    assert {row["reference_name"] for row in rows} == {"RediSearch", "numpy", "its text", "GET", "the same in 100 KB"}
    assert "GROUPBY with AVG and MAX, 500 documents" in {row["case"] for row in rows}
    assert all(row["node"] > 0 and row["reference"] > 0 for row in rows if row["unit"] == "µs")
