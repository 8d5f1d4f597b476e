"""All decisions of a client, without I/O. A shell gives it bytes and the time, through the interface `link.Host`.

machine          the state of one client, and the jobs that callers wait for
batch            the job that runs commands in rounds; `caching`, `fail_fast`, `watch` and `health` are its policies
deadline         the time of a job, and all that does not count towards it
placement        chooses each call's link, and states the promise about order
flight           the requests that a batch has under way, and what their replies mean
shards           whether a shard is well, suspect or down; its probe, its queue of waiting batches, and its outages
order            which commands of a pipeline may be repeated without changing their order
stages           lets a push or a message of a pipeline wait for the earlier writes
sessions         after a lost reply, asks a shard with synchronous replication what has run
bookmarks        after a break, asks a primary what a watch or a subscription has missed
near_cache       replies that the server promises to invalidate
subscriber       keeps a subscription on the right nodes; `feeds` has the links that all subscriptions share
raw_link         a connection that a caller drives itself
scan             which nodes a scan must still visit while slots move
discovery        when to fetch the topology; `sources` says how, and tells the client's own cluster from another one
router           chooses the node for a command
calls            a command with its keys and attempts; `command_table` finds the keys
nodes            the connections to each server
group_commit     one WAIT confirms the writes of many callers
login            the handshake of each link, and when to call the user's function for credentials
link             one connection: requests out, replies in
"""
