"""A full primary and its replica survive heavy writes in containers that are sized by the manual's rule."""

import re
import uuid
from contextlib import ExitStack

import pytest

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.manual import ROOT
from tests.support.processes import HOST, call, free_port, wait_until
from trivet_deploy.internal.bench.overwrites import LOADS
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.release

MAXMEMORY_MB = 150


def start_node(stack, network, name, *options):
    """Start a container with the image's settings, which include the append-only file. Return its published port."""
    factor, more_mb = re.search(
        r"([\d.]+) times its `maxmemory`, plus (\d+) MB", (ROOT / "docs/operation.md").read_text()
    ).groups()
    limit, port = f"{float(factor) * MAXMEMORY_MB + int(more_mb):.0f}m", free_port()
    container = f"--name {name} --network {network} --publish {HOST}:{port}:6379 --memory {limit} --memory-swap {limit}"
    node = (
        f"--cluster-enabled no --enable-debug-command yes --maxmemory {MAXMEMORY_MB}mb --maxmemory-policy allkeys-lru"
    )
    docker("create", *container.split(), IMAGE, "node", "/etc/trivet/node.conf", *node.split(), *options)
    stack.callback(docker, "rm", "--force", "--volumes", name)
    stack.callback(assert_not_killed, name)
    docker("start", name)
    wait_until(lambda: "Ready to accept" in docker("logs", name), 60, f"{name} has started")
    return port


def assert_not_killed(name):
    assert docker("inspect", "--format", "{{.State.Status}} OOM={{.State.OOMKilled}}", name) == "running OOM=false"


def wait_for_replica(primary, replica):
    mark = uuid.uuid4().hex.encode()
    call(primary, "SET", "mark", mark)
    wait_until(lambda: call(replica, "GET", "mark") == mark, 120, "the replica has all writes")


def test_a_full_primary_and_its_replica_stay_within_their_memory():
    require_docker()
    network = f"trivet-memory-{uuid.uuid4().hex[:8]}"
    primary_name, replica_name = f"{network}-primary", f"{network}-replica"
    with ExitStack() as stack:
        docker("network", "create", network)
        stack.callback(docker, "network", "rm", network)
        primary = start_node(stack, network, primary_name)
        call(primary, "DEBUG", "POPULATE", MAXMEMORY_MB * 53, "old", 20_000)
        replica = start_node(stack, network, replica_name, "--replicaof", primary_name, "6379")
        wait_for_replica(primary, replica)
        for load in LOADS:
            # The worst case: the output for the replica grows to its limit. Under the next load, the replica then
            # loads a snapshot beside its old data.
            is_stalled = load is LOADS[1]
            if is_stalled:
                docker("pause", replica_name)
            options = f"-h {primary_name} --csv -P {load.pipeline} -r {load.range} -n {load.requests}".split()
            docker("run", "--rm", "--network", network, "--entrypoint", "redis-benchmark", IMAGE, *options, *load.words)
            if is_stalled:
                docker("unpause", replica_name)
        wait_for_replica(primary, replica)
        info = info_fields(call(primary, "INFO"))
        assert min(int(info[field]) for field in ("sync_full", "aof_rewrites", "evicted_keys")) >= 2
        assert call(replica, "DEBUG", "DIGEST") == call(primary, "DEBUG", "DIGEST")
