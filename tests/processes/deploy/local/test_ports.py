"""The ports of a new cluster, and the processes that hold ports."""

import os
import socket

import pytest

from tests.support.processes import HOST, free_port, free_ports
from trivet_deploy.model.settings import PlanError, Shape
from trivet_deploy.network import release_ports, reserve_ports
from trivet_deploy.servers.launcher.ports import choose_ports
from trivet_deploy.servers.supervisor.port_holders import holder_of

pytestmark = pytest.mark.long


@pytest.mark.parametrize(("port", "sentinel_port"), [(0, 0), (7000, 0), (0, 26379), (0, None), (7000, 26379)])
def test_zero_stands_for_free_ports(port: int, sentinel_port: int | None) -> None:
    shape = Shape(primaries=2)
    nodes, sentinels = choose_ports(shape, port, sentinel_port)
    assert len({*nodes, *(each + 10000 for each in nodes), *sentinels}) == 4 + 4 + 3
    if port:
        assert list(nodes) == [7000, 7001, 7002, 7003]
    if sentinel_port:
        assert list(sentinels) == [26379, 26380, 26381]


def test_without_sentinels_their_ports_do_not_matter() -> None:
    assert choose_ports(Shape(sentinels=0, replicas=0), 7000, None) == (range(7000, 7003), range(26379, 26379))


@pytest.mark.parametrize(("port", "sentinel_port"), [(0, 65535), (60000, 0), (-1, 0), (0, -1)])
def test_impossible_ports_are_refused(port: int, sentinel_port: int) -> None:
    with pytest.raises(PlanError):
        choose_ports(Shape(), port, sentinel_port)


def test_a_row_of_ports_is_reserved_whole_or_not_at_all() -> None:
    first = free_ports(3)
    release_ports([first, first + 1])
    assert not reserve_ports(range(first, first + 3))
    assert reserve_ports(range(first, first + 2))


def test_the_process_that_listens_is_found() -> None:
    with socket.socket() as listening:
        port = free_port()
        listening.bind((HOST, port))
        assert holder_of(port) is None, "nothing listens yet"
        listening.listen()
        holder = holder_of(port)
        assert holder is not None
        assert holder.pid == os.getpid()
        assert "pytest" in holder.command or "python" in holder.command
