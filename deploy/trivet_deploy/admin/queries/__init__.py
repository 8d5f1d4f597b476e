"""Connections to servers, and the questions that all tools ask.

runtime         time, tasks and sockets: those of trio, or of a simulation
connection      a connection to a server that reconnects
sampling        asks servers for their samples, places and addresses
"""
