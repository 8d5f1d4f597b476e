"""The user's own application in a drill.

runner   starts, probes, stops and checks it, and records the results
watcher  follows its traffic through the relay
shell    runs one shell command with all its child processes
probe    HTTP requests at a steady rate
"""
