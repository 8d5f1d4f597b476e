"""Servers of a drill can have clocks of their own."""

import os
import time
from collections.abc import Callable

import pytest

from tests.support.processes import require_redis_server, wait_until
from trivet_deploy import LocalCluster, LocalSentinels
from trivet_deploy.calls import call_all
from trivet_deploy.faults import clock
from trivet_deploy.testing.group import ServerGroup
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long


@pytest.mark.parametrize("make", [lambda: LocalCluster(1, 0), lambda: LocalSentinels(0, 1, server="redis-server")])
def test_the_clock_of_a_server_can_jump(make: Callable[[], ServerGroup]) -> None:
    require_redis_server()
    if not clock.is_available():
        assert os.environ.get("CI") != "true"
        pytest.skip("libfaketime is missing: apt-get install faketime")
    group = make()
    group.uses_clocks = True
    with group:
        node = group.nodes[0]
        group.set_clock(node.port, 3600)
        wait_until(lambda: seconds_ahead(Address(node.host, node.port)) > 3500, 10, "the clock is an hour ahead")


def seconds_ahead(server: Address) -> float:
    ((seconds, _),) = call_all(server, [("TIME",)])
    return int(seconds) - time.time()
