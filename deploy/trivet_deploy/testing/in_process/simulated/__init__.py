"""Servers in virtual time, for an application that does not know it.

runner          the back end, and the life of a simulation
stand_ins       replace the functions that read a clock, draw a random number, connect or block
awaiting        lets a task of asyncio or trio call the blocking methods of a group
turns           runs one thing at a time: a thread of the application, or the world
timeline        lets virtual time pass while all of the application waits
stalls          notices a thread that blocks where no stand-in is
outside         real sockets, processes and threads: when time must pass at its real pace, and why a run cannot repeat
quiet           skips the time in which the servers have nothing to do
endless         the errors for a wait that can never end, and for a test that goes on for ever
processes       the threads and connections of each worker, and how a killed one ends
senders         which thread or task uses a socket, and at which line
insight         what chaos() and workers see of the nodes and do to processes
leftovers       keeps the threads of one simulation away from the servers of the next
findings        what the report of a test must say besides its story
tracing         hides greenlets from coverage.py
waits           who waits, and for what
callers         tells the application from pytest, debuggers and this kit
real            the functions that the stand-ins replace
"""
