"""The operations on whole values, such as a save or a slot move, for `trivet bench --growth` and `--silence`.

Each runs on a key of each shape (shapes.py). The stage has two single nodes, and two primaries of a cluster.
"""

import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final

import attrs

from trivet_deploy.calls import call_all
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.growth.run import confirmed
from trivet_deploy.internal.bench.growth.shapes import SHAPES
from trivet_deploy.internal.bench.growth.stage import Player
from trivet_deploy.internal.bench.growth.verdict import FACTOR, Row
from trivet_deploy.internal.bench.servers import Server, running
from trivet_deploy.network import LOOPBACK, free_port
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, Reply
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.reply_reader import ErrorReply
from trivet_wire.slots import SLOT_COUNT, key_slot

GROWTH_SIZE: Final = 20_000
# An operation that seems to grow too fast, but costs less than this, is judged at sizes that are this much larger.
_CHEAP_US: Final = 500_000
_RETRY_FACTOR: Final = 5
_KEY: Final = "large"
_SLOT: Final = int(key_slot(_KEY.encode()))
_TIMEOUT_S: Final = 600
_POLL_S: Final = 0.02
_REQUESTS_AT_ONCE: Final = 200
_FIELDS_AT_ONCE: Final = 10_000
_OPTIONS: Final = ("--enable-debug-command", "local", "--repl-diskless-sync-delay", "0")
# These are the exit statuses of a check without critical problems.
_CHECK_STATUSES: Final = (0, 1)


def _call(server: Server, *arguments: Argument) -> Reply:
    return call_all(Address(LOOPBACK, server.port), [arguments], _TIMEOUT_S)[0]


def _wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline_s = time.monotonic() + _TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline_s:
            raise BenchError(f"timeout after {_TIMEOUT_S} s of waiting for {what}")
        time.sleep(_POLL_S)


def _wait_for_field(server: Server, section: str, name: str, value: str) -> None:
    _wait_until(lambda: info_fields(_call(server, "INFO", section)).get(name) == value, f"{name}:{value}")


