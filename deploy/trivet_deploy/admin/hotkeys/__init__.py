"""`trivet hotkeys`: finds the most used keys of a node or a cluster.

search        chooses the method, and describes the keys
sampling      counts by HOTKEYS on all primaries at once
report        merges the counts of all nodes; no I/O
"""
