"""Servers of any version, and their upgrade."""

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.releases.versions import CHECKOUT, Version, output_of
from tests.support.processes import HOST, ServerProcess, free_port, wait_until
from tests.support.servers import info
from trivet_deploy.model.cluster_nodes import parse_nodes
from trivet_wire.addresses import Address

TIMEOUT_S = 60


def server_of(version: Version, kind: str, directory: Path, *lines: str) -> ServerProcess:
    """Return a "node", "sentinel" or "proxy" with `lines` in its configuration file. It is not started."""
    port = free_port()
    folder = directory / str(port)
    folder.mkdir()
    path = folder / f"{kind}.conf"
    path.write_text("\n".join([f"port {port}", f"bind {HOST}", *lines, ""]))
    return ServerProcess([*version.trivet, kind, str(path)], port, folder)


@contextlib.contextmanager
def running(*servers: ServerProcess) -> Iterator[tuple[ServerProcess, ...]]:
    """Start servers at the same time. If the block fails, the error shows their logs."""
    try:
        with ThreadPoolExecutor() as pool:
            list(pool.map(ServerProcess.start, servers))
        yield servers
    except AssertionError as error:
        for server in servers:
            error.add_note(f"--- {server.port}\n{server.log()[-1500:]}")
        raise
    finally:
        for server in servers:
            server.kill()


@contextlib.contextmanager
def cluster_of(
    version: Version, directory: Path, primaries: int, replicas: int, *lines: str
) -> Iterator[tuple[ServerProcess, ...]]:
    """Run a cluster with `replicas` for each primary. Its primaries come first."""
    nodes = [
        server_of(version, "node", directory, "cluster-enabled yes", *lines) for _ in range(primaries * (1 + replicas))
    ]
    with running(*nodes) as started:
        output_of(*version.trivet, "form", "--replicas", replicas, *[f"{HOST}:{node.port}" for node in nodes])
        wait_until(lambda: _agree(nodes, primaries), TIMEOUT_S, "all nodes know the roles and the final epochs")
        yield started


def _agree(nodes: list[ServerProcess], primaries: int) -> bool:
    views = set()
    for node in nodes:
        view = parse_nodes(node.call("CLUSTER", "NODES"), Address(*node.address))
        views.add(frozenset((each.id, each.epoch) for each in view if not each.is_replica))
    return len(views) == 1 and len({epoch for _, epoch in views.pop()}) == primaries


def upgrade(server: ServerProcess) -> None:
    """Stop a server if it runs, and start this checkout with its files."""
    assert server.stop() in (0, None)
    server.command = [*CHECKOUT.trivet, *server.command[-2:]]
    server.start()


def make_synchronous(*nodes: ServerProcess) -> None:
    """Change the mode of running nodes, also for their next start."""
    for node in nodes:
        change = partial(node.call, "CONFIG", "SET", "replication-mode", "sync")
        wait_until(lambda change=change: change() == b"OK", TIMEOUT_S, "the sentinels know the node")
        node.call("CONFIG", "REWRITE")


def wait_until_follows(replica: ServerProcess, primary: ServerProcess) -> None:
    wanted = {"master_port": str(primary.port), "master_link_status": "up"}
    wait_until(lambda: wanted.items() <= info(replica).items(), TIMEOUT_S, f"{replica.port} follows {primary.port}")
