"""Checkers: what a recording shows. All are pure functions.

findings         all results of one recording
application      why the user's application has failed
writes           lost writes and stale reads
registers        whether an order of all operations on a register explains their results
counters         lost and surplus increments
appends          lost, doubled and reordered appends
fencing          locks whose tokens did not protect the resource
primaries        times with two primaries for the same slots
outages          times without successful writes
failovers        the time from a fault to each step of the failover
latencies        latencies before, during and after the fault
"""
