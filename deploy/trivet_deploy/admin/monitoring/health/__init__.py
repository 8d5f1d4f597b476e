"""What endangers the data, according to one sample of all servers. No I/O.

A rule is one row in rules.py and one function. The function yields a sentence for each case that it finds.

rules           the table of rules with their advice, and check()
copies          rules about replicas
service         rules about servers and slots that are not available
quorum          rules about the next failover
resources       rules about disks, memory, certificates and settings
sync            rules about synchronous replication
report          the findings as a table and as JSON
"""
