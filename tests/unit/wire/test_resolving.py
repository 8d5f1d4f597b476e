"""When a process keeps the address of a name, and when it must not. test_host_names.py has the real resolver."""

import errno
import socket
import threading
from functools import partial
from unittest.mock import Mock

import pytest

from trivet_client import Options
from trivet_client.shells import connector
from trivet_deploy.admin.queries.runtime import TRIO
from trivet_wire import resolving
from trivet_wire.addresses import Address
from trivet_wire.connection import connect
from trivet_wire.process.host import SystemHost

FAILING, GONE, SILENT = socket.EAI_AGAIN, socket.EAI_NONAME, "silent"
OLD, NEW = "127.0.0.1", "127.0.0.2"


class Zone(dict):
    """The addresses or the error of each name. A silent lookup gets `late_answer` after `speaks` is set."""

    def __init__(self):
        super().__init__(node=[OLD])
        self.speaks, self.late_answer, self.real = threading.Event(), FAILING, socket.getaddrinfo
        self.is_asked = threading.Event()

    def look_up(self, host, port, *arguments, **options):
        if host not in self or options.get("flags"):
            return self.real(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
        if (answer := self[host]) == SILENT:
            self.is_asked.set()
            self.speaks.wait()
            answer = self.late_answer
        if isinstance(answer, int):
            raise socket.gaierror(answer, "no address")
        return [found for ip in answer for found in self.real(ip, port, *arguments, **options)]


@pytest.fixture
def zone(monkeypatch):
    zone = Zone()
    monkeypatch.setattr(socket, "getaddrinfo", zone.look_up)
    monkeypatch.setattr(resolving, "_NAMES", {})
    assert answered("node") == [OLD]
    yield zone
    zone.speaks.set()


def answered(name):
    """Return the IP addresses that a connection uses after its lookup has ended."""
    lookup = resolving.start_lookup(name, 1)
    lookup.answer.exception(30)
    try:
        return [target[0] for _, target in lookup.targets()]
    except socket.gaierror:
        return []


@pytest.mark.parametrize("failure", [FAILING, pytest.param(SILENT, marks=pytest.mark.long)])
async def test_each_way_to_connect_keeps_the_address_also_for_another_port(zone, failure):
    zone["node"] = failure
    with socket.create_server((OLD, 0)) as listener:
        address, host = Address("node", listener.getsockname()[1]), SystemHost()
        (await host.connect(*address, None)).close()
        host.connect_blocking(*address, None, 30, lambda: None).close()
        await (await connect(address, 30)).close()
        connector.open_socket(address, connector.look_up(address), Options()).close()
        assert await TRIO.resolve(address) == [listener.getsockname()]


async def test_the_next_address_is_tried_and_a_refusal_keeps_them_all(zone):
    zone["node"] = ["::1", OLD]
    answered("node")
    zone["node"] = FAILING
    with socket.socket() as listener:
        listener.bind((OLD, 0))
        port = listener.getsockname()[1]
        with pytest.raises(OSError, match=f"connect to node:{port} failed"):
            await SystemHost().connect("node", port, None)
        listener.listen()
        with await SystemHost().connect("node", port, None) as sock:
            assert sock.getpeername() == (OLD, port)


@pytest.mark.parametrize(("is_denied", "is_green"), [(False, False), (True, False), (True, True)])
def test_only_the_name_server_confirms_a_late_end_of_a_name(zone, monkeypatch, is_denied, is_green):
    monkeypatch.setattr(resolving, "_LATE_S", -600)
    monkeypatch.setattr(resolving, "_name_server_denies", lambda _: is_denied)
    if is_green:
        monkeypatch.setattr(threading, "get_ident", partial(threading.get_ident))
    zone["node"] = GONE
    assert answered("node") == ([] if is_denied and not is_green else [OLD])


def test_a_name_moves_and_ends_without_glibc(zone, monkeypatch):
    monkeypatch.setattr(resolving, "_LATE_S", 600)
    monkeypatch.setattr("ctypes.CDLL", Mock(side_effect=OSError))
    for answer, used in [(FAILING, [OLD]), ([NEW], [NEW]), (FAILING, [NEW]), (GONE, []), (FAILING, [])]:
        zone["node"] = answer
        assert answered("node") == used


@pytest.mark.parametrize(
    ("history", "used"),
    [
        pytest.param([("other", [NEW]), ("other", [OLD])], [], id="moved-there"),
        pytest.param([("node", FAILING), ("other", [OLD])], [], id="started-there"),
        pytest.param([("other", [OLD]), ("node", FAILING), ("other", [OLD])], [OLD], id="second-name"),
    ],
)
def test_an_address_is_dropped_if_another_server_takes_it(zone, history, used):
    for name, answer in history:
        zone[name] = answer
        answered(name)
    zone["node"] = FAILING
    assert answered("node") == used


async def test_an_address_is_dropped_if_no_machine_has_it(zone, monkeypatch):
    async def find_no_machine(*_, **__):
        raise OSError(errno.EHOSTUNREACH, "No route to host")

    monkeypatch.setattr("trio.open_tcp_stream", find_no_machine)
    zone["node"] = FAILING
    with pytest.raises(OSError, match="all attempts"):
        await SystemHost().connect("node", 1, None)
    assert answered("node") == []


@pytest.mark.parametrize(("is_overtaken", "used"), [(False, [NEW]), (True, [OLD])])
def test_callers_share_a_lookup_whose_late_answer_counts_unless_one_is_newer(zone, monkeypatch, is_overtaken, used):
    monkeypatch.setattr(resolving, "_SHARED_S", 600)
    zone["node"], zone.late_answer = SILENT, [NEW]
    (slow,) = {resolving.start_lookup("node", 2) for _ in range(100)}
    assert zone.is_asked.wait(30)
    if is_overtaken:
        zone["node"] = [OLD]
        answered("node")
    zone.speaks.set()
    slow.answer.result(30)
    zone["node"] = FAILING
    assert answered("node") == used
