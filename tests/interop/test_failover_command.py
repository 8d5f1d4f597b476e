"""FAILOVER between two nodes of ours, and between one of ours and a real redis-server."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.support.processes import (
    HOST,
    ServerProcess,
    wait_until,
)
from tests.support.servers import info, replicate, running_servers

pytestmark = pytest.mark.long

_WAIT_S: Final = 15.0
_KINDS: Final = [("trivet", "trivet"), ("trivet", "redis"), ("redis", "trivet")]


def _info(server: ServerProcess) -> dict[str, str]:
    return info(server, "replication", "stats")


@contextlib.contextmanager
def _pair(kinds: tuple[str, str], tmp_path: Path) -> Iterator[tuple[ServerProcess, ServerProcess]]:
    """Run a primary and its replica, in sync."""
    with running_servers(tmp_path, *kinds) as (primary, replica):
        primary.call("SET", "k", "1")
        replicate(replica, primary.port)
        wait_until(
            lambda: f"state=online,offset={_info(primary)['master_repl_offset']}" in _info(primary)["slave0"],
            _WAIT_S,
            "the replica has acknowledged",
        )
        yield primary, replica


def _state(server: ServerProcess) -> str:
    return _info(server)["master_failover_state"]


@pytest.mark.parametrize("kinds", _KINDS, ids="-".join)
def test_the_roles_are_exchanged_and_back_again(kinds: tuple[str, str], tmp_path: Path) -> None:
    with _pair(kinds, tmp_path) as (primary, replica):
        _check_refusals(primary, replica)
        _check_exchange_of_roles(primary, replica)


def _check_refusals(primary: ServerProcess, replica: ServerProcess) -> None:
    found = [
        str(server.call(*words.split()))
        for server, words in (
            (replica, "FAILOVER"),
            (primary, "FAILOVER TO nowhere 1"),
            (primary, f"FAILOVER TO {HOST} {replica.port} FORCE"),
            (primary, "PSYNC x 1 FAILOVER"),
            (replica, "PSYNC x 1 FAILOVER"),
        )
    ]
    assert found == [
        "ERR FAILOVER is not valid when server is a replica.",
        "ERR FAILOVER target HOST and PORT is not a replica.",
        "ERR FAILOVER with force option requires both a timeout and target HOST and IP.",
        "ERR PSYNC FAILOVER can't be sent to a master.",
        "ERR PSYNC FAILOVER replid must match my replid.",
    ]


def _check_exchange_of_roles(primary: ServerProcess, replica: ServerProcess) -> None:
    full_syncs = _info(primary)["sync_full"]
    assert primary.call("FAILOVER", "TO", HOST, replica.port, "TIMEOUT", 10000) == b"OK"
    wait_until(lambda: replica.call("ROLE")[0] == b"master", _WAIT_S, "the replica leads")
    wait_until(lambda: _info(primary).get("master_link_status") == "up", _WAIT_S, "the primary follows")
    assert _state(primary) == _state(replica) == "no-failover"
    assert replica.call("SET", "k", "2") == b"OK"
    wait_until(lambda: primary.call("GET", "k") == b"2", _WAIT_S, "what the new primary is told arrives")
    assert (_info(primary)["sync_full"], _info(replica)["sync_full"]) == (full_syncs, "0")
    assert _info(replica)["sync_partial_ok"] == "1"
    assert str(primary.call("SET", "k", "3")).startswith("READONLY")
    # Without a target, any replica that is in sync takes over.
    assert replica.call("FAILOVER") == b"OK"
    wait_until(lambda: primary.call("ROLE")[0] == b"master", _WAIT_S, "the old primary leads again")
    wait_until(lambda: _info(replica).get("master_link_status") == "up", _WAIT_S, "the old replica follows again")
    assert primary.call("SET", "k", "4") == b"OK"
    wait_until(lambda: replica.call("GET", "k") == b"4", _WAIT_S, "what the old primary is told arrives")
