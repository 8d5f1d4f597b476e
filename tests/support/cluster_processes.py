"""Nodes in cluster mode that have not joined a cluster yet, and questions about their state."""

import contextlib
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from tests.support.processes import ServerProcess, require_redis_server, start_trivet_node
from trivet_wire.reply_parsing import info_fields

NODE = [sys.executable, "-m", "trivet_node"]
NODE_TIMEOUT_MS = 1000
# For times in which no node must count as failed, and no handshake must be given up, even on a busy machine.
PATIENT_TIMEOUT_MS = 5000
PATIENT = ("--cluster-node-timeout", str(PATIENT_TIMEOUT_MS))


def start_node(directory: Path, *options: str) -> ServerProcess:
    mode = ("--cluster-enabled", "yes", "--cluster-node-timeout", str(NODE_TIMEOUT_MS))
    return start_trivet_node(directory, *mode, *options)


@contextlib.contextmanager
def nodes(directory: Path, count: int, *options: str) -> Iterator[list[ServerProcess]]:
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(start_node(directory, *options)) for _ in range(count)]


def set_node_timeout(servers: Iterable[ServerProcess], timeout_ms: int) -> None:
    """Change the node timeout of those servers that run."""
    for server in servers:
        if server.process is not None:
            assert server.call("CONFIG", "SET", "cluster-node-timeout", timeout_ms) == b"OK"


def cli(*arguments: str | int, standard_input: str = "") -> str:
    require_redis_server()
    done = subprocess.run(
        ["redis-cli", *map(str, arguments)],
        input=standard_input,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    return done.stdout + done.stderr


def info(server: ServerProcess) -> dict[str, str]:
    return info_fields(server.call("CLUSTER", "INFO"))


def is_ok(server: ServerProcess) -> bool:
    return info(server)["cluster_state"] == "ok"


def is_in_sync(server: ServerProcess) -> bool:
    role = server.call("ROLE")
    return role[0] == b"master" or role[3] == b"connected"
