"""Search in the running server. trivet_node/search/ has the indexes and the requests.

Only the catalog is stored and replicated. Each node builds its indexes from its own keys of database 0, and brings an
index up to date before each query. So a query sees all earlier writes, and no expired key or field.

    state.py        the catalog and the indexes of a node
    changes.py      which entries FT.CREATE, FT.ALTER, FT.DROPINDEX and the commands for aliases change
    sharing.py      stores and propagates entries
    redis_changes.py    the changes in the files and streams of Redis, such as _FT._CREATEIFNX
    deletion.py     FT.DROPINDEX DD
    upkeep.py       loads the extra "search", and works on the indexes in steps
    indexes.py      all indexes: takes the changed keys from the keyspace, and counts the memory
    live.py         one index: its build, and the expiry of its documents
    waiting.py      clients that wait until an index is complete, or for the next turn of their query
    queries.py      runs a query or its part on this node, at once or in turns
    cluster/        queries and changes for all shards
    rights.py       which keys a user may find

A node imports indexes.py, live.py and the extra only when it has an index.
"""
