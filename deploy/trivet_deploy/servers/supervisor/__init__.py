"""Starts, finds and stops processes. It does not know what they serve.

programs        describes a process to start
fork            starts programs as children of this process, which can end with it
__main__        the supervisor process: it calls fork for an owner that has threads, and cleans up when the owner ends
owner           the owner's side of the supervisor process
processes       identifies, watches, signals and stops processes
port_holders    finds the process that listens on a port
"""
