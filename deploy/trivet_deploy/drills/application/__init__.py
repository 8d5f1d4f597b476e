"""The user's own application in a drill.

runner      starts, probes, stops and checks it, and records the results
watcher     follows its traffic through the relay
shell       runs one shell command with all its child processes
containers  finds Docker's bridge, and ends the containers that a command has left
probe       HTTP requests at a steady rate, with their cookies
masking     keeps passwords and tokens out of the recording
"""
