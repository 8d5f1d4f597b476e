"""Finds the data of an earlier moment in the nodes' append-only files: see docs/specification/history.md.

Each module builds on those above it:

files.py        opens the files of nodes that may be running
journal.py      what the files of one node tell: its states, its commands, and the times that they lack
shards.py       which node's files have the data of a shard at a time
history.py      which shard has each slot at a moment, and which times are covered
rebuilding.py   replays the chosen files, and writes snapshots
"""
