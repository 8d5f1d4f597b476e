"""A poller dies, while a health check goes on reading and writing."""

import signal

from service import IS_BROKEN, check_health, repeat, report, through_sentinels

client = through_sentinels()


def poll():
    client.lpop("outbox")
    report("poller")


repeat(poll, pause_s=0.2, survives=not IS_BROKEN)
repeat(check_health, client, pause_s=0.2)
signal.pause()
