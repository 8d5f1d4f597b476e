"""The faults of the kit for programs in any language: `trivet run --faults`.

effects    what the faults of faults/table.py do to the servers, and how those that overlap end one by one
control    the faults that have begun, their timers, the reset and the topology
web        the HTTP server and its guards
gateway    lets clients outside a container reach the servers
"""
