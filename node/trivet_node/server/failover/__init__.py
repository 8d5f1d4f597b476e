"""All ways to a new primary: who decides, who keeps the old primary from writing, and what a restart does.

A node has one Role (replication/role.py), and roles.py alone changes it. Everything below only decides when.
Three facts select the rules: whether the node is in a cluster, whether sentinels watch it, and `replication-mode`.

    topology                  mode    a primary fails         an operator hands over   a primary restarts
    one primary               async   only an operator acts   4 FAILOVER               6 recovery
    one primary, sentinels    async   1 sentinels             4 FAILOVER               6 recovery
    one primary, sentinels    sync    3 shard configuration   4, decided by 3          8 data ID
    cluster                   async   2 the cluster's vote    5 CLUSTER FAILOVER       7 confirmation
    cluster, sentinels        async   1 sentinels, or 2       5 CLUSTER FAILOVER       7 confirmation
    any cluster               sync    3 shard configuration   5, decided by 3          8 data ID, and 7

One rule says whom 1 and 2 may promote (trivet_wire/promotion.py), and the node checks each order of a sentinel against
its own state (promotion.py). docs/specification/ has the exact rules under these letters, and docs/durability.md has
their consequences for users.

Elections. The old primary takes no part, so the writes that its successor lacks are lost, except in 3.

    1. S     The sentinels' leader promotes a replica (trivet_sentinel/machine/election.py, copies.py, failover.py).
    2. C     A majority of the primaries votes for a replica (cluster/election.py, cluster/claims/).
    3. V, P  The voters change the shard configuration, in place of 1 and 2 (server/synchronous/).

Handovers. The old primary pauses writes until its successor has them all, so none is lost. A primary that shuts down
asks for one, and in a cluster so does one with a failed disk (handover.py).

    4. H1    FAILOVER: the primary becomes a replica, and then promotes the target (failover.py).
    5. H2    CLUSTER FAILOVER: the primaries vote as in 2, although none has failed (cluster/manual_failover.py).

Restarts. The primary may have been replaced meanwhile, or have loaded older data than its replicas have.

    6. R1    Clients wait while the node copies newer data from a replica. Only sentinels replace it (recovery.py).
    7. R2    The node runs no writes until the others have confirmed its claim (cluster/confirmation.py).
    8. D     The node serves only if the shard configuration names it with its data ID (server/synchronous/).

In a cluster, 1, 2, 3, 5 and 7 change the cluster machine, whose effects BecomePrimary and BecomeReplica then change the
role (server/cluster.py). While a long command runs, the machine can be ahead of the role.
"""
