"""The helper process of embedded servers.

main            its start and end, and a thread for each channel of the owner
groups          the requests of one group
saving          the node of a store, and its files at the start and at the end
directory       the real directory in which such a node keeps its data
observing       shows the commands of clients to the owner, for chaos()
runner          the thread of all servers, and their ports
direct          the short way of requests and replies while no fault is active
host            real secrets, and turns of a few milliseconds for long work
clock           the real clocks, and the owner's time of day, which tests move and stop
"""
