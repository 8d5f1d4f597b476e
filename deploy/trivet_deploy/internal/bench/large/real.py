"""Measures a cluster of `trivet up` on this machine, and the idle cluster of a peer in the same arrangement."""

import re
import shutil
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import psutil

from trivet_deploy.errors import LocalServerError
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.large.figures import SENTINELS, Figures, Load, PeerLoad
from trivet_deploy.internal.bench.servers import Server, require_compiled, running_command, wait_for
from trivet_deploy.model.readiness import sentinel_problem
from trivet_deploy.model.settings import Configuration, Purpose, Shape
from trivet_deploy.network import LOOPBACK, free_port
from trivet_deploy.servers.launcher import lifecycle
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.state import ClusterState
from trivet_deploy.servers.supervisor.processes import kill_all
from trivet_deploy.testing.cluster import LocalCluster
from trivet_wire.config_text import Line, config_lines
from trivet_wire.reply_reader import ErrorReply

_SETTLING_SHARE: Final = 0.3
_KEY_OF_SLOT_0: Final = "3560"
_SOCKET: Final = re.compile(r"pid=(\d+),.*\n\s(.*)")
_BYTES: Final = re.compile(r"bytes_(?:sent|received):(\d+)")


def measure_real(nodes: int, python: str, idle_s: float, *, interpreted: bool) -> Figures:
    """Start a cluster, watch it for `idle_s`, and kill a primary. Raises BenchError."""
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as name:
        folder = Path(name) / "cluster"
        shape = ["--primaries", str(nodes // 2), "--sentinels", str(SENTINELS)]
        command = [
            python,
            "-m",
            "trivet_deploy.cli",
            "up",
            "--no-sync",
            *shape,
            "--port",
            "0",
            "--dir",
            str(folder),
            "--detach",
        ]
        try:
            started_s = time.monotonic()
            status = subprocess.run(command, stdout=subprocess.DEVNULL, check=False).returncode
            figures = Figures(nodes, "real", ready_s=time.monotonic() - started_s)
            state = state_file.load(folder)
            if status or state is None:
                raise BenchError(f"`trivet up` has not started {nodes} nodes")
            _measure_running(figures, state, idle_s, interpreted)
        except (OSError, ErrorReply) as error:
            raise BenchError(f"the cluster of {nodes} nodes has failed: {error}") from error
        finally:
            if (left := state_file.load(folder)) is not None:
                kill_all(left.running().values())
                lifecycle.wipe(folder, left.plan)
    return figures


def _measure_running(figures: Figures, state: ClusterState, idle_s: float, interpreted: bool) -> None:
    servers = [Server(each.name, each.port, state.processes[each.name].pid) for each in state.plan.servers]
    by_name = {server.name: server for server in servers}
    nodes = [by_name[each.name] for each in state.plan.nodes]
    sentinels = [by_name[each.name] for each in state.plan.sentinels]
    figures.ready_cpu_s = sum(server.cpu_s() for server in servers)
    if not interpreted:
        require_compiled(nodes[0])
    figures.node, figures.sentinel = _idle_loads([nodes, sentinels], idle_s)
    # The sentinels ask the first node for the shards. So its loss is the hardest one.
    first = state.plan.nodes[0]
    replica = next(by_name[each.name] for each in state.plan.nodes if each.primary == first.name)
    measure_failover(figures, nodes[0], replica)


def measure_failover(figures: Figures, primary: Server, replica: Server) -> None:
    """Kill the primary of the shard with slot 0. The two nodes may have changed roles. Raises BenchError or OSError."""
    wait_for(lambda: _is_whole(primary, replica) or _is_whole(replica, primary), "the first shard")
    if primary.info("replication")["role"] == "slave":
        primary, replica = replica, primary
        figures.remark = "the first shard had failed over without a fault, so this machine may be overloaded"
    killed_s = time.monotonic()
    psutil.Process(primary.pid).kill()
    wait_for(lambda: _accepts_write(replica), "the failover")
    figures.failover_s = time.monotonic() - killed_s


def _is_whole(primary: Server, replica: Server) -> bool:
    return _accepts_write(primary) and replica.info("replication").get("master_link_status") == "up"


def _accepts_write(node: Server) -> bool:
    try:
        node.call("SET", _KEY_OF_SLOT_0, "value")
    except ErrorReply:
        return False
    return True


def measure_peer(count: int, program: str, idle_s: float) -> PeerLoad:
    """Watch `count` nodes of Redis or Valkey for `idle_s`, alone and with sentinels. Raises BenchError."""
    shape = Shape(count // 2, sentinels=SENTINELS)
    node_timeout_ms = Configuration(shape, Purpose.LOCAL).failover_settings()["cluster-node-timeout"]
    cluster = LocalCluster(shape.primaries, 1, 0, int(str(node_timeout_ms)), server=program)
    # The nodes of `trivet up` have no relay either. For 100 nodes, it would need 20,000 sockets.
    cluster.uses_links = False
    try:
        with ExitStack() as stack:
            stack.enter_context(cluster)
            nodes = [_peer_node(each.name, each.port) for each in cluster.nodes]
            [alone] = _idle_loads([nodes], idle_s)
            ports = [each.port for each in cluster.nodes if each.role == "primary"]
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="trivet-bench-")))
            sentinels = [_start_peer_sentinel(stack, program, ports, shape, folder) for _ in range(SENTINELS)]
            wait_for(lambda: all(_knows_all(each, shape) for each in sentinels), f"the sentinels of {program}")
            [watched] = _idle_loads([nodes], idle_s)
            info = nodes[0].info("server")
    except (OSError, ErrorReply, LocalServerError) as error:
        raise BenchError(f"the cluster of {count} nodes of {program} has failed: {error}") from error
    name = f"Valkey {info['valkey_version']}" if "valkey_version" in info else f"Redis {info['redis_version']}"
    return PeerLoad(name, watched, alone)


