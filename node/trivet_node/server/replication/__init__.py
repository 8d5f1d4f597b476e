"""Replication in the running server.

    sync.py           the primary synchronizes a replica: PSYNC, full and partial
    replica.py        the replica's side: load the primary's data, follow its stream, acknowledge
    cron.py           pings, acknowledgements, timeouts
    divergence.py     a replica that cannot apply what its primary sends
    replaced_data.py  which data a node sets aside before it replaces them
    witnesses.py      tells sentinels and voters where the writes end
    wait.py           WAIT
    bookmarks.py      positions in the stream, from which a watch or a subscription continues
    offsets.py        when a primary begins to count its stream
    sentinels.py      tells the sentinels of a new replica or role

(Redis: "How Redis replication works", PSYNC, replication.c.)
"""
