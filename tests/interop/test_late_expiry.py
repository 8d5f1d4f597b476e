"""Valkey lets fields expire later than the formats of Redis can say. Here they expire at the latest possible time."""

import pytest

from tests.support.processes import start_server, start_trivet_node, wait_until
from tests.support.servers import caught_up, replicate
from tests.support.tools import newer_server

pytestmark = pytest.mark.long

LATEST_MS = 2**46 - 1


def write_late_fields(valkey):
    valkey.call("HSET", "h", "f", 1, "g", 2)
    assert valkey.call("HEXPIRE", "h", 1000000000000, "FIELDS", 1, "f") == [1]
    assert valkey.call("HPEXPIREAT", "h", 2**63 - 1, "FIELDS", 1, "g") == [1]
    assert valkey.call("HSETEX", "h", "PXAT", 2**63 - 2, "FIELDS", 1, "i", 3) == 1


def expiry_times(node):
    return node.call("HPEXPIRETIME", "h", "FIELDS", 3, "f", "g", "i")


@pytest.fixture
def valkey(tmp_path):
    options = ("--appendonly", "yes", "--repl-diskless-sync-delay", "0")
    with start_server([str(newer_server("valkey"))], tmp_path, *options) as server:
        yield server


def test_a_replica_follows_and_restarts(valkey, tmp_path):
    with start_trivet_node(tmp_path, "--appendonly", "yes") as node:
        replicate(node, valkey.port)
        write_late_fields(valkey)
        wait_until(lambda: caught_up(valkey, node), 20, "the replica has the writes")
        node.stop()
        node.start()
        assert expiry_times(node) == [LATEST_MS] * 3
        assert "invalid expire time" in str(node.call("HEXPIRE", "h", 1000000000000, "FIELDS", 1, "f"))


@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_its_files_load(valkey, tmp_path, appendonly):
    write_late_fields(valkey)
    valkey.call("SAVE")
    valkey.stop()
    with start_trivet_node(tmp_path, "--dir", str(valkey.directory), "--appendonly", appendonly) as node:
        assert expiry_times(node) == [LATEST_MS] * 3
