"""redis-cli moves slots between running nodes, while clients read and write."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster_processes import PATIENT, cli, is_ok, nodes, start_node
from tests.support.clusters import form_cluster
from tests.support.processes import HOST, ServerProcess, require_redis_server, start_trivet_node, wait_until
from tests.support.writer import KEYS, Writer
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def formed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ServerProcess]]:
    require_redis_server()
    with nodes(tmp_path_factory.mktemp("cluster"), 3, *PATIENT) as servers:
        form_cluster(servers)
        yield servers


@pytest.fixture
def servers(formed: list[ServerProcess]) -> list[ServerProcess]:
    """Three primaries without keys and replicas. The slots can be anywhere."""
    for server in formed:
        assert server.call("FLUSHALL") == b"OK"
    return formed


def node_id(server: ServerProcess) -> str:
    return str(server.call("CLUSTER", "MYID").decode())


def slot_count(server: ServerProcess) -> int:
    own_port = server.port
    return sum(last - first + 1 for first, last, primary in server.call("CLUSTER", "SLOTS") if primary[1] == own_port)


def reshard(servers: list[ServerProcess], target: ServerProcess, slots: int) -> str:
    return cli(
        *("--cluster", "reshard", f"{HOST}:{servers[0].port}", "--cluster-from", "all", "--cluster-yes"),
        *("--cluster-to", node_id(target), "--cluster-slots", slots),
    )


def check(server: ServerProcess) -> str:
    return cli("--cluster", "check", f"{HOST}:{server.port}")


def wait_until_agreed(servers: list[ServerProcess]) -> None:
    wait_until(lambda: "[ERR]" not in (output := check(servers[0])) and "[OK] All 16384" in output, 30, "agreement")


def test_no_write_is_lost_while_slots_move(servers: list[ServerProcess]) -> None:
    with Writer(servers[0].port) as writer:
        wait_until(lambda: len(writer.expected) > KEYS // 2 or writer.failure, 30, "some lists")
        for target in (servers[1], servers[2]):
            before = slot_count(target)
            output = reshard(servers, target, 200)
            assert slot_count(target) == before + 200, output
            wait_until_agreed(servers)
        writer.stop()
        writer.check()
    assert sum(server.call("DBSIZE") for server in servers) == len(writer.expected), "no key is on two nodes"


class HalfMoved:
    """The slot of the key `aga`, which moves from one node to another and stops on the way."""

    def __init__(self, servers: list[ServerProcess]) -> None:
        self.slot = int(key_slot(b"aga"))
        self.source = next(server for server in servers if server.call("SET", "aga", "xyz") == b"OK")
        self.target = next(server for server in servers if server is not self.source)
        self.servers = servers

    def setslot(self, server: ServerProcess, *arguments: str) -> None:
        assert server.call("CLUSTER", "SETSLOT", self.slot, *arguments) == b"OK"

    def begin(self) -> None:
        self.setslot(self.source, "MIGRATING", node_id(self.target))
        self.setslot(self.target, "IMPORTING", node_id(self.source))

    def move_key(self) -> None:
        self.begin()
        assert self.source.call("MIGRATE", HOST, self.target.port, "aga", 0, 10000) == b"OK"

    def half_open_source(self) -> None:
        self.setslot(self.source, "MIGRATING", node_id(self.target))

    def half_open_target(self) -> None:
        self.setslot(self.target, "IMPORTING", node_id(self.source))

    def half_closed_source(self) -> None:
        self.move_key()
        self.setslot(self.source, "NODE", node_id(self.target))

    def half_closed_target(self) -> None:
        self.move_key()
        self.setslot(self.target, "NODE", node_id(self.target))


def test_redis_cli_repairs_slots_that_stopped_half_way(servers: list[ServerProcess]) -> None:
    moving = HalfMoved(servers)
    for stop in (
        moving.half_open_source,
        moving.half_open_target,
        moving.begin,
        moving.move_key,
        moving.half_closed_source,
        moving.half_closed_target,
    ):
        moving.source = next(server for server in servers if server.call("GET", "aga") == b"xyz")
        moving.target = next(server for server in servers if server is not moving.source)
        stop()
        output = cli("--cluster", "fix", f"{HOST}:{servers[0].port}", standard_input="yes\n" * 3)
        wait_until_agreed(servers)
        assert "xyz" in cli("-c", "-p", servers[0].port, "GET", "aga"), f"{stop.__name__}: {output}"


@pytest.mark.release
def test_redis_cli_grows_and_shrinks_a_cluster(servers: list[ServerProcess], tmp_path: Path) -> None:
    entry = f"{HOST}:{servers[0].port}"
    lines = "".join(f"SET key:{number} {number}\n" for number in range(100))
    assert cli("-c", "-p", servers[0].port, standard_input=lines).count("OK") == 100
    with start_node(tmp_path, *PATIENT) as added:
        assert "[OK] New node added correctly." in cli("--cluster", "add-node", f"{HOST}:{added.port}", entry)
        wait_until(lambda: is_ok(added), 30, "the new node to know the cluster")
        added_id = added.call("CLUSTER", "MYID")
        wait_until(lambda: all(added_id in each.call("CLUSTER", "NODES") for each in servers), 30, "all to know it")
        wait_until_agreed(servers)
        weight = f"{node_id(added)}=0.01"
        cli("--cluster", "rebalance", entry, "--cluster-use-empty-masters", "--cluster-weight", weight)
        moved = slot_count(added)
        assert 40 < moved < 70
        answers = cli("--cluster", "call", entry, "DBSIZE")
        assert sum(int(line.split(": ")[1]) for line in answers.splitlines() if line.startswith(HOST)) == 100

        back = ("--cluster-from", node_id(added), "--cluster-to", node_id(servers[0]), "--cluster-slots", moved)
        cli("--cluster", "reshard", entry, *back, "--cluster-yes")
        wait_until_agreed(servers)
        cli("--cluster", "del-node", entry, node_id(added))
        assert [server.call("CLUSTER", "INFO").count(b"cluster_known_nodes:3") for server in servers] == [1, 1, 1]
        assert added.call("DBSIZE") == 0
    assert "[OK] 100 keys in 3 masters." in cli("--cluster", "info", entry)


def test_redis_cli_imports_and_saves_the_data_of_a_cluster(servers: list[ServerProcess], tmp_path: Path) -> None:
    entry = f"{HOST}:{servers[0].port}"
    with start_trivet_node(tmp_path) as single:
        single.call("MSET", *[word for number in range(50) for word in (f"key:{number}", number)])
        cli("--cluster", "import", entry, "--cluster-from", f"{HOST}:{single.port}")
        assert single.call("DBSIZE") == 0
    assert sum(server.call("DBSIZE") for server in servers) == 50, "each key is on one node"
    saved = tmp_path / "saved"
    saved.mkdir()
    assert "[OK] Backup created" in cli("--cluster", "backup", entry, str(saved))
    assert len(list(saved.glob("*.rdb"))) == 3
