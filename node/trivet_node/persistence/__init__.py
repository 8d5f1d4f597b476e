"""RDB files and DUMP payloads: keyspaces and values as bytes. Pure: the shell has the files and processes.

rdb_writer.py rdb_reader.py    a whole keyspace
value_format.py                the interface for a type of value
rdb_types.py rdb_*.py          values of any type; the format of each
rdb_unsupported.py             the errors for data that Trivet cannot store
rdb_modules.py                 the data of Redis' modules, such as RedisJSON
rdb_sink.py rdb_source.py      buffers with the format's lengths and strings
rdb_format.py aux_fields.py    the constants of the format; fields about the file itself
dump.py                        DUMP and FUNCTION DUMP payloads
back_lengths.py                which form of listpacks another server reads
lzf.py crc64.py                compression and checksum
ziplist.py zipmap.py           packed collections of older Redis versions
snapshots.py                   save points, and the state of the last snapshots
aof.py aof_rewrites.py         when to write, sync and rewrite the append-only file
aof_buffer.py                  what waits to be written to it
shared_syncs.py                whether that write waits for more clients
aof_manifest.py                the list of its files
aof_history.py aof_marks.py    its earlier generations; the times and events in its files
aof_tail.py                    whether a crash has cut off its end
aof_reader.py aof_writer.py    a keyspace as commands
aof_streams.py                 a stream as commands
slot_migration.py              the keys of some slots, as requests to another node
"""
