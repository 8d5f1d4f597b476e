"""The applications of the drill. Each `with_NAME` has a function send(number), which hands a job to its framework.

caller      calls send() at a steady rate: `python -m ...caller PROGRAM`
servers     the URL of the proxy, or else the sentinels with settings that outlast a failover
with_*      one application for each framework
"""
