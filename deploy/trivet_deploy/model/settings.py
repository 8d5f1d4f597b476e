"""The settings of nodes and sentinels: a shape and a purpose give them, and each difference has its reason here.

`trivet up`, the test kit, `trivet configure` and `trivet simulate` add addresses, paths and the user's own settings.
tests/processes/deploy/test_shipped_settings.py compares the files for Docker and Kubernetes with SHIPPED.
"""

from enum import Enum, auto
from typing import Final

import attrs

from trivet_deploy.errors import ExplainedError
from trivet_deploy.model.info import ASYNC, SYNC
from trivet_wire.addresses import Address
from trivet_wire.config_text import Line
from trivet_wire.silence import down_after_text
from trivet_wire.slots import SLOT_COUNT

Settings = dict[str, str | int]

# The `appendfsync` that goes with each replication mode, unless the user has chosen another. `async` is as in Redis.
APPENDFSYNC: Final = {SYNC: "always", ASYNC: "everysec"}


class PlanError(ExplainedError, ValueError):
    """There can be no such cluster. The message contains the reason."""


@attrs.frozen
class Shape:
    """The size and options of a cluster. `replicas` is the number for each primary.

    Without `is_cluster`, there is one primary with replicas, and clients need no support for clusters.
    """

    primaries: int = 3
    replicas: int = 1
    sentinels: int = 3
    down_after_ms: int = 2000
    persistent: bool = True
    is_cluster: bool = True
    # `down_after_ms` is our default, and a synchronous shard notices a vanished host sooner.
    derives_limits: bool = False

    def __attrs_post_init__(self) -> None:
        if not self.is_cluster and self.primaries != 1:
            raise PlanError("without a cluster there is exactly one primary")
        if self.primaries < 1 or self.replicas < 0 or self.sentinels < 0:
            raise PlanError("a cluster needs at least one primary; other numbers must not be negative")
        if self.primaries > SLOT_COUNT:
            raise PlanError(f"there are only {SLOT_COUNT} slots, and each primary needs one")

    @property
    def node_count(self) -> int:
        """Return the number of primaries and replicas together."""
        return self.primaries * (1 + self.replicas)

    @property
    def quorum(self) -> int:
        """Return how many sentinels must agree that a primary is down: a majority."""
        return self.sentinels // 2 + 1


class Purpose(Enum):
    # Scenarios and seeds, which must reach every timeout within seconds.
    SIMULATION = auto()
    # `trivet up` and the test kit. The kit also runs Redis and Valkey with these settings.
    LOCAL = auto()
    # Containers on one host.
    COMPOSE = auto()
    KUBERNETES = auto()
    # `trivet configure`, on three hosts.
    PRODUCTION = auto()


