"""`trivet watch`: shows the failovers of a cluster while they happen, one event a line.

observers       receive events from sentinels, or from the nodes of a cluster without sentinels
sentinel_events  receives the events that sentinels publish
sentences       turns events into sentences; no I/O
event_writer    orders the sentences, and writes them with their times
"""
