"""`trivet bench --failovers`: the longest gap between a client's acknowledged writes, when a server fails or stops.

Each client has its own process. It pauses for 5 ms after each write, and tries again after each error. Trivet has the
defaults of `trivet up`, and the peers have their own. Before a planned stop, a node gets `shutdown-on-sigterm failover`
if it knows that setting, as it does in Compose and Kubernetes.

A vanished host sends nothing, and drops all packets (faults/packets.py). As on three real hosts, a node shares its host
with a sentinel, and with a node of another shard.
"""

import base64
import importlib
import json
import logging
import random
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from importlib.util import find_spec
from itertools import cycle
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median
from typing import Any, Final, NamedTuple, cast

from rich.console import Console
from rich.table import Table

from trivet_client import sync
from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults import packets
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.outages import default_cluster, receive, started
from trivet_deploy.internal.bench.servers import wait_for
from trivet_deploy.model.info import SYNC
from trivet_deploy.model.settings import APPENDFSYNC, SHIPPED
from trivet_deploy.network import LOOPBACK, free_port
from trivet_deploy.servers.supervisor.owner import Child, supervisor
from trivet_deploy.servers.supervisor.processes import ProcessId
from trivet_deploy.servers.supervisor.programs import COMMAND, Program
from trivet_deploy.testing.cluster import LocalCluster
from trivet_deploy.testing.group import ServerGroup, use_shape
from trivet_deploy.testing.servers import Node
from trivet_deploy.testing.standalone import LocalSentinels
from trivet_wire.connection import ErrorReply

_KEY: Final = "gap"
_KEY_OF_ANOTHER_SHARD: Final = "other"
_PAUSE_S: Final = 0.005
# The clients write for this long before and after a fault.
_CALM_S: Final = 0.3
# A fault is repeated until even the quickest client has lost this time, because one outage of a peer can take 20 s.
_LOST_MAX_S: Final = 15.0
# The default of redis-py 8. Older versions would wait for a silent node for ever.
_REDIS_PY_TIMEOUT_S: Final = 5
# etcd does not answer a write that it has forwarded to a dead leader. So its client soon tries the next member.
_ETCD_WRITE_TIMEOUT_S: Final = 0.1
_ETCD_TIMEOUT_S: Final = 10.0
_ETCD_MEMBERS: Final = 3

# Connects, and returns a function that writes once. Another process calls it, so pickle must be able to send it.
Connect = Callable[[], Callable[[], object]]


class System(NamedTuple):
    """Running servers, and their clients by name. `host_of` takes `is_primary`, and `end` also `is_planned`."""

    clients: Mapping[str, Connect]
    host_of: Callable[[bool], list[ProcessId]]
    end: Callable[[bool, bool], None]
    hand_over: Callable[[], object]
    restore: Callable[[], None]


# Each fault gets a stack for what must be undone before System.restore().
Fault = Callable[[System, ExitStack], object]
_OF_HOSTS: Final[dict[str, Fault]] = {
    "a primary's host vanishes": lambda system, undo: undo.enter_context(packets.vanished(system.host_of(True))),
    "a replica's host vanishes": lambda system, undo: undo.enter_context(packets.vanished(system.host_of(False))),
}
_OF_PROCESSES: Final[dict[str, Fault]] = {
    "kill -9 of a primary": lambda system, _: system.end(True, False),
    "kill -9 of a replica": lambda system, _: system.end(False, False),
    "planned stop of a primary": lambda system, _: system.end(True, True),
    "planned stop of a replica": lambda system, _: system.end(False, True),
    "handover, as by CLUSTER FAILOVER": lambda system, _: system.hand_over(),
}
FAULTS: Final = _OF_HOSTS | _OF_PROCESSES


def bench_failovers(peers: Mapping[str, str], rounds: int, only: str, console: Console) -> dict[str, Any]:
    """Print and return the gaps of the cases with `only` in "SYSTEM FAULT". Raises BenchError.

    `peers` are the paths of servers by name.
    """
    systems: dict[str, Callable[[], AbstractContextManager[System]]] = {"cluster": _trivet_cluster}
    if find_spec("redis"):
        systems["proxy"] = _trivet_proxy
    if shutil.which("etcd"):
        systems["etcd"] = _etcd
    else:
        console.print("etcd is not on PATH, so it is left out.")
    possible = FAULTS if packets.is_available() else _OF_PROCESSES
    if possible is not FAULTS:
        console.print("Vanished hosts are left out: they need Linux 5.6, and in Docker `--cap-add SYS_PTRACE`.")
    systems |= {name: partial(_peer_cluster, name, path) for name, path in peers.items()}
    gaps_s: dict[str, dict[str, list[float]]] = {}
    for name, running in systems.items():
        if faults := [fault for fault in possible if only in f"{name} {fault}"]:
            try:
                with console.status(name), running() as system:
                    for fault, client, gap_s in measure_gaps(system, faults, rounds):
                        gaps_s.setdefault(client, {}).setdefault(fault, []).append(gap_s)
            except LocalServerError as error:
                if name not in peers or name not in gaps_s:
                    raise BenchError(str(error)) from error
                # For example, a replica of Redis 7.0 cannot take over twice within a minute.
                console.print(f"{name} has fewer rounds: {str(error).splitlines()[0]}", markup=False)
    if not gaps_s:
        raise BenchError(f"no case has {only!r} in its name. The systems are: {', '.join(systems)}")
    headings, *rows = gap_cells(gaps_s)
    table = Table(*headings, box=None)
    for row in rows:
        table.add_row(*row)
    console.print(table)
    return {"gaps_s": gaps_s}


