"""`trivet rdb` and `trivet aof`: what the files of a node, or of redis-server, contain.

summary.py   the keys of a file, by type, prefix and size
entries.py   the flushes, bursts of deletes and changes of a key in a history, and their names
times.py     the times that users give and read
"""
