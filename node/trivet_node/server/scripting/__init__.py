"""Scripts and functions in the running server.

running.py    EVAL, FCALL: run a script or a function, and send its reply
gateway.py    redis.call() and the other functions by which a script reaches the server
libraries.py  load the libraries of a snapshot
sharing.py    the scripts of sessions reach replicas and files
"""
