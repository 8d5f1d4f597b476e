"""Secondary indexes over hashes and JSON documents, and the queries on them. No I/O, and no access to the keyspace.

A request runs in two halves. Each shard computes a part from its index, and one node merges the parts. A node without
a cluster merges its own single part. No result depends on the order in which keys were indexed: ties go by the key.

    arguments     reads the arguments of a command
    catalog       the definitions and aliases as a node stores and replicates them
    definitions   FT.CREATE and FT.ALTER. Imports nothing of the extra "search"
    requests      what FT.SEARCH and FT.AGGREGATE have in common
    views         what a request may see of the keyspace
"""
