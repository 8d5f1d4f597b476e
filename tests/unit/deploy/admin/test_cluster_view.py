"""What `trivet cluster` says about nodes that do not answer."""

import socket

import pytest

from trivet_client.options import Options
from trivet_deploy.admin.cluster import view
from trivet_wire.addresses import Address


async def test_a_silent_node_is_named_with_the_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(view, "_TIMEOUT_S", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = Address(*listener.getsockname())
        with pytest.raises(view.ClusterProblem, match=f"^{address} does not answer: no reply in time$"):
            await view.ClusterConnections(address, Options()).settled_view(0)