def gap_cells(gaps_s: Mapping[str, Mapping[str, Sequence[float]]]) -> list[tuple[str, ...]]:
    """Return the headings, and a row for each client."""

    def cell(each: Sequence[float]) -> str:
        spread = f" ({min(each):.2f} to {max(each):.2f})" if len(each) > 1 else ""
        return f"{median(each):.2f}{spread}" if each else ""

    faults = [fault for fault in FAULTS if any(fault in row for row in gaps_s.values())]
    rows = ((client, *(cell(row.get(fault, ())) for fault in faults)) for client, row in gaps_s.items())
    return [("longest gap in s: median (range)", *faults), *rows]


def measure_gaps(system: System, faults: Sequence[str], rounds: int) -> Iterator[tuple[str, str, float]]:
    """Yield the fault, the client and its longest gap, for each round."""
    with ExitStack() as stack:
        pipes = {name: stack.enter_context(started(_write_steadily, each)) for name, each in system.clients.items()}

        def gaps_since_last_call() -> dict[str, float]:
            time.sleep(_CALM_S)
            for pipe in pipes.values():
                pipe.send("report")
            return {name: receive(pipe) for name, pipe in pipes.items()}

        for fault in faults:
            lost_s = 0.0
            for _ in range(rounds):
                gaps_since_last_call()
                with ExitStack() as undo:
                    FAULTS[fault](system, undo)
                    gaps_s = gaps_since_last_call()
                yield from ((fault, name, gap_s) for name, gap_s in gaps_s.items())
                system.restore()
                if (lost_s := lost_s + min(gaps_s.values())) > _LOST_MAX_S:
                    break


def _write_steadily(connect: Connect, pipe: Connection) -> None:
    """Answer each message with the longest gap since the last one. The answer waits for a write that succeeds."""
    logging.disable()
    write = connect()
    longest_s, written_s = 0.0, time.monotonic()
    while True:
        time.sleep(_PAUSE_S)
        is_asked = pipe.poll()
        with suppress(Exception):
            write()
            now_s = time.monotonic()
            longest_s, written_s = max(longest_s, now_s - written_s), now_s
            if is_asked:
                pipe.recv()
                pipe.send(longest_s)
                longest_s = 0.0


def _our_client(kind: type[sync.Client[Any] | sync.ClusterClient[Any]], url: str) -> Callable[[], object]:
    return partial(kind.from_url(url).incr, _KEY)


def _redis_py(module: str, class_name: str, url: str) -> Callable[[], object]:
    kind = getattr(importlib.import_module(module), class_name)
    return partial(kind.from_url(url, socket_timeout=_REDIS_PY_TIMEOUT_S).incr, _KEY)


@contextmanager
def _trivet_cluster() -> Iterator[System]:
    cluster = default_cluster("trivet", is_sync=True)
    use_shape(cluster, SHIPPED["trivet up"].shape)
    with cluster:
        clients: dict[str, Connect] = {"trivet_client": partial(_our_client, sync.ClusterClient, cluster.url)}
        if find_spec("redis"):
            clients["trivet_client.redis_py"] = partial(
                _redis_py, "trivet_client.redis_py", "RedisCluster", cluster.url
            )
            clients["redis-py's RedisCluster"] = partial(_redis_py, "redis", "RedisCluster", cluster.url)
        yield _system_of_cluster(cluster, clients)


@contextmanager
def _peer_cluster(name: str, path: str) -> Iterator[System]:
    with default_cluster(path) as cluster:
        yield _system_of_cluster(cluster, {name: partial(_our_client, sync.ClusterClient, cluster.url)})


def _system_of_cluster(cluster: LocalCluster, clients: Mapping[str, Connect]) -> System:
    def node(is_primary: bool, key: str = _KEY) -> Node:
        return cluster.primary_of(key) if is_primary else cluster.replicas_of(key)[0]

    def host_of(is_primary: bool) -> list[ProcessId]:
        return _host(cluster, [node(is_primary), node(not is_primary, _KEY_OF_ANOTHER_SHARD)])

    def end(is_primary: bool, is_planned: bool) -> None:
        _end(cluster, node(is_primary), is_planned)

    return System(clients, host_of, end, partial(cluster.failover, _KEY), partial(_restore, cluster))


