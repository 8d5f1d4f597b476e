"""The values of keys. They know no clients and no settings.

    value.py                                the interface of all types but strings
    types.py sizes.py digests.py            operations on any value; its memory; the arithmetic of its digest
    encoding_limits.py                      size limits of the encodings
    packed.py                               small collections as a kind and bytes
    draws.py progress.py                    random draws without repeats; the progress of long commands
    preserved_string.py                     a long string as it was at one moment
    buckets.py bucket_packs.py hashing.py   the hash table of large collections
    allocation.py                           the memory of single Python objects
    strings.py bitmaps.py hyperloglog.py    strings, also as bit arrays and sketches
    doubles.py long_double.py lcs.py        numbers in strings and scores; LCS
    lists.py long_lists.py list_nodes.py
    hashes.py expiring_hash.py expiry_times.py
    sets.py intset.py
    zsets.py zset_packs.py ranked.py ranked_blocks.py score_table.py zset_algebra.py lex_range.py
    partial_sort.py geohash.py geo_area.py
    streams.py stream_*.py id_map.py
    json/                                   JSON documents and their paths

Small collections are one `bytes` object in Redis' own layout: listpack.py, intset.py. Large ones are tables
(buckets.py).
"""
