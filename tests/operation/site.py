"""A cluster of `trivet up` that has been in use: it has data, and neither its first roles nor its first slots.

with used_site(tmp_path) as site:
    with site.writes():
        site.trivet("cluster", "rebalance", site.address, "--yes")
    site.compare()
"""

import contextlib
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

from tests.support.forked_commands import run_forked
from tests.support.manual import run_block, with_ports
from tests.support.processes import HOST, ServerProcess, read_replies, start_trivet_node, wait_until
from trivet_client.sync import ClusterClient
from trivet_deploy.model.cluster_nodes import NodeView, parse_nodes
from trivet_deploy.model.info import sync_problem
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.plan import ClusterPlan
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, ErrorReply, encode_request
from trivet_wire.reply_parsing import as_dict, info_fields
from trivet_wire.reply_reader import checked

TIMEOUT_S: Final = 90.0
# Results of durability().
DURABLE, LIKE_REDIS = {("sync", "always", "2")}, {("async", "everysec", None)}
_FIRST_KEYS: Final = 1000


class Site:
    """`expected` has all acknowledged writes. Tools and new connections log in with `password`."""

    def __init__(self, directory: Path, password: str = "") -> None:
        self.directory = directory
        self.folder = directory / "cluster"
        self.password = password
        self.expected: dict[bytes, bytes] = {}
        self.spare_nodes: list[ServerProcess] = []
        self._reservations = contextlib.ExitStack()

    def trivet(self, *arguments: object, status: int | None = 0) -> str:
        """Run the `trivet` command, check its exit status unless that is None, and return all its output."""
        done = run_forked(*arguments, variables=self._variables(), timeout_s=2 * TIMEOUT_S)
        assert status in (None, done.returncode), done.stdout + done.stderr
        return done.stdout + done.stderr

    def follow(self, commands: str, ports: dict[int, int], **variables: str) -> str:
        """Run a block of the manual in `directory`, with other ports. Return its output."""
        return run_block(with_ports(commands, ports), self.directory, **self._variables(), **variables)

    def up(self, *options: object) -> str:
        output = self.trivet("up", "--detach", "--dir", self.folder, *options)
        # Other tests must not take the ports of a server while it is down: see trivet_deploy.network.reserve_port().
        for port in self.plan.listening_ports(self.plan.servers):
            with contextlib.suppress(OSError):
                self._reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((HOST, port))
        return output

    def create(self, *options: object) -> None:
        """Start a new cluster on free ports. With its timeout, a busy machine causes no failover."""
        self.up("--port", 0, "--sentinel-port", 0, "--down-after-ms", 10_000, "--password", self.password, *options)

    @property
    def plan(self) -> ClusterPlan:
        state = state_file.load(self.folder)
        assert state is not None
        return state.plan

    def call(self, address: Address, *arguments: Argument) -> Any:
        """Return the reply of one node or sentinel. Raises ErrorReply or OSError."""
        login = [("AUTH", self.password)] if self.password else []
        with socket.create_connection((address.host, address.port), TIMEOUT_S) as connection:
            connection.sendall(b"".join(map(encode_request, [*login, arguments])))
            return checked(read_replies(connection, len(login) + 1)[-1])

    def nodes(self) -> list[NodeView]:
        """Return the members, as the first member that answers sees them."""
        for port in [node.port for node in (*self.plan.nodes, *self.spare_nodes)]:
            with contextlib.suppress(OSError, ErrorReply):
                nodes = self._view(Address(HOST, port))
                if any(node.slots for node in nodes):
                    return sorted(nodes, key=lambda node: node.address)
        raise AssertionError("no member answers")

    def primaries(self) -> list[NodeView]:
        return [node for node in self.nodes() if node.slots]

    def replicas(self) -> list[NodeView]:
        return [node for node in self.nodes() if node.is_replica]

    @property
    def address(self) -> Address:
        """The address of a member that answers."""
        return next(node.address for node in self.nodes() if node.is_myself)

    def start_empty_node(self, *options: str) -> Address:
        """Start a node that can join. Its process is the last of `spare_nodes`."""
        settings = ["--cluster-enabled", "yes", "--appendonly", "yes"]
        for name in ("requirepass", "masterauth", "cluster-secret", "cluster-replica-no-failover"):
            if (reply := self.call(self.address, "CONFIG", "GET", name)) and reply[1]:
                settings += [f"--{name}", reply[1].decode()]
        self.spare_nodes.append(start_trivet_node(self.directory, *settings, *options))
        return Address(*self.spare_nodes[-1].address)

    def fail_over(self, replica: Address) -> None:
        """Let a replica take over, and wait until the cluster has settled."""
        self.wait_until_settled()

        def has_taken_over() -> bool:
            # On a busy machine an attempt can exceed its five seconds. An operator then repeats the command.
            for record in self.call(replica, "CLUSTER", "TIMELINE", 1):
                if as_dict(as_dict(record)[b"steps"][-1])[b"event"] == b"failover-timed-out":
                    self.call(replica, "CLUSTER", "FAILOVER")
            return self.call(replica, "ROLE")[0] == b"master"

        self.call(replica, "CLUSTER", "FAILOVER")
        wait_until(has_taken_over, TIMEOUT_S, f"{replica} is a primary")
        self.wait_until_settled()

    def wait_until_settled(self) -> None:
        """Wait until all members are ok, connected and in sync, and agree about roles and slots."""
        wait_until(self._has_settled, TIMEOUT_S, "the cluster has settled")

    def client(self, **options: Any) -> ClusterClient:
        if self.password:
            options["credentials"] = lambda: ("default", self.password)
        return ClusterClient([str(node.address) for node in self.nodes()], retry_timeout_s=TIMEOUT_S, **options)

    @contextlib.contextmanager
    def writes(self, **options: Any) -> Iterator[None]:
        """Write new keys from before the block until after it. No write may fail.

        If an asynchronous primary stops meanwhile, the client needs the option `retry_lost="safe"` for that.
        """
        ends = threading.Event()

        def write_until_end() -> None:
            while not ends.wait(0.01):
                self.write(client, 3)

        with self.client(**options) as client, ThreadPoolExecutor(1) as pool:
            self.write(client, 20)
            writer = pool.submit(write_until_end)
            try:
                yield
            finally:
                ends.set()
            writer.result()
            self.write(client, 20)

    def write(self, client: ClusterClient, count: int) -> None:
        first = len(self.expected)
        values = {b"key:%d" % number: b"value:%d" % number for number in range(first, first + count)}
        client.mset_nonatomic(values)
        self.expected.update(values)

    def compare(self) -> None:
        """Check that the primaries have exactly the expected keys, and that each replica has as many as its primary."""
        with self.client() as client:
            assert contents(client) == self.expected
        nodes = {node.id: node for node in self.nodes() if node.is_usable}
        pairs = [(node.address, nodes[node.primary_id].address) for node in nodes.values() if node.primary_id in nodes]
        wait_until(
            lambda: all(self.call(replica, "DBSIZE") == self.call(primary, "DBSIZE") for replica, primary in pairs),
            TIMEOUT_S,
            "the replicas have all keys",
        )

    def close(self) -> None:
        self.trivet("down", "--dir", self.folder, status=None)
        for node in self.spare_nodes:
            node.kill()
        self._reservations.close()

    def _variables(self) -> dict[str, str]:
        return {"XDG_STATE_HOME": str(self.directory / "state"), "REDISCLI_AUTH": self.password, "COLUMNS": "200"}

    def _view(self, address: Address) -> list[NodeView]:
        return parse_nodes(self.call(address, "CLUSTER", "NODES"), address)

    def _has_settled(self) -> bool:
        views = set()
        try:
            for node in self.nodes():
                role = self.call(node.address, "ROLE")
                is_in_sync = role[0] == b"master" or role[3] == b"connected"
                if not is_in_sync or b"cluster_state:ok" not in self.call(node.address, "CLUSTER", "INFO"):
                    return False
                if role[0] != b"master" and sync_problem(info_fields(self.call(node.address, "INFO", "replication"))):
                    return False
                view = self._view(node.address)
                if not all(each.is_usable and each.is_connected for each in view):
                    return False
                views.add(frozenset((each.id, each.primary_id, each.slots) for each in view))
        except (OSError, ErrorReply):
            return False
        return len(views) == 1


