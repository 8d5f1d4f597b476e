"""`trivet metrics`, `trivet top` and `trivet cluster check`: the present state of all nodes and sentinels.

servers         finds all servers through one of them
monitor         asks all servers, again and again
families        a sample of all servers as metrics of Prometheus; no I/O
load            the operations of applications; no I/O
overview        two samples as a table with rates; no I/O
report          the findings of the health rules, as a table and as JSON; no I/O
comparison/     compares the data of replicas with those of their primaries
hot_keys        the most used keys as a table
views           the form of all tables, and how a terminal shows them
screen          the screen of `trivet top`, for a terminal of any size; no I/O
history         throughput, latency, memory and failovers of the last minutes; no I/O
charts          positions in the drawings of the live page; no I/O
web             the HTTP server: the metrics, and the live page from the template page.html
"""
