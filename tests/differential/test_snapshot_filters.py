"""REPLCONF rdb-filter-only and rdb-only, as `redis-cli --functions-rdb` and `--rdb` use them."""

import socket
import subprocess
from pathlib import Path

import pytest

from tests.support.processes import HOST, ServerProcess, read_reply
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

_LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 1 end)"


def test_only_the_functions_are_sent(pair: tuple[ServerProcess, ServerProcess], tmp_path: Path) -> None:
    ours, _ = pair
    assert ours.call("FUNCTION", "LOAD", "REPLACE", _LIBRARY) == b"lib"
    ours.call("SET", "secret", "value")
    file = tmp_path / "functions.rdb"
    command = ["redis-cli", "-h", HOST, "-p", str(ours.port), "--functions-rdb", str(file)]
    subprocess.run(command, check=True, capture_output=True, timeout=20)
    assert b"register_function" in file.read_bytes()
    assert b"secret" not in file.read_bytes()
    assert subprocess.run(["redis-check-rdb", str(file)], capture_output=True, timeout=20, check=False).returncode == 0


def test_the_connection_ends_with_the_snapshot(pair: tuple[ServerProcess, ServerProcess]) -> None:
    ours, _ = pair
    with socket.create_connection((HOST, ours.port), 20) as connection:
        connection.sendall(encode_request(["REPLCONF", "rdb-only", "1"]))
        assert read_reply(connection) == b"OK"
        connection.sendall(encode_request(["SYNC"]))
        received = b""
        while data := connection.recv(65536):
            received += data
    assert b"REDIS0010" in received


def test_unknown_filters_are_refused(pair: tuple[ServerProcess, ServerProcess]) -> None:
    for request in (
        ["rdb-filter-only", "keys"],
        ["rdb-filter-only", "functions x"],
        ["rdb-filter-only", 'functions "'],
        ["rdb-filter-only", ""],
        ["rdb-filter-only", "functions"],
        ["rdb-only", "2"],
        ["rdb-only", "x"],
        ["rdb-only", "0"],
    ):
        ours, real = [repr(server.call("REPLCONF", *request)) for server in pair]
        assert ours == real, request


def test_a_filter_needs_the_capability_eof(pair: tuple[ServerProcess, ServerProcess]) -> None:
    replies = []
    for server in pair:
        with socket.create_connection((HOST, server.port), 20) as connection:
            connection.sendall(encode_request(["REPLCONF", "rdb-filter-only", "functions"]))
            assert read_reply(connection) == b"OK"
            connection.sendall(encode_request(["PSYNC", "?", "-1"]))
            replies.append(repr(read_reply(connection)))
    assert replies[0] == replies[1]
