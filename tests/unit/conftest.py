"""Unit tests start no process, and generated examples have no time limit."""

import os
import subprocess

import pytest
from hypothesis import HealthCheck, settings

from tests.support.amount import scaled

_SERVER_FIXTURES = {"redis_server", "redis_cluster_node", "trivet_server", "trivet_sentinels", "trivet_cluster"}
_ADVICE = "this test starts a process: move it to tests/processes"

settings.register_profile(
    "unit",
    max_examples=scaled(25),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    derandomize=os.environ.get("CI") == "true",
)
settings.load_profile("unit")


@pytest.fixture(autouse=True)
def _no_processes(request, monkeypatch):
    assert _SERVER_FIXTURES.isdisjoint(request.fixturenames), _ADVICE
    monkeypatch.setattr(subprocess.Popen, "__init__", lambda *_, **__: pytest.fail(_ADVICE))
