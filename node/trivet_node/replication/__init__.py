"""Replication state of primaries and replicas. Pure: the shell has the sockets.

    state.py            the replication state of a server: all parts below
    role.py             whether the node is a primary or a replica, and why
    history.py          replication IDs and offsets
    backlog.py          the latest bytes of the stream, for partial synchronizations
    digest.py           which keys and channels a part of the stream concerns
    propagation.py      collects the effects of commands for the stream
    recent_writes.py    which keys the unconfirmed writes of a synchronous primary have changed
    writes.py           which commands of a stream are writes
    replicas.py         on a primary: its replicas
    primary_link.py     on a replica: the link to its primary
    member_messages.py  what a synchronous primary and its members tell each other
    handshake.py        on a replica: the requests before the stream
    snapshot_parser.py  on a replica: the snapshot of a full synchronization
    failover.py         the state of the FAILOVER command
    recovery.py         the state of a restarted primary that may lack data

(Redis: "How Redis replication works", PSYNC, replication.c.)
"""
