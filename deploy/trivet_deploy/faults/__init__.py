"""How faults are caused. Fixtures and drills use them through the methods of the groups in `testing/`.

table           each fault with its names and arguments
disk            a full disk for one server
clock           a clock of its own for one server
packets         a vanished host, for the benchmark of failovers
links           starts the relay in front of all servers, and sends it the `rules`
relay           that process: `ends` delays a connection, `conversation` refuses its requests and loses its replies
translation     changes the addresses in replies, for clients in containers
endpoint        finds the primary for the relay's one address that follows it
tap             shows the `exchanges` of a connection to chaos(); remote_observer carries them out of the relay
traffic         sums up what an application does on its connections as `activities`, for drills
numbering       keeps the markers of `conversation` and `tap` out of a session; `replies` finds the ends of replies
insight         what only a simulation shows: the senders of commands, their order in a node, and processes of workers
refusals        LOADING, BUSY, OOM, READONLY and CLUSTERDOWN
handover        a planned failover without loss, for the sentinels of Redis and Valkey
slots           a slot that moves in steps

Each back end kills and pauses its servers itself (`servers.backends.backend.Instance`).
"""
