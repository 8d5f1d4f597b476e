"""What the benchmark finds out about a cluster of one size."""

from typing import Final

import attrs

SENTINELS: Final = 3


@attrs.frozen
class Load:
    """The average of some idle servers: percent of a core, and bytes sent and received without TCP's headers."""

    cpu_percent: float
    bytes_per_s: float | None


@attrs.frozen
class PeerLoad:
    """An idle node of a peer with the settings of `trivet up`. `name` includes the version.

    `watched` is with three sentinels of the peer. These cannot replace a primary of a cluster, so users run it `alone`.
    """

    name: str
    watched: Load
    alone: Load


@attrs.define
class Figures:
    """A figure is None if it was not measured. `remark` says why a measurement has ended early, or is doubtful.

    `ready_cpu_s` is the CPU time of all servers until the cluster is ready. A failover lasts from the kill of a primary
    until its replica accepts a write. `third_lost_s` is the same for the last of a third of the primaries.
    """

    nodes: int
    kind: str
    ready_s: float | None = None
    ready_cpu_s: float | None = None
    node: Load | None = None
    sentinel: Load | None = None
    peers: list[PeerLoad] = attrs.field(factory=list)
    failover_s: float | None = None
    third_lost_s: float | None = None
    # The most CPU time that one server has needed for that. In virtual time, work takes none.
    third_lost_cpu_s: float | None = None
    remark: str = ""
