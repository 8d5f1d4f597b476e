"""The examples of docs/monitoring.md."""

import shutil
import subprocess

import pytest
import yaml

from tests.support.manual import ROOT, Shell, examples
from tests.support.processes import wait_until
from tests.support.promtool import find_promtool

pytestmark = pytest.mark.long


def test_top_and_check_of_a_new_cluster(tmp_path):
    commands, compare = examples("docs/monitoring.md", "sh")
    up, top, check = commands.splitlines()
    with Shell(tmp_path, COLUMNS="80") as shell:
        shell.run(up)
        # On a busy machine, a server can miss a timeout.
        wait_until(lambda: shell.run(check, check=False).startswith("no problems"), 120, "a check without problems")
        lines = shell.run(top).splitlines()
        wait_until(lambda: shell.run(compare, check=False).startswith("no problems"), 120, "equal data")
    assert lines[0].startswith("0 operations/s, 0 keys")
    assert max(map(len, lines)) <= 80


def test_prometheus_accepts_the_configuration(tmp_path):
    (text,) = examples("docs/monitoring.md", "yaml")
    (job,) = yaml.safe_load(text)["scrape_configs"]
    assert "trivet" in job["job_name"]
    promtool = find_promtool() or pytest.skip("promtool is missing")
    (tmp_path / "prometheus.yml").write_text(text)
    shutil.copy(ROOT / "deploy/prometheus/alerts.yml", tmp_path)
    subprocess.run([promtool, "check", "config", "prometheus.yml"], cwd=tmp_path, check=True, timeout=120)
