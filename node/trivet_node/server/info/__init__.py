"""INFO: a file for each group of sections. sections.py lists the sections.

The fields have the order of Redis. Those that count something that Trivet never does are 0.
(Redis: INFO; server.c genRedisInfoString.)
"""
