"""Servers that share one process: the real nodes and sentinels, on the simulated host.

embedded/       servers that run by the real clock, in a helper process, behind real ports
simulated/      servers that run in the test's process, in virtual time, whenever the application waits
backend         the back end and the environment of a group, for embedded and for simulated servers
runner          what both have in common: a world, and a way to act in it
clients         the connections of the application, from its real sockets into the world
proxy_interface the connections of `trivet proxy` to the servers, which get the same faults
machines        a node, a sentinel or the proxy of a group
host            its host: what it cannot do, its memory, and how long work lets the others run
fingerprints    whether a node is as it was, which saves most requests of a group
answers         the earlier answers of nodes, by fingerprint
loopback        the one address that all of them share, and the faults of its links
"""
