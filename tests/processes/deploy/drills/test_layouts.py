"""Drills on servers that the options have chosen: each scenario runs, or says why it cannot."""

import json
import os
import shlex
import subprocess

import pytest

from tests.support.commands import run_trivet
from tests.support.processes import HOST, TRIVET
from trivet_deploy.drills.targets.kinds import TargetKind

pytestmark = pytest.mark.long


def drill(line, *words, **options):
    command = [*TRIVET, "drill", *line.split(), *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=220, **options)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("kill-primary --replicas 0", "no node can replace a primary"),
        ("pause-primary --primaries 2 --sentinels 0", "no node can replace a primary"),
        ("kill-primary-and-sentinel --sentinels 2", "fewer than three sentinels"),
        ("kill-all-replicas --replicas 0", "it has no replicas"),
        ("kill-during-reshard --primaries 1", "it has only one primary"),
        ("slow-link --no-cluster --replicas 0", "it has only one server"),
    ],
)
def test_a_scenario_says_what_the_servers_lack(line, reason, monkeypatch):
    monkeypatch.delattr(TargetKind, "make")
    done = run_trivet("drill", *line.split())
    assert done.returncode == 1
    assert reason in " ".join(done.stdout.split())


@pytest.mark.release
def test_commands_in_a_drill_get_its_servers_as_under_trivet_run(tmp_path):
    check = f'echo "$REDIS_URL$REDIS_SENTINELS" > url && {shlex.join(TRIVET)} status --json > status'
    variables = os.environ | {"REDIS_SENTINELS": "others", "XDG_STATE_HOME": str(tmp_path)}
    drill("rolling-restart --no-cluster --replicas 0 --password p@ss", "--check", check, cwd=tmp_path, env=variables)
    (node,) = json.loads((tmp_path / "status").read_text())["servers"]
    assert (tmp_path / "url").read_text() == f"redis://:p%40ss@{HOST}:{node['port']}\n"


@pytest.mark.release
@pytest.mark.parametrize(
    "line",
    [
        "planned-failover --endpoint --tls",
        pytest.param("kill-primary --no-cluster --server redis --wait", marks=pytest.mark.needs("redis-server")),
    ],
)
def test_other_servers_pass_with_a_password(line):
    drill(line, "--password", "p@ss w")
