"""nodes.conf, exchanged with redis-server."""

import random
import subprocess
from pathlib import Path

import pytest

from tests.support.processes import require_redis_server, start_redis_server, start_trivet_node, wait_until
from trivet_node.cluster.config_file import decode_config, encode_config
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.cluster.state import ClusterState, new_state

pytestmark = pytest.mark.long

ME = "1" * 40


def decode(text: str) -> ClusterState:
    return decode_config(text, ClusterOptions(), random.Random(1))


def test_a_file_of_redis_is_read(tmp_path: Path) -> None:
    require_redis_server()
    with start_redis_server(tmp_path, "--cluster-enabled", "yes", "--cluster-announce-hostname", "h.example") as redis:
        redis.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        redis.call("CLUSTER", "BUMPEPOCH")
        path = redis.directory / "nodes.conf"
        wait_until(lambda: "0-16383" in path.read_text(), 5, "nodes.conf to be written")
        state = decode(path.read_text())
        assert state.myself.id == redis.call("CLUSTER", "MYID").decode()
    assert state.myself.slots == ALL_SLOTS
    assert (state.myself.hostname, state.myself.config_epoch, state.current_epoch) == ("h.example", 1, 1)
    assert len(state.myself.shard_id) == 40, "a shard without an id gets one"


def test_redis_reads_ours(tmp_path: Path) -> None:
    require_redis_server()
    state = new_state(ClusterOptions(), random.Random(1), ME, "")
    state.table.assign(ALL_SLOTS, state.myself)
    (tmp_path / "nodes.conf").write_text(encode_config(state))
    command = ["redis-server", "--port", "0", "--cluster-enabled", "yes", "--cluster-port", "0", "--daemonize", "no"]
    done = subprocess.run(
        [*command, "--unixsocket", str(tmp_path / "s"), "--dir", str(tmp_path), "--bind", "192.0.2.1"],
        capture_output=True,
        text=True,
        timeout=20,
        check=False,
    )
    assert f"Node configuration loaded, I'm {ME}" in done.stdout, done.stdout


@pytest.mark.parametrize(("saved", "kept"), [("127.0.0.1", "127.0.0.1"), ("192.0.2.1", "")])
def test_a_node_forgets_an_address_that_its_machine_no_longer_has(tmp_path: Path, saved: str, kept: str) -> None:
    with start_trivet_node(tmp_path, "--cluster-enabled", "yes") as node:
        node.stop()
        path = node.directory / "nodes.conf"
        path.write_text(path.read_text().replace(f" :{node.port}@", f" {saved}:{node.port}@"))
        assert saved in path.read_text()
        node.start()
        assert f" {kept}:{node.port}@".encode() in node.call("CLUSTER", "NODES")
