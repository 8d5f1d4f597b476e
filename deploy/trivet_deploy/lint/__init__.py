"""`trivet lint`: what a cluster would refuse or answer only in part, according to MONITOR on a single server.

watch     receives the lines of MONITOR, and guards the server's memory. Only this module does I/O
linter    puts the lines together into commands, transactions and scripts, and groups what the rules find
rules     the table of rules, with their remedies
calls     one line of MONITOR, and the keys in it
report    the findings as text and as JSON, and the exit status
"""
