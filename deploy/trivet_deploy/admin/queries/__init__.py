"""Connections to single servers, and what they say about their cluster.

runtime         time, tasks and sockets: those of trio, or of a simulation
connection      a connection to a server that reconnects
sampling        asks servers for their samples
locations       asks a node for hosts and zones, and for its address inside the cluster's network
sync_view, sentinel_view  names that have moved
"""
