"""Cluster mode as a pure state machine: nodes, slots, failures and elections. It does no I/O and reads no clock.

    machine.py         step(event, now_ms) -> effects; next_deadline()
    receiving.py       handles opened links, closed links and messages
    heartbeats.py      when to ping a node, reconnect to it or mark it as failing
    sending.py         sends messages and chooses the nodes that their gossip mentions
    state.py           the state of the machine
    nodes.py slots.py  one node; sets of slots and the slot table
    epochs.py          when a node may take a new config epoch
    messages.py        messages <-> bytes
    secret.py          the ends of a link prove that they know `cluster-secret`
    versions.py        which nodes of other releases are admitted, and which messages they understand
    search_transport.py  carries the questions and answers of searches, in chunks
    membership.py      MEET, handshakes, addresses, forgotten nodes
    introductions.py   nodes of one shard meet without a third node
    claims/            claims on slots, the changes of role that follow, and a table of the special cases
    slot_migration.py  slots that move atomically; slot_export.py chooses the requests of the old owner
    open_slots.py      slots that move key by key: CLUSTER SETSLOT
    key_moves.py       keys of a failed MIGRATE, of which the target may have a copy
    slot_ledger.py     with synchronous replication, the slots that a shard has decided to own
    failure.py         PFAIL, failure reports and FAIL
    health.py          cluster_state: ok or fail
    election.py        votes for a replica of a failed primary
    manual_failover.py     CLUSTER FAILOVER: a replica takes over from a working primary
    replica_migration.py   a replica moves to a primary that has lost its last one
    confirmation.py    a primary that returns asks whether it still owns its slots
    administration.py  the changes that CLUSTER subcommands make
    timeline.py        the last failovers, for CLUSTER TIMELINE
    redirect.py        whether a command may run on this node, or the redirection to another
    endpoint.py        the address of a node that a given client can use
    description.py     CLUSTER NODES and CLUSTER INFO as text
    config_file.py     nodes.conf
    frozen_view.py     the cluster as a long command sees it
    effects.py options.py invariants.py    events and effects; settings; what holds between two steps

(Redis Cluster specification; if that is not clear, Redis 7.0's cluster.c.)
"""
