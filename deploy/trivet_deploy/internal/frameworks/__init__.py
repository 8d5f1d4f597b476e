"""`trivet drill frameworks`: real workers of task queues, and Django's sessions, while the primary keeps failing.

drill       starts the servers and the programs, causes the faults, and counts
programs/   a small application for each framework
ledger      the file in which these note each job, outside the servers
"""
