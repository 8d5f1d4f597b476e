"""All decisions of a client, without I/O. A shell gives it bytes and the time, through the interface `link.Host`.

machine          the state of one client, and the jobs that callers wait for
batch            the job that runs commands, in rounds and with a deadline
shards           whether a shard is well, suspect or down; its probe, and its queue of waiting batches
order            which commands of a pipeline may be repeated without changing their order
abandoned        the writes of cancelled callers, which later calls must not overtake
watch            the batches of a transaction with WATCH
sessions         after a lost reply, asks a shard with synchronous replication what has run
bookmarks        after a break, asks a primary what a watch or a subscription has missed
near_cache       replies that the server promises to invalidate
cached_batch     a batch that uses the near cache
subscriber       keeps a subscription on the right nodes; `feeds` has the links that all subscriptions share
fail_fast        a batch that does not wait long for a shard that is unavailable
outages          when a shard counts as failed or recovered, for events and the log
health           asks all shards whether they serve
stalls           the times in which the application has kept the client from running
raw_link         a connection that a caller drives itself
scan             which nodes a scan must still visit while slots move
discovery        when to fetch the topology; `sources` says how
membership       tells the client's own cluster from another one
router           chooses the node for a command
calls            a command with its keys and attempts; `command_table` and `known_commands` find the keys
nodes            the connections to each server
group_commit     one WAIT confirms the writes of many callers
login            when to call the user's function for credentials, and new tokens for open links
link             one connection: requests out, replies in; `handshake` opens it
"""
