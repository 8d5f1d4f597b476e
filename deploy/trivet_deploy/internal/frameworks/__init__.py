"""`trivet drill frameworks`: real workers of task queues, and Django's sessions, while the primary keeps failing.

drill       starts the servers and the programs, causes the faults, and counts
strikes     the faults
report      the table of the results
catalog     the frameworks, and how their workers start
programs/   a small application for each framework
ledger      the file in which these note each job, outside the servers
"""
