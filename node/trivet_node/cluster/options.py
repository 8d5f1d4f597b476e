"""The cluster machine's settings: the `cluster-*` settings of redis.conf."""

from typing import Final, final

ENDPOINT_IP: Final = "ip"
ENDPOINT_HOSTNAME: Final = "hostname"
ENDPOINT_UNKNOWN: Final = "unknown-endpoint"
# The name in the metadata of a node whose shard has an in-sync set.
IN_SYNC: Final = "in-sync"
# The name in the metadata of a node that loses its data when it stops.
NO_FILES: Final = "no-files"
DEFAULT_VALIDITY_FACTOR: Final = 10


@final
class ClusterOptions:
    """Settings of one node.

    An `announce_*` field that is empty or 0 is not set: other nodes then use the address that this node connects from.
    """

    def __init__(self) -> None:
        self.port: int = 6379
        self.bus_port: int = 16379
        self.node_timeout_ms: int = 15000
        # A primary refuses commands after this time without an answer from the majority; 0: the node timeout.
        self.isolation_timeout_ms: int = 0
        self.announce_host: str = ""
        self.announce_port: int = 0
        self.announce_bus_port: int = 0
        self.announce_hostname: str = ""
        self.preferred_endpoint: str = ENDPOINT_IP
        self.require_full_coverage: bool = True
        self.allow_reads_when_down: bool = False
        self.allow_pubsubshard_when_down: bool = True
        # Replicas move to orphaned primaries. A primary that loses its last slot becomes a replica of the new owner.
        self.allow_replica_migration: bool = True
        self.migration_barrier: int = 1
        # Failed nodes are forgotten after this time; 0: never.
        self.forget_failed_after_ms: int = 0
        self.replica_no_failover: bool = False
        self.replica_validity_factor: int = DEFAULT_VALIDITY_FACTOR
        self.replica_ping_period_ms: int = 10000
        # Clients of this port are given the ports for TLS, and others those without; 0 if there is none.
        self.tls_port: int = 0
        # Clients of this port are given external endpoints; 0 if there is none.
        self.external_port: int = 0
        # Clients of this address keep loopback addresses of nodes: see host_for_client().
        self.nat_gateway: str = ""
        # Fields that this node publishes about itself beyond those of Redis.
        self.metadata: dict[str, str] = {}
