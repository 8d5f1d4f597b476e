"""Three of five workers die. The other two take all jobs, so the rate of jobs stays the same."""

import signal

from service import IS_BROKEN, repeat, report, through_sentinels

client = through_sentinels()


def work(number):
    if client.blpop("jobs", timeout=2):
        client.incr("finished")
        report(f"worker {number}")


for number in range(5):
    repeat(work, number, survives=number < 2 or not IS_BROKEN)
repeat(client.rpush, "jobs", "job", pause_s=0.1)
signal.pause()
