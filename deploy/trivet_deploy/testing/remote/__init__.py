"""The faults of the kit for programs in any language: `trivet run --faults`.

control    begins and ends the faults of faults/table.py; their timers, the reset and the topology
web        the HTTP server and its guards
gateway    lets clients outside a container reach the servers
"""
