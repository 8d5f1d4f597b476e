"""Atomic slot migrations between real processes: under load, and with a restart afterwards."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster_processes import PATIENT, start_node
from tests.support.clusters import form_cluster
from tests.support.processes import HOST, ServerProcess, call, read_reply, wait_until
from trivet_wire.connection import ErrorReply, encode_request
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

LAST_MOVED_SLOT = 2000
KEYS = [key for key in (b"key:%d" % number for number in range(6000)) if key_slot(key) <= LAST_MOVED_SLOT]
WRITERS = 4
WRITES_EACH = 400
TIMEOUT_S = 20


class Nodes:
    """The source, the target, another primary, and a replica of the target."""

    def __init__(self, processes: list[ServerProcess]) -> None:
        self.source, self.target, self.other, self.replica = processes
        self.all = processes
        self.ids = {node.port: bytes(node.call("CLUSTER", "MYID")) for node in processes}

    def form(self) -> None:
        form_cluster(self.all[:3])
        assert self.source.call("CLUSTER", "MEET", *self.replica.address) == b"OK"
        wait_until(self.is_healthy, TIMEOUT_S, "the cluster is healthy")
        assert self.replica.call("CLUSTER", "REPLICATE", self.ids[self.target.port]) == b"OK"
        wait_until(lambda: self.replica.call("ROLE")[3] == b"connected", TIMEOUT_S, "the replica follows")

    def is_healthy(self) -> bool:
        infos = [bytes(node.call("CLUSTER", "INFO")) for node in self.all if node.process is not None]
        return all(b"cluster_state:ok" in info and b"cluster_known_nodes:4" in info for info in infos)

    def fill(self) -> None:
        with socket.create_connection(self.source.address) as connection:
            for key in KEYS:
                connection.sendall(encode_request((b"SET", key, b"value of " + key)))
                assert read_reply(connection) == b"OK"

    def migrate(self) -> None:
        target = self.ids[self.target.port]
        request = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, LAST_MOVED_SLOT, "NODE", target)
        assert self.source.call(*request) == b"OK"

    def await_state(self, node: ServerProcess, state: str) -> None:
        wait_until(lambda: latest_state(node) == state, TIMEOUT_S, f"the migration is in state {state}")

    def check_keys(self, owner: ServerProcess) -> None:
        """Check that one node serves all keys, and that the other nodes redirect to it."""
        with socket.create_connection(owner.address) as connection:
            for key in KEYS:
                connection.sendall(encode_request((b"GET", key)))
                assert read_reply(connection) == b"value of " + key
        for node in self.all:
            if node is not owner and node.process is not None:
                wait_until(lambda port=node.port: _redirects(port, owner.port), TIMEOUT_S, "all nodes know the owner")


def _redirects(port: int, owner_port: int) -> bool:
    reply = call(port, "GET", KEYS[0])
    return str(reply) == f"MOVED {key_slot(KEYS[0])} {HOST}:{owner_port}"


def latest_state(node: ServerProcess) -> str:
    migrations: list[list[Any]] = node.call("CLUSTER", "GETSLOTMIGRATIONS")
    if not migrations:
        return ""
    fields = dict(zip(migrations[0][::2], migrations[0][1::2], strict=True))
    return str(fields[b"state"].decode())


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Nodes]:
    options = ("--repl-diskless-sync-delay", "0", "--appendonly", "yes")
    with contextlib.ExitStack() as stack:
        nodes = Nodes([stack.enter_context(start_node(tmp_path, *PATIENT, *options)) for _ in range(4)])
        nodes.form()
        nodes.fill()
        yield nodes


def increment(port: int, key: bytes, count: int) -> None:
    """Increment a counter `count` times, and follow redirections. Each reply must be the next number."""
    done = 0
    while done < count:
        with socket.create_connection((HOST, port), TIMEOUT_S) as connection:
            while done < count:
                connection.sendall(encode_request((b"INCR", key)))
                reply = read_reply(connection)
                if isinstance(reply, ErrorReply):
                    assert str(reply).startswith("MOVED"), reply
                    port = int(str(reply).rpartition(":")[2])
                    break
                done += 1
                assert reply == done


def test_no_write_is_lost_while_slots_move(nodes: Nodes) -> None:
    counters = [b"{%s}:counter" % key for key in KEYS[:WRITERS]]
    failures: list[BaseException] = []

    def run(key: bytes) -> None:
        try:
            increment(nodes.source.port, key, WRITES_EACH)
        except BaseException as error:
            failures.append(error)

    writers = [threading.Thread(target=run, args=(key,)) for key in counters]
    for writer in writers:
        writer.start()
    nodes.migrate()
    for writer in writers:
        writer.join()
    assert not failures
    nodes.await_state(nodes.source, "success")
    assert [nodes.target.call("GET", key) for key in counters] == [b"%d" % WRITES_EACH] * WRITERS
    nodes.check_keys(nodes.target)
    wait_until(lambda: nodes.replica.call("DBSIZE") == len(KEYS) + WRITERS, TIMEOUT_S, "the replica has the keys")
    assert nodes.source.call("DBSIZE") == 0


def test_moved_keys_are_in_the_append_only_file(nodes: Nodes) -> None:
    nodes.migrate()
    nodes.await_state(nodes.source, "success")
    for node in nodes.all:
        node.kill()
    for node in nodes.all:
        node.start()
    wait_until(nodes.is_healthy, TIMEOUT_S, "the cluster is healthy")
    owner = wait_until(lambda: _primary(nodes), TIMEOUT_S, "the slots have an owner")
    nodes.check_keys(owner)
    assert nodes.source.call("DBSIZE") == 0


def _primary(nodes: Nodes) -> ServerProcess | None:
    """Return the primary among the target and its replica."""
    primaries = [node for node in (nodes.target, nodes.replica) if node.call("ROLE")[0] == b"master"]
    return primaries[0] if len(primaries) == 1 else None
