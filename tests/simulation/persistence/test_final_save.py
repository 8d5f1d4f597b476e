"""A node tells its log and its service manager that a long final save advances."""

import pytest

from trivet_deploy.internal.selftest.system import Deployment
from trivet_node.shell.process import NodeProcess

pytestmark = pytest.mark.long


@pytest.mark.interpreted
@pytest.mark.parametrize("sync_ms", [0, 6000])
def test_only_a_long_save_asks_systemd_for_more_time(simulate, monkeypatch, sync_ms):
    messages = []
    monkeypatch.setattr(NodeProcess, "notify_supervisor", lambda _, text: messages.append(text))
    settings = {"save": "3600 1", "rdbcompression": "no"}
    system = simulate(Deployment(replicas=0, sentinels=0, mode="async", appendfsync="", settings=settings))
    (node,) = system.nodes
    system.call(node, "SETRANGE", "large", 5 << 20, "x")
    node.storage.sync_ms = sync_ms
    node.terminate()
    system.expect(lambda: node.exit_status == 0, "the end")
    assert any(text.startswith("EXTEND_TIMEOUT_USEC=") for text in messages) == bool(sync_ms)
    assert any("MB written" in line for line in node.log()) == bool(sync_ms)