def contents(client: Any) -> dict[bytes, bytes]:
    """Return all keys that a blocking client finds, with their values if they are strings."""
    keys = list(set(client.scan_iter()))
    return dict(zip(keys, client.mget(*keys), strict=True)) if keys else {}


@contextlib.contextmanager
def used_site(directory: Path, *options: object, password: str = "") -> Iterator[Site]:
    """Run three shards with a replica each and three sentinels, unless `options` of `trivet up` say otherwise."""
    with contextlib.closing(Site(directory, password)) as site:
        site.create(*options)
        site.wait_until_settled()
        with site.client() as client:
            site.write(client, _FIRST_KEYS)
        promoted = site.replicas()[0].address
        site.fail_over(promoted)
        site.trivet("cluster", "rebalance", site.address, "--weight", f"{promoted}=1.15", "--yes")
        site.wait_until_settled()
        yield site


def durability(site, addresses=()):
    """Return the mode, `appendfsync` and the number of members that the nodes have."""
    found = set()
    for address in addresses or [node.address for node in site.plan.nodes]:
        info = info_fields(site.call(address, "INFO", "replication"))
        appendfsync = site.call(address, "CONFIG", "GET", "appendfsync")[1].decode()
        found.add((info["replication_mode"], appendfsync, info.get("sync_members") if "sync_state" in info else None))
    return found
