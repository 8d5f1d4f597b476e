"""`trivet bench --large`: what clusters of many nodes cost. Each has a replica for each primary, and three sentinels.

command     the options and the table
figures     the result for one size
real        clusters of `trivet up`, and idle clusters of peers beside them
simulated   clusters in virtual time, within a budget of CPU time
"""
