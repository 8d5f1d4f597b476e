"""The benchmark of the gaps between writes: its table, and a short run."""

import socket
from contextlib import nullcontext

import pytest
from rich.console import Console

from trivet_deploy import LocalServer, LocalServerError
from trivet_deploy.faults import packets
from trivet_deploy.internal.bench import failovers
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.failovers import FAULTS, bench_failovers, gap_cells

VANISH, _, KILL, _, STOP, *_ = FAULTS
needs_filters = pytest.mark.skipif(not packets.is_available(), reason="needs pidfd_getfd() of Linux")


def test_a_cell_has_the_median_and_the_range_of_its_rounds():
    headings, *rows = gap_cells({"ours": {STOP: [0.1], KILL: [0.3, 0.9, 0.2]}, "peer": {KILL: [17]}})
    assert headings[1:] == (KILL, STOP)
    assert rows == [("ours", "0.30 (0.20 to 0.90)", "0.10"), ("peer", "17.00", "")]


def test_a_missing_etcd_is_named(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    console = Console(record=True)
    with pytest.raises(BenchError, match="no case has 'etcd'"):
        bench_failovers({}, 1, "etcd", console)
    assert "etcd is not on PATH" in console.export_text()


def test_an_unknown_case_is_refused():
    with pytest.raises(BenchError, match="no case has 'flood'"):
        bench_failovers({}, 1, "flood", Console(quiet=True))


@pytest.mark.release
def test_each_client_writes_again_after_a_crash():
    gaps_s = bench_failovers({}, 1, f"cluster {KILL}", Console(quiet=True))["gaps_s"]
    assert [list(row) for row in gaps_s.values()] == [[KILL]] * 3


@needs_filters
def test_a_vanished_host_accepts_no_connection_and_answers_when_it_is_back():
    server = LocalServer()
    server.uses_links = False
    with server, socket.create_connection(address := ("127.0.0.1", server.port), 30) as old:
        old.sendall(b"PING\r\n")
        assert old.recv(100) == b"+PONG\r\n"
        with packets.vanished([server.servers[0].process]):
            old.sendall(b"PING\r\n")
            with pytest.raises(TimeoutError):
                socket.create_connection(address, 0.1)
        assert old.recv(100) == b"+PONG\r\n"
        socket.create_connection(address, 30).close()


@needs_filters
@pytest.mark.release
def test_each_client_writes_again_while_a_host_is_gone():
    gaps_s = bench_failovers({}, 1, f"proxy {VANISH}", Console(quiet=True))["gaps_s"]
    assert [list(row) for row in gaps_s.values()] == [[VANISH]] * 2


def test_only_a_peer_that_has_figures_may_fail_a_later_round(monkeypatch):
    def measure_gaps(system, faults, rounds):
        yield KILL, "peer", 17
        raise LocalServerError("no takeover\nits log")

    monkeypatch.setattr(failovers, "measure_gaps", measure_gaps)
    for name in ("_peer_cluster", "_trivet_cluster"):
        monkeypatch.setattr(failovers, name, lambda *_: nullcontext())
    console = Console(record=True)
    assert bench_failovers({"peer": ""}, 2, "peer", console) == {"gaps_s": {"peer": {KILL: [17]}}}
    assert "peer has fewer rounds: no takeover" in console.export_text()
    with pytest.raises(BenchError, match="no takeover"):
        bench_failovers({}, 2, "cluster", console)
