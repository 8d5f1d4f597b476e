"""All ways to a new primary: who decides, who keeps the old primary from writing, and what a restart does.

A node has one Role (replication/role.py), and roles.py alone changes it. Everything below only decides when.
Three facts select the rules: whether the node is in a cluster, whether sentinels watch it, and `replication-mode`.

    topology                  mode    a primary fails         an operator hands over   a primary restarts
    one primary               async   only an operator acts   4 FAILOVER               6 recovery
    one primary, sentinels    async   1 sentinels             4 FAILOVER               6 recovery
    one primary, sentinels    sync    3 shard configuration   4, decided by 3          8 data ID
    cluster                   async   2 the cluster's vote    5 CLUSTER FAILOVER       7 confirmation
    cluster, sentinels        async   1 sentinels, or 2       5 CLUSTER FAILOVER       7 confirmation
    cluster, sentinels        sync    3 shard configuration   5, decided by 3          8 data ID, and 7

No automatic step destroys the only copy of data. So one rule says whom 1 and 2 may promote (trivet_wire/promotion.py):
a replica that has followed the primary up to its failure, or any node if the primary keeps no files. Otherwise the
shard waits, and logs and INFO name the command that accepts the loss. A sentinel's order names the shard, the primary
and the process that it has judged, and the node refuses it if one has changed (promotion.py).

Elections. The old primary takes no part, so something else must fence it.

    1. Sentinels (trivet_sentinel/machine/election.py, copies.py, failover.py)
       decides   the leader that a majority of the sentinels has elected in an epoch
       promotes  by REPLICAOF NO ONE; in a cluster by CLUSTER FAILOVER TAKEOVER with an epoch. A leader that gives up
                 withdraws that order (orders.py).
       fences    outside a cluster, only `min-replicas-to-write`, until a sentinel reaches the old primary and sends
                 REPLICAOF. In a cluster as in 2.
       loses     the writes that the chosen replica lacks

    2. The cluster's vote (cluster/election.py), unless `cluster-replica-no-failover` leaves failovers to 1
       decides   a majority of the primaries, in a new epoch
       promotes  by the winner's claim on the slots: the greater epoch wins (cluster/claims/)
       fences    the old primary itself, when it loses the majority (cluster/health.py) or hears the claim
       loses     as 1

    3. The shard configuration, or record (server/synchronous/), which replaces 1 and 2
       decides   a majority of the voting sentinels, by compare-and-set. Only a member of the in-sync set can win.
       promotes  the node that reads its own name there. In a cluster, its claim follows (shard_claim.py).
       fences    the successor: it acknowledges nothing more, and waits until its leases have ended
       loses     no acknowledged write

Handovers. The old primary fences itself: it pauses writes until the successor has them all, so none is lost.

    4. FAILOVER (failover.py)
       decides   the primary. It becomes a replica first, and then promotes the target by PSYNC FAILOVER.
       sentinels name the target after an election as in 1 (trivet_sentinel/machine/successors.py)
       on error  it becomes the primary again. A target that has restarted with older data refuses. One that is a
                 primary already accepts if it has all writes, or has taken them by 6.

    5. CLUSTER FAILOVER (cluster/manual_failover.py)
       decides   the primaries vote as in 2, although the old primary has not failed
       on error  both give up after five seconds, and the old primary continues as in 7

    A primary that shuts down asks for 4 or 5, and one with a failed disk for 5 (handover.py).
    FORCE, TAKEOVER, REPLICAOF NO ONE and FAILOVER ACCEPT-LOSS
    skip the wait for the writes: the operator decides, and accepts the loss. With `sync`, only the last of these can
    promote a node that is no member.

Restarts. The primary may have been replaced meanwhile, or have loaded older data than its replicas have.

    6. Recovery (recovery.py)
       Clients wait while the replicas connect. If one has newer data, the node replicates it until it has caught up.
       It cannot know whether it was replaced: the sentinels correct that, as in 1, usually while the clients wait.
       A node that has lost all its files serves at once, and copies its data back when a replica mentions them. In a
       cluster it has a new ID instead, so its former self counts as failed for 1 and 2.

    7. Confirmation (cluster/confirmation.py), also after a stopped process or a time in the minority
       The node runs no writes until the others have confirmed its claim. A replica with newer data takes over by 5.

    8. Data ID (server/synchronous/)
       The node serves only if the shard configuration names it with its data ID. If it may have lost acknowledged
       writes, it has a new ID and is no member. Then a member takes over by 3.

In a cluster, 1, 2, 3, 5 and 7 change the cluster machine, whose effects BecomePrimary and BecomeReplica then change the
role (server/cluster.py). While a long command runs, the machine can be ahead of the role.

docs/specification/ has the messages and the exact rules: E for promotions, S for 1, C for 2, V and P for 3, H for 4
and 5, R for 6 and 7, and D for 8. docs/durability.md has the consequences for users.
"""
