"""Secondary indexes over hashes and JSON documents, and the queries on them. No I/O, and no access to the keyspace.

A request runs in two halves. Each shard computes a part from its index, and one node merges the parts. A node without
a cluster merges its own single part. No result depends on the order in which keys were indexed: ties go by the key.

    arguments      reads the arguments of a command
    definitions    FT.CREATE and FT.ALTER. Imports nothing of the extra "search"
    catalog        the definitions and aliases that a node stores
    requests       what all requests have in common
    turns          work that can pause for other clients
    answering      the steps of a request that takes turns
    parsers        the parser of each request
    views          what a request may see of the keyspace
    words          splits text into words and tags; stems
    fields         reads fields of hashes and paths of documents
    index          the documents of one index
    indexes/       the index of each type of field
    query/         the query language
    matching       evaluates a query on an index
    scans          does that in turns, while the documents change
    finders        the documents and scores of each kind of node in a query
    text_finders   those of words and tags
    proximity      phrases, SLOP and INORDER
    scorers        the formulas of scores
    ranking        the first rows of a result
    searching      FT.SEARCH
    statement      its options
    hits           loads its hits, and writes them into the reply
    long_searches  its steps in turns
    info           FT.INFO
    tag_values     FT.TAGVALS
    parts          encodes what a shard contributes
    aggregation/   FT.AGGREGATE
    hybrid/        FT.HYBRID
"""
