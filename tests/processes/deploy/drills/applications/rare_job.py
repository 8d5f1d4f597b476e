"""A job runs every five seconds, and handles no error. A quick failover fits between two runs."""

import signal

from service import IS_BROKEN, repeat, report, through_sentinels


def run_job():
    through_sentinels().incr("invoices")
    report("job")


repeat(run_job, pause_s=5, survives=not IS_BROKEN)
signal.pause()
