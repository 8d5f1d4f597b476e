"""Old names work, and warn at the line that uses them."""

import random

import pytest

import trivet_client
from trivet_client import sync

pytestmark = pytest.mark.long


@pytest.mark.parametrize("package", [trivet_client, sync])
def test_old_names(package):
    with pytest.warns(DeprecationWarning, match="use rng") as caught:
        client = package.ClusterClient(["127.0.0.1:1"], choice=random.Random(1))
    assert caught[0].filename == __file__
    with pytest.warns(DeprecationWarning, match="use ranges"):
        assert client.topology.stretches == client.topology.ranges
    promise = client.pipeline().get("k")
    with pytest.warns(DeprecationWarning, match="use set_outcome"):
        promise.settle(b"v")
    assert promise.result() == b"v"
