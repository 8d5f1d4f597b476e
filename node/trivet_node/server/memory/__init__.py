"""Limits of memory: the eviction of keys and of clients.

A node puts some work off, so that no client waits long. Each such queue has a limit, beyond which whoever adds work
does some. "Slack" is SLACK_BYTES of keyspace/memory.py, counted from the lowest level since the work fell behind.

    what waits            limit                          beyond it                        where
    deleted values        with the data: slack           the write frees as much          keyspace/lazyfree.py
    long argument lists   one request                    they are freed at once           keyspace/lazyfree.py
    expired keys, fields  the data: slack                the next burst waits for expiry  server/cron.py
    keys to evict         the data: slack                the next command evicts as much  eviction.py
    collections to pack   those of one turn              the next turn packs its own      keyspace/keyspace.py
    copies for snapshots  one of each unsaved key        long bursts share their time     shell/background.py
    receipts, sessions    receipts-max-memory, -sessions a new one drops the oldest       receipts/sessions.py
    tracked keys          tracking-table-max-keys        the read invalidates as many     execution/tracking.py
    keys to index         256 keys                       the write indexes the oldest     keyspace/changed_keys.py
    dropped indexes       16 indexes                     the drop frees the oldest        search/indexes.py
    unsent output         client-output-buffer-limit     the connection is closed         clients/limits.py

All of them count in used_memory, except the parts of a collection that a change in place has copied for a snapshot.
The limits hold on replicas and during loading, too. But a replica leaves expiry and eviction to its primary, and a
load finds them as deletions in the file.
"""
