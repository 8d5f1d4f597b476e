"""What clients have done and seen, and whether a single server explains that. Drills and the simulation use it.

operations       the operations of an application
linearizability  the check of a register
appends          the check of a list or a log
removals         the checks of a queue, and of values that expire
running_maximum  the highest number that finished operations had reached at a time
shrinking        the search for the fewest faults with which a run fails
"""