def _peer_node(name: str, port: int) -> Server:
    return Server(name, port, int(Server(name, port, 0).info("server")["process_id"]))


def _start_peer_sentinel(stack: ExitStack, program: str, primaries: list[int], shape: Shape, folder: Path) -> Server:
    """The sentinel monitors the primary at each of these ports. It only watches, because no quorum is possible."""
    port = free_port()
    lines: list[Line] = [("port", port), ("bind", LOOPBACK), ("dir", folder)]
    for primary in primaries:
        lines.append(("sentinel", "monitor", f"shard-{primary}", LOOPBACK, primary, SENTINELS + 1))
        lines.append(("sentinel", "down-after-milliseconds", f"shard-{primary}", shape.down_after_ms))
    path = folder / f"sentinel-{port}.conf"
    path.write_text(config_lines(*lines))
    return stack.enter_context(running_command(path.stem, [program, str(path), "--sentinel"], port, folder))


def _knows_all(sentinel: Server, shape: Shape) -> bool:
    return not sentinel_problem(sentinel.call("SENTINEL", "MASTERS"), shape.primaries, shape.replicas, SENTINELS)


def _idle_loads(kinds: Sequence[Sequence[Server]], idle_s: float) -> list[Load]:
    """Return the load of each kind of servers."""
    time.sleep(idle_s * _SETTLING_SHARE)
    bytes_before, counted_s = _bytes_by_process(), time.monotonic()
    cpu_before, started_s = [sum(server.cpu_s() for server in kind) for kind in kinds], time.monotonic()
    time.sleep(idle_s)
    cpu_after, elapsed_s = [sum(server.cpu_s() for server in kind) for kind in kinds], time.monotonic() - started_s
    moved, counting_s = _bytes_by_process() - bytes_before, time.monotonic() - counted_s
    return [
        Load(
            100 * (after - before) / elapsed_s / len(kind),
            sum(moved[server.pid] for server in kind) / counting_s / len(kind) if moved else None,
        )
        for kind, before, after in zip(kinds, cpu_before, cpu_after, strict=True)
    ]


def _bytes_by_process() -> Counter[int]:
    """Return the bytes that each process has sent and received over its open connections. Empty without Linux' `ss`."""
    counts: Counter[int] = Counter()
    if program := shutil.which("ss"):
        listing = subprocess.run([program, "-Htinp"], capture_output=True, text=True, check=False).stdout
        for pid, details in _SOCKET.findall(listing):
            counts[int(pid)] += sum(map(int, _BYTES.findall(details)))
    return counts
