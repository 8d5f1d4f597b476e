"""Code that nodes, sentinels and clients share: the protocol, and the work of a server process.

requests         parses requests
http_requests    recognizes HTTP requests at the port of a server
replies          encodes replies and requests
decimals         converts between doubles and their texts
pushes           encodes messages to subscribers
bookmarks        encodes the pushes from which a client continues after a break
command_facts    the keys and flags of a node's commands (generated)
key_specs        finds the keys of a request by those facts
option_keys      the keys that a request names in its options
waits            the timeouts of requests that block
help             encodes the replies to CONTAINER HELP
server_info      the fields of INFO server that nodes and sentinels share
server_secret    how servers log in at each other
errors           the texts of errors
reply_reader     reads replies from bytes
reply_parsing    parses maps and INFO
cluster_shards   parses CLUSTER SHARDS
lineage          whether one data set contains all writes of another
json_messages    reads the JSON that servers save and send to each other
promotion        the rule that says which replica may replace a failed primary
silence          for how long the other end of a link may be silent
replaced_files   the files of data that a node has set aside
tracking         the options of CLIENT TRACKING
slots            maps keys to hash slots
glob             matches the patterns of KEYS and PSUBSCRIBE
quoting          quotes bytes, and splits lines into words
config_text      the text of configuration files and of command line options
newer_options    the options in the files of newer servers
addresses        host and port, parsed and written
places           the host and the zone of a node
sentinel_endpoints  the message with a sentinel's external endpoint
resolving        looks host names up, and keeps their addresses while the name server fails
client_tls       renewed certificates and names of servers, for clients and tools
tcp              connects to those addresses in trio
memory_sizes     amounts of memory as text
units            units of time
version          the version of Redis that Trivet is compatible with
build            whether mypyc has compiled this installation
fallbacks        the fast forms that this process cannot use
connection       the client side of a connection under trio
failures         raises one exception out of an exception group
acl/             users and their permissions
commands/        the commands that both nodes and sentinels have
host/            what a server needs of its machine, real or simulated
record/          a shard's record in synchronous replication, and the voting on it
process/         logs, files, sockets and signals of a server process

Only `connection` and `process` do I/O. The whole package is internal.
"""
