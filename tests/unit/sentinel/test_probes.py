"""The probe of a port, with real sockets."""

import socket
import ssl
import time

import pytest
import trio

from trivet_sentinel.machine.events import PortProbed, ProbePort
from trivet_sentinel.machine.links import PROBE_PATIENCE_MS
from trivet_sentinel.shell.links import Links
from trivet_wire.process.host import SystemHost


@pytest.fixture
def bound():
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        yield sock


async def probe(bound, *, pause_s: float = 0) -> list[PortProbed]:
    events: list[PortProbed] = []
    async with trio.open_nursery() as nursery:
        links = Links(SystemHost(), nursery, events.append, ssl.create_default_context)
        nursery.start_soon(links.probe, ProbePort(7, *bound.getsockname(), PROBE_PATIENCE_MS))
        for _ in range(3):
            await trio.lowlevel.checkpoint()
            time.sleep(pause_s)  # noqa: ASYNC251 (the process gets no CPU)
    return events


async def test_a_port_without_a_listener_is_closed(bound):
    assert await probe(bound) == [PortProbed(7, is_open=False)]


async def test_a_port_is_open_although_its_server_never_answers_the_handshake_of_tls(bound):
    bound.listen()
    assert await probe(bound) == [PortProbed(7, is_open=True)]


async def test_a_port_is_open_although_the_sentinel_pauses_for_longer_than_the_probe_may_take(bound):
    bound.listen()
    assert await probe(bound, pause_s=0.16) == [PortProbed(7, is_open=True)]
