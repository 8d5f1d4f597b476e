"""The decisions of a sentinel: pure functions of events and time. No sockets, no clock, no files.

machine.py     takes events and returns effects
events.py      the events and the effects
state.py       the monitored groups, their nodes, the other sentinels, the links
invariants.py  the rules that hold for that state between any two steps
links.py       opens connections, sends PING, matches replies to requests
orders.py      sends the requests that change a node, and withdraws those that are outdated
nodes.py       asks nodes for INFO and corrects their roles
hello.py       hello messages between sentinels
detection.py   decides whether a node is subjectively or objectively down
isolation.py   finds a cluster primary that is cut off from the cluster bus
successors.py  finds a replica that has taken over without the sentinels
election.py    asks for votes, gives them and counts them
discovery.py   finds the primary if the configured address is from before a failover
sightings.py   collects the evidence that a replica lacks writes
copies.py      judges what each node has of the primary's data
shards.py      finds the nodes at a group's addresses that belong to another shard
selection.py   chooses the replica to promote, or says what the group waits for
failover.py    the leader promotes a replica, one function for each state
handover.py    lets a primary that works change roles with a replica
record.py      votes on the record of a group with synchronous replication, and follows it
voters.py      shows and changes the sentinels that vote on a record
users.py       votes on the users that nodes share
timeline.py    keeps the steps of the last failovers
groups.py      adds nodes and sentinels to groups, removes them, and switches the primary
expiry.py      removes replicas and sentinels that have been gone for long
clusters.py    makes a group of each shard of a cluster
scripts.py     runs notification and reconfiguration scripts
timing.py      periods and limits that SENTINEL DEBUG changes
"""
