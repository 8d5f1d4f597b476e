"""`trivet form` and `trivet cluster`: form a cluster of running nodes, move slots, and add and remove nodes.

upkeep        the rounds of `trivet form`, which also change roles so that copies are apart
formation     forms a cluster of running nodes, and waits until it is ready
node_operations  adds, replaces and removes a node
lost_shard    gives up a shard whose data are lost
replication_mode  switches between asynchronous and synchronous replication
operation     a command as a plan and its execution; `rebalance`
display       shows plans and progress
rebalancing   carries out a plan, and makes a new one if a move fails
membership    joins nodes to the cluster, and removes them
preparation   checks a new node, and gives it settings, users and functions
server_secret  gives all nodes and sentinels the secret with which they log in at each other
passwords     `trivet password`, which alone does without a Runtime
functions     copies libraries of functions
succession    lets a replica take the place of a node that leaves
handover      the steps of a planned failover, also for the test kit and drills
sentinels     waits until sentinels watch a node, or have dropped a shard
replacement   takes nodes back that have lost their data
placement     chooses shards and roles by hosts and zones; no I/O
plan          chooses the slots to move; no I/O
costs         measures the slots: keys, memory or load
transfers     how far a node is with loading or copying
atomic        moves slots by CLUSTER MIGRATESLOTS
key_by_key    moves slots by CLUSTER SETSLOT and MIGRATE, and finishes such moves of others
view          asks all primaries for their state, and waits until they agree

They reach time, tasks and servers only through a Runtime (queries/runtime.py), so that simulations can run them.
"""
