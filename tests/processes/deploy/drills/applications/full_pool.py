"""Five threads share five connections. The pool of redis-py 8.0.0 loses each one that is busy during a failover.

A worker then keeps the last connection, and waits for jobs that the producer can no longer add.
"""

import signal

from service import repeat, report, through_sentinels

client = through_sentinels(max_connections=5, socket_timeout=10)


def work():
    while True:
        if client.blpop("jobs", timeout=4):
            client.incr("finished")
            report("jobs")


for _ in range(4):
    repeat(work)
repeat(client.rpush, "jobs", "job", pause_s=0.5)
signal.pause()
