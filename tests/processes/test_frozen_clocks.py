"""A real primary is paused together with all its clocks, as a hypervisor can do, and resumes after a failover."""

import re
import socket
import time
from contextlib import ExitStack

import pytest

from tests.support.processes import attempt, wait_until
from trivet_deploy import LocalSentinels
from trivet_deploy.faults import clock
from trivet_deploy.histories.linearizability import check_register
from trivet_deploy.histories.operations import Kind, Operation
from trivet_wire.connection import encode_request

pytestmark = [pytest.mark.release, pytest.mark.skipif(not clock.is_available(), reason="libfaketime is missing")]

PATIENCE_S = 60
READERS = 20


@pytest.fixture
def group(monkeypatch):
    prepare = clock.prepare
    all_clocks = {"FAKETIME_DONT_FAKE_MONOTONIC": "0", "FAKETIME_NO_CACHE": "1"}
    monkeypatch.setattr(clock, "prepare", lambda folder: prepare(folder) | all_clocks)
    group = LocalSentinels(sync=True)
    group.uses_clocks = True
    with group:
        yield group


def write(node, value):
    operation = Operation(node.name, Kind.REGISTER_WRITE, "k", 0, value, time.monotonic())
    wait_until(lambda: attempt(node, "SET", "k", value), PATIENCE_S, f"a write on {node.name}")
    operation.ended_s = time.monotonic()
    return operation


def begin_read(reader):
    operation = Operation(str(reader.fileno()), Kind.REGISTER_READ, "k", 0, None, time.monotonic())
    reader.sendall(encode_request(["GET", "k"]))
    return operation


def end_read(reader, operation):
    try:
        reply = reader.recv(100).decode()
    except ConnectionError:
        reply = ""
    operation.ended_s = time.monotonic()
    operation.result, operation.error = (reply.split()[1], "") if reply.startswith("$") else (None, reply or "closed")
    return operation


def test_the_history_is_linearizable(group):
    primary, replica = sorted(
        (one for one in group.servers if not one.is_sentinel), key=lambda one: one.call("ROLE")[0]
    )
    history = [write(primary, "old")]
    with ExitStack() as stack:
        address = (primary.address.host, primary.address.port)
        readers = [stack.enter_context(socket.create_connection(address, PATIENCE_S)) for _ in range(READERS)]
        history += [end_read(reader, begin_read(reader)) for reader in readers]
        assert [one.result for one in history[1:]] == ["old"] * READERS
        group.pause(primary.address.port)
        paused_s = time.monotonic()
        # The primary finds these requests before the news of the sentinels, and the second ones right behind them.
        for reader in readers:
            reader.sendall(encode_request(["CLIENT", "REPLY", "SKIP"]) + encode_request(["PING"]))
        history.append(write(replica, "new"))
        reads = [begin_read(reader) for reader in readers]
        (primary.folder / "clock").write_text(f"{paused_s - time.monotonic():+.3f}\n")
        group.resume(primary.address.port)
        history += map(end_read, readers, reads)
    assert check_register("k", [one for one in history if not one.error]).unexplained is None
    # The old primary has run some of the late reads on its old data.
    assert int(re.search(rb"keyspace_hits:(\d+)", primary.call("INFO", "stats"))[1]) > READERS
