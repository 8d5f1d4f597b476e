"""Whether a node is a primary or a replica, and why. server/failover/__init__.py explains who decides that.

cause        primary -> replica          replica -> other primary     replica -> primary
START        `replicaof`, nodes.conf     -                            -
REPLICAOF    REPLICAOF host port         REPLICAOF host port          REPLICAOF NO ONE
FAILOVER     the old primary             the same, after a recovery   the target; the old primary on an abort
RECOVERY     to take newer data          -                            when it has them, or gives up
CLUSTER      the cluster machine decides all changes in cluster mode
RECORD       outside a cluster, the shard configuration of synchronous replication names another primary
"""

from enum import Enum
from typing import final

from trivet_node.changes import Changes
from trivet_node.clients.client import Client
from trivet_node.replication.primary_link import PrimaryLinkState


class Cause(Enum):
    START = "start"
    REPLICAOF = "REPLICAOF"
    FAILOVER = "FAILOVER"
    RECOVERY = "recovery"
    CLUSTER = "cluster"
    RECORD = "shard configuration"


@final
class Role:
    """The role of one node. Only its methods write the attributes, and only server/failover/roles.py calls change()."""

    def __init__(self, in_cluster: bool, changes: Changes) -> None:
        self.is_primary: bool = True
        self.is_replica: bool = False
        # The link to this node's primary; None on a primary.
        self.link: PrimaryLinkState | None = None
        self.cause: Cause = Cause.START
        # On a replica in a cluster: the ID of its primary's shard, and that of the shard whose data it has.
        self.shard_id: str = ""
        self.data_shard_id: str = ""
        self._in_cluster: bool = in_cluster
        self._changes: Changes = changes

    def change(self, link: PrimaryLinkState | None, cause: Cause, shard_id: str = "") -> None:
        """Become the replica at this end of `link`, or a primary if it is None."""
        self._assert_valid(link is None, cause)
        before = self.link
        self.link = link
        self.is_primary = link is None
        self.is_replica = link is not None
        self.cause = cause
        self.shard_id = shard_id
        if before is None or link is None:
            self.data_shard_id = shard_id
        elif not self.has_foreign_data():
            # The data is as old as it was: a new primary does not make it fresher. Foreign data has no age, so that
            # sentinels and tools do not take it for a recent copy.
            link.down_since_ms = before.down_since_ms
            link.earlier_contact_ms = before.earlier_contact_ms
        self._changes.report()

    def keep_primary(self, cause: Cause) -> None:
        """Stay the replica of the same primary, from now on for another cause."""
        assert self.is_replica and not self._in_cluster
        self.cause = cause
        self._changes.report()

    def mark_loaded(self, shard_id: str) -> None:
        """Record whose data this replica has loaded: it may have stopped on its way to another shard."""
        if self._in_cluster and len(shard_id) == len(self.shard_id) and shard_id.isalnum():
            self.data_shard_id = shard_id

    def mark_connected(self, client: Client) -> None:
        """Record that the data is that of the current primary, whose stream arrives through `client`."""
        assert self.link is not None
        self.link.mark_connected(client)
        self.data_shard_id = self.shard_id
        self._changes.report()

    def mark_disconnected(self, now_ms: int) -> None:
        assert self.link is not None
        self.link.mark_lost(now_ms)
        self._changes.report()

    def has_foreign_data(self) -> bool:
        """Return whether this replica has moved to another shard, and has not yet copied that shard's data."""
        return self.data_shard_id != self.shard_id

    def is_recovering(self) -> bool:
        """Return whether this node is a replica only to take newer data, and is a primary for all others."""
        return self.is_replica and self.cause is Cause.RECOVERY

    def reported_link(self) -> PrimaryLinkState | None:
        """Return the link that INFO, ROLE and HELLO show; None if they show the role of a primary."""
        return None if self.is_recovering() else self.link

    def _assert_valid(self, is_promotion: bool, cause: Cause) -> None:
        assert self.is_replica or not is_promotion, "a primary cannot be promoted"
        if cause is Cause.START:
            assert self.is_primary and self.cause is Cause.START, "the configured role comes first"
            return
        assert (cause is Cause.CLUSTER) == self._in_cluster, "in a cluster, and only there, its machine sets the role"
        if cause is Cause.RECOVERY:
            assert self.is_recovering() if is_promotion else self.is_primary, "a recovery undoes only its own demotion"