@contextmanager
def _trivet_proxy() -> Iterator[System]:
    group = LocalSentinels(settings={"appendfsync": APPENDFSYNC[SYNC]}, sync=True, proxy=True)
    group.uses_links = False
    use_shape(group, SHIPPED["trivet up --no-cluster"].shape)

    def node(is_primary: bool) -> Node:
        return next(node for node in group.nodes if (node.role == "primary") == is_primary)

    def host_of(is_primary: bool) -> list[ProcessId]:
        return _host(group, [node(is_primary)])

    def end(is_primary: bool, is_planned: bool) -> None:
        _end(group, node(is_primary), is_planned)

    with group:
        sentinels = ",".join(f"{host}:{port}" for host, port in group.sentinels)
        url = f"redis+sentinel://{sentinels}/{group.service_name}"
        clients: dict[str, Connect] = {
            "trivet_client with sentinels": partial(_our_client, sync.Client, url),
            "redis-py through the proxy": partial(_redis_py, "redis", "Redis", group.proxy_url),
        }
        yield System(clients, host_of, end, group.failover, partial(_restore, group))


def _host(group: ServerGroup, nodes: Sequence[Node]) -> list[ProcessId]:
    """Return the processes of these nodes, and of one sentinel if the group has any."""
    sentinels = [server for server in group.servers if server.is_sentinel]
    servers = [server for server in group.servers if any(server.address.port == node.port for node in nodes)]
    servers += random.sample(sentinels, min(1, len(sentinels)))
    return [cast(ProcessId, server.process) for server in servers]


def _restore(group: ServerGroup) -> None:
    """A sentinel that was paused for seconds is in TILT mode, in which it would not help with the next failover."""
    group.restore()
    sentinels = [server for server in group.servers if server.is_sentinel]
    wait_for(lambda: all(b"sentinel_tilt:0" in each.call("INFO", "sentinel") for each in sentinels), "the sentinels")


def _end(group: ServerGroup, node: Node, is_planned: bool) -> None:
    [server] = (each for each in group.servers if each.address.port == node.port)
    if is_planned:
        with suppress(ErrorReply):
            server.call("CONFIG", "SET", "shutdown-on-sigterm", "failover")
        server.process.stop()
    else:
        server.kill()


def _ask_etcd(connection: HTTPConnection, path: str, **request: str) -> Any:
    """Return the reply of etcd's HTTP gateway, or None after any failure."""
    try:
        connection.request("POST", f"/v3/{path}", json.dumps(request).encode())
        response = connection.getresponse()
        reply = json.load(response)
    except (OSError, HTTPException, ValueError):
        connection.close()
        return None
    return None if "error" in reply else reply


def _etcd_client(ports: Sequence[int]) -> Callable[[], object]:
    connections = cycle([HTTPConnection(LOOPBACK, port, _ETCD_WRITE_TIMEOUT_S) for port in ports])
    connection, key = next(connections), base64.b64encode(_KEY.encode()).decode()

    def write() -> None:
        nonlocal connection
        while _ask_etcd(connection, "kv/put", key=key, value=key) is None:
            connection = next(connections)
            time.sleep(_PAUSE_S)

    return write


@contextmanager
def _etcd() -> Iterator[System]:
    # The URL for the other members, by the port for clients.
    urls = {free_port(): f"http://{LOOPBACK}:{free_port()}" for _ in range(_ETCD_MEMBERS)}

    def start(port: int) -> Child:
        options = {
            "name": port,
            "data-dir": Path(folder, str(port)),
            "initial-cluster": ",".join(f"{name}={url}" for name, url in urls.items()),
            **dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), urls[port]),
            **dict.fromkeys(("listen-client-urls", "advertise-client-urls"), f"http://{LOOPBACK}:{port}"),
        }
        command = ("etcd", *(f"--{name}={value}" for name, value in options.items()))
        process = supervisor().spawn(Program("etcd", COMMAND, command, Path(folder, f"{port}.log")))
        stack.callback(process.wait)
        stack.callback(process.kill)
        return process

    def ask(port: int, path: str, **request: str) -> Any:
        with closing(HTTPConnection(LOOPBACK, port, _ETCD_TIMEOUT_S)) as connection:
            return _ask_etcd(connection, path, **request)

    def member(is_leader: bool) -> tuple[int, str]:
        """Return the port and the ID of the leader, or of a follower."""
        for port in urls:
            status = ask(port, "maintenance/status")
            if status and (status["header"]["member_id"] == status.get("leader")) == is_leader:
                return port, status["header"]["member_id"]
        raise BenchError("etcd has no leader, or no follower")

    def host_of(is_primary: bool) -> list[ProcessId]:
        return [processes[member(is_primary)[0]].process]

    def end(is_primary: bool, is_planned: bool) -> None:
        process = processes[member(is_primary)[0]]
        (process.terminate if is_planned else process.kill)()
        process.wait()

    def hand_over() -> None:
        if ask(member(True)[0], "maintenance/transfer-leadership", targetID=member(False)[1]) is None:
            raise BenchError("the leader of etcd has not handed over")

    def restore() -> None:
        for port in urls:
            if port not in processes or processes[port].poll() is not None:
                processes[port] = start(port)
        # A read needs a leader, and a member that has caught up with it.
        wait_for(lambda: all(ask(port, "kv/range", key="AA==") for port in urls), "the members of etcd")

    processes: dict[int, Child] = {}
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder, ExitStack() as stack:
        restore()
        yield System({"etcd": partial(_etcd_client, list(urls))}, host_of, end, hand_over, restore)
