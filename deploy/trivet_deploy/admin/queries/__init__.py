"""Connections to single servers, and what they say about their cluster.

runtime         time, tasks and sockets: those of trio, or of a simulation
connection      a connection to a server that reconnects
cluster_nodes   parses CLUSTER NODES
locations       asks a node for hosts and zones, and for its address inside the cluster's network
sentinel_groups asks a sentinel about each of its groups
sentinel_view   parses the replies of sentinels
proxy_view      parses PROXY INFO
sync_view       reads the state of synchronous replication from INFO
replaced_files  reads which data a node has set aside
certificates    reads when the certificates of a server expire
disks           reads whether a server can write its files
key_counts      proves from the numbers of keys that a replica differs from its primary
waits           reads for which node a shard waits, and the command that accepts the loss
"""
