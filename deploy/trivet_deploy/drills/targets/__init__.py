"""The servers that a drill breaks.

target      servers as a drill sees them, and the temporary ones that it starts
kinds       a table of the temporary targets
running     the user's own servers as a target: causes faults, and undoes them
survey      finds the user's servers through one address
controls    identifies their containers, or their processes of `trivet up`
safety      which scenarios may run on them; no I/O
"""