class Stage:
    """The servers, and the operations on their key. `source` owns its slot, and `target` does not."""

    def __init__(self, folder: Path, servers: Sequence[Server]) -> None:
        self.primary, self.replica, self.source, self.target = servers
        self._backup = folder / "backup"
        self._payload = b""
        for number, node in enumerate((self.source, self.target), 1):
            _call(node, "CLUSTER", "SET-CONFIG-EPOCH", number)
        # A primary that loses its last slot would become a replica.
        _call(self.target, "CLUSTER", "ADDSLOTS", 0)
        _call(self.source, "CLUSTER", "ADDSLOTSRANGE", 1, SLOT_COUNT - 1)
        bus_port = _call(self.target, "CONFIG", "GET", "cluster-port")[1]
        _call(self.source, "CLUSTER", "MEET", LOOPBACK, self.target.port, bus_port)
        self._wait_for_cluster()

    def _wait_for_cluster(self) -> None:
        nodes = (self.source, self.target)
        _wait_until(
            lambda: all(info_fields(_call(node, "CLUSTER", "INFO"))["cluster_state"] == "ok" for node in nodes),
            "the cluster",
        )

    def fill(self, shape: str, size: int) -> None:
        """Replace the key."""
        self.detach_replica()
        shutil.rmtree(self._backup, ignore_errors=True)
        for server in (self.primary, self.source):
            _call(server, "FLUSHALL", "SYNC")
        requests = SHAPES[shape](_KEY, size)
        with self.primary.connect() as connection:
            connection.settimeout(_TIMEOUT_S)
            player = Player(self.primary, 1, connection)
            while batch := list(islice(requests, _REQUESTS_AT_ONCE)):
                player.fill(batch)
        self._payload = _call(self.primary, "DUMP", _KEY)

    def prepare(self, operation: "WholeOperation") -> list[Server]:
        """Do what must precede an operation. Return the servers that take part in it."""
        servers = [self.source, self.target] if operation.is_in_cluster else [self.primary, self.replica]
        if not _call(servers[0], "EXISTS", _KEY):
            _call(servers[0], "RESTORE", _KEY, 0, self._payload)
        operation.before(self)
        for server in servers:
            _wait_for_field(server, "memory", "lazyfree_pending_objects", "0")
        return servers

    def save(self) -> None:
        _call(self.primary, "SAVE")

    def save_in_background(self) -> None:
        _call(self.primary, "BGSAVE")
        _wait_for_field(self.primary, "persistence", "rdb_bgsave_in_progress", "0")

    def rewrite_as_commands(self) -> None:
        _call(self.primary, "CONFIG", "SET", "aof-use-rdb-preamble", "no")
        _call(self.primary, "BGREWRITEAOF")
        _wait_for_field(self.primary, "persistence", "aof_rewrite_in_progress", "0")

    def load(self) -> None:
        _call(self.primary, "DEBUG", "RELOAD", "NOSAVE")

    def detach_replica(self) -> None:
        _call(self.replica, "REPLICAOF", "NO", "ONE")
        _call(self.replica, "FLUSHALL", "SYNC")

    def synchronize(self) -> None:
        _call(self.replica, "REPLICAOF", LOOPBACK, self.primary.port)
        _wait_for_field(self.replica, "replication", "master_link_status", "up")

    def compare(self) -> None:
        self._run_tool(("cluster", "check", "--data", f"{LOOPBACK}:{self.primary.port}"), _CHECK_STATUSES)

    def back_up(self) -> None:
        shutil.rmtree(self._backup, ignore_errors=True)
        self._run_tool(("backup", f"{LOOPBACK}:{self.primary.port}", str(self._backup)))

    def prepare_restore(self) -> None:
        if not self._backup.exists():
            self.back_up()
        self.detach_replica()
        _call(self.primary, "FLUSHALL", "SYNC")

    def restore(self) -> None:
        self._run_tool(("restore", str(self._backup), f"{LOOPBACK}:{self.primary.port}"))

    def _run_tool(self, arguments: Sequence[str], statuses: Sequence[int] = (0,)) -> None:
        command = [sys.executable, "-m", "trivet_deploy.cli", *arguments]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode not in statuses:
            raise BenchError(f"`trivet {arguments[0]}` has failed: {done.stdout}{done.stderr}")

    def expire(self) -> None:
        _call(self.primary, "PEXPIRE", _KEY, 1)
        self._wait_until_freed(self.primary)

    def prepare_field_expiry(self) -> None:
        """Let all fields but one be due. Otherwise the node could delete the key as a whole."""
        self.detach_replica()
        _call(self.primary, "DEBUG", "SET-ACTIVE-EXPIRE", 0)
        fields = _call(self.primary, "HKEYS", _KEY)[1:]
        for start in range(0, len(fields), _FIELDS_AT_ONCE):
            some = fields[start : start + _FIELDS_AT_ONCE]
            _call(self.primary, "HPEXPIRE", _KEY, 1, "FIELDS", len(some), *some)

    def expire_fields(self) -> None:
        _call(self.primary, "DEBUG", "SET-ACTIVE-EXPIRE", 1)
        _wait_until(lambda: _call(self.primary, "HLEN", _KEY) == 1, "the expiry")
        self.delete()

    def delete(self) -> None:
        _call(self.primary, "DEL", _KEY)
        self._wait_until_freed(self.primary)

    def _wait_until_freed(self, server: Server) -> None:
        _wait_until(lambda: _call(server, "DBSIZE") == 0, "the deletion")
        _wait_for_field(server, "memory", "lazyfree_pending_objects", "0")

    def move_atomically(self) -> None:
        target_id = _call(self.target, "CLUSTER", "MYID")
        _call(self.source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", _SLOT, _SLOT, "NODE", target_id)
        _wait_until(self._has_moved, "the slot move")
        self._end_move()

    def _has_moved(self) -> bool:
        move = as_dict(_call(self.source, "CLUSTER", "GETSLOTMIGRATIONS")[0])
        if move[b"state"] == b"failed":
            raise BenchError(f"the slot move has failed: {move[b'message'].decode()}")
        return bool(move[b"state"] == b"success")

    def move_key_by_key(self) -> None:
        source_id, target_id = (_call(node, "CLUSTER", "MYID") for node in (self.source, self.target))
        _call(self.target, "CLUSTER", "SETSLOT", _SLOT, "IMPORTING", source_id)
        _call(self.source, "CLUSTER", "SETSLOT", _SLOT, "MIGRATING", target_id)
        _call(self.source, "MIGRATE", LOOPBACK, self.target.port, _KEY, 0, _TIMEOUT_S * 1000, "REPLACE")
        for node in (self.target, self.source):
            _call(node, "CLUSTER", "SETSLOT", _SLOT, "NODE", target_id)
        self._end_move()

    def _end_move(self) -> None:
        self._wait_until_freed(self.source)
        self.source, self.target = self.target, self.source
        self._wait_for_cluster()
        if not _call(self.source, "EXISTS", _KEY):
            raise BenchError("the key has not moved with its slot")


@attrs.frozen
class WholeOperation:
    """`serving` has the positions of the servers that promise to serve their clients meanwhile: see Stage.prepare()."""

    name: str
    run: Callable[[Stage], None]
    serving: tuple[int, ...] = ()
    before: Callable[[Stage], None] = lambda stage: None
    is_in_cluster: bool = False
    # The beginning of the names of the shapes on which it runs.
    on: str = ""


OPERATIONS: Final = (
    WholeOperation("save", Stage.save),
    WholeOperation("save in the background", Stage.save_in_background, (0,)),
    WholeOperation("rewrite as commands", Stage.rewrite_as_commands),
    WholeOperation("load", Stage.load, before=Stage.save),
    WholeOperation("full synchronization", Stage.synchronize, (0,), Stage.detach_replica),
    WholeOperation("comparison", Stage.compare, before=Stage.synchronize),
    WholeOperation("backup", Stage.back_up, (0,)),
    WholeOperation("restore", Stage.restore, before=Stage.prepare_restore),
    WholeOperation("expiry", Stage.expire, (0,), Stage.detach_replica),
    WholeOperation("expiry of fields", Stage.expire_fields, (0,), Stage.prepare_field_expiry, on="hash, fields"),
    WholeOperation("deletion", Stage.delete, (0,), Stage.detach_replica),
    WholeOperation("atomic slot move", Stage.move_atomically, (0, 1), is_in_cluster=True),
    WholeOperation("slot move key by key", Stage.move_key_by_key, is_in_cluster=True),
)

# The operations for each shape.
Choice = dict[str, list[WholeOperation]]


def chosen_operations(only: str = "") -> Choice:
    """Return the operations that have `only` in their name, or in that of their scene."""
    found = {
        shape: [each for each in OPERATIONS if shape.startswith(each.on) and only in f"{each.name} {scene_name(shape)}"]
        for shape in SHAPES
    }
    return {shape: operations for shape, operations in found.items() if operations}


def scene_name(shape: str) -> str:
    return f"whole {shape}"


@contextmanager
def staged(command: list[str]) -> Iterator[Stage]:
    """Run the servers. `command` starts a node. Raises BenchError, also for their errors inside the block."""
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder, ExitStack() as stack:

        def start(is_in_cluster: bool) -> Server:
            cluster = ["--cluster-enabled", "yes", "--cluster-port", str(free_port())] if is_in_cluster else []
            return stack.enter_context(running("Trivet", [*command, *_OPTIONS, *cluster], Path(folder)))

        with ThreadPoolExecutor() as pool:
            servers = list(pool.map(start, (False, False, True, True)))
        try:
            yield Stage(Path(folder), servers)
        except (ErrorReply, OSError) as error:
            raise BenchError(f"a node fails in an operation on a whole value: {error}") from error


def measure_whole_growth(choice: Choice, command: list[str], size: int = GROWTH_SIZE) -> Iterator[Row]:
    """Yield the CPU time that each operation costs the nodes, at `size` and ten times that. Raises BenchError."""
    if not choice:
        return
    with staged(command) as stage:
        for shape, operations in choice.items():
            rows = confirmed(operations, partial(_rows, stage, shape, size))
            for operation, row in zip(operations, rows, strict=True):
                # A cost also jumps where the method changes, as from one RESTORE to pieces. It then jumps only once.
                if row.is_listed and row.node_us[1] < _CHEAP_US:
                    yield from confirmed([operation], partial(_rows, stage, shape, size * _RETRY_FACTOR))
                else:
                    yield row


def _rows(stage: Stage, shape: str, size: int, operations: Sequence[WholeOperation]) -> list[Row]:
    costs_us = []
    for factor in (1, FACTOR):
        stage.fill(shape, size * factor)
        costs_us.append([_cost_us(stage, operation) for operation in operations])
    return [
        Row(operation.name, scene_name(shape), size, 1, (small_us, large_us), {})
        for operation, small_us, large_us in zip(operations, *costs_us, strict=True)
    ]


def _cost_us(stage: Stage, operation: WholeOperation) -> float:
    servers = stage.prepare(operation)
    before_s = sum(server.cpu_s() for server in servers)
    operation.run(stage)
    return max(1.0, (sum(server.cpu_s() for server in servers) - before_s) * 1e6)