@attrs.frozen
class Configuration:
    shape: Shape
    purpose: Purpose
    is_sync: bool = False
    has_proxy: bool = False

    @property
    def spans_hosts(self) -> bool:
        return self.purpose in (Purpose.KUBERNETES, Purpose.PRODUCTION)

    def node_settings(self, password: str = "", cluster_secret: str = "") -> Settings:
        """Return the settings that all nodes share. Without `cluster_secret`, the password protects the bus."""
        settings: Settings = {"save": "", "appendonly": "yes" if self.shape.persistent else "no"}
        if self.is_sync:
            settings["replication-mode"] = "sync"
        if self.has_proxy or self.spans_hosts:
            # Proxies continue watches and subscriptions from the backlog, and so does a replica after a network fault.
            settings["repl-backlog-size"] = "16mb"
        if self.purpose is Purpose.SIMULATION:
            settings |= {"repl-ping-replica-period": 1, "repl-timeout": 5, "shutdown-timeout": 2}
        elif self.purpose is not Purpose.LOCAL:
            # These nodes hold data worth an undo, and are upgraded one by one. Local nodes all stop together.
            settings |= {"aof-history-seconds": 3600, "shutdown-on-sigterm": "failover"}
        if self.purpose is Purpose.PRODUCTION:
            settings["aclfile-auto-save"] = "yes"
        if password:
            settings |= {"requirepass": password, "masterauth": password}
        return settings | (self._cluster_settings(cluster_secret) if self.shape.is_cluster else {})

    def _cluster_settings(self, secret: str) -> Settings:
        settings: Settings = {"cluster-enabled": "yes", **self.failover_settings()}
        if secret:
            settings |= {"cluster-secret": secret, "cluster-secret-required": "yes"}
        if self.purpose in (Purpose.KUBERNETES, Purpose.SIMULATION):
            # Otherwise one lost shard would make all pods unready, and would hide the other shards from a seed's load.
            settings["cluster-require-full-coverage"] = "no"
        if self.purpose is Purpose.SIMULATION:
            # A scenario names each node by its shard.
            settings["cluster-allow-replica-migration"] = "no"
        return settings

    def failover_settings(self) -> Settings:
        """Return the settings that decide when and by whom a primary of a cluster is replaced."""
        down_after_ms = self.shape.down_after_ms
        if not self.shape.sentinels:
            # With an isolation timeout, nodes that vote derive no shorter limits.
            fixed: Settings = {"cluster-isolation-timeout": 0 if self.shape.derives_limits else down_after_ms}
            settings: Settings = {"cluster-node-timeout": down_after_ms, "cluster-replica-no-failover": "no"}
            return settings | fixed if self.is_sync else settings
        # The sentinels' failover must end before the nodes mark the primary as failed, which would stop all shards.
        # A primary that is cut off must refuse writes by the time that the sentinels replace it.
        node_timeout_ms, isolation_ms = 5 * down_after_ms // 2, down_after_ms
        if self.purpose is Purpose.LOCAL:
            # Users choose very short times here, and the servers share their processors with the tests.
            node_timeout_ms = max(5000, 3 * down_after_ms)
        elif self.purpose is Purpose.SIMULATION:
            # The three timeouts lie far apart, so that a fault can end between any two.
            node_timeout_ms, isolation_ms = 3 * down_after_ms, down_after_ms // 2
        return {
            "cluster-node-timeout": node_timeout_ms,
            "cluster-isolation-timeout": isolation_ms,
            "cluster-replica-no-failover": "yes",
        }

    def sentinel_lines(self, name: str, first_node: Address, password: str = "") -> list[Line]:
        """Return the lines that all sentinels share. They name only the first node, which knows the others."""
        monitor = "monitor-cluster" if self.shape.is_cluster else "monitor"
        down_after = down_after_text(self.shape.down_after_ms, self.shape.derives_limits)
        lines: list[Line] = [
            ("sentinel", monitor, name, first_node.host, first_node.port, self.shape.quorum),
            ("sentinel", "down-after-milliseconds", name, down_after),
        ]
        if password:
            lines += [("requirepass", password), ("sentinel", "auth-pass", name, password)]
        return lines


_CLUSTER: Final = Shape(derives_limits=True)
_PAIR: Final = Shape(1, is_cluster=False, derives_limits=True)
_ONE_PRIMARY: Final = attrs.evolve(_PAIR, replicas=2)
# By the command or the path that gives users each configuration.
SHIPPED: Final = {
    "trivet up": Configuration(_CLUSTER, Purpose.LOCAL, is_sync=True),
    "trivet up --no-sync": Configuration(_CLUSTER, Purpose.LOCAL),
    "trivet up --no-cluster": Configuration(_PAIR, Purpose.LOCAL, is_sync=True),
    "trivet up --no-cluster --no-sync": Configuration(_PAIR, Purpose.LOCAL),
    # Its nodes name no mode, so that a stored choice stands. `trivet form` switches them.
    "docker-compose.yml": Configuration(_CLUSTER, Purpose.COMPOSE, is_sync=True),
    # redis-py gives up on a reply after 5 s, and without a network between the servers, a second of silence is enough.
    "deploy/proxy": Configuration(
        attrs.evolve(_PAIR, down_after_ms=1000), Purpose.COMPOSE, is_sync=True, has_proxy=True
    ),
    # The nodes vote, and keep the node timeout of the image. As in Compose, `trivet form` names their mode.
    "deploy/kubernetes": Configuration(
        attrs.evolve(_CLUSTER, sentinels=0, down_after_ms=5000), Purpose.KUBERNETES, is_sync=True
    ),
    "deploy/kubernetes-sync/cluster": Configuration(_CLUSTER, Purpose.KUBERNETES, is_sync=True),
    "deploy/kubernetes-sync/proxy": Configuration(_ONE_PRIMARY, Purpose.KUBERNETES, is_sync=True, has_proxy=True),
    "trivet configure": Configuration(_CLUSTER, Purpose.PRODUCTION, is_sync=True),
    "trivet configure --proxy": Configuration(_ONE_PRIMARY, Purpose.PRODUCTION, is_sync=True, has_proxy=True),
}
