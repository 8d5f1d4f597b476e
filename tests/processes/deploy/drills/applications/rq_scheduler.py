"""A worker of rq connects again by itself. Its scheduler is a process that ends at the first error."""

import os
import signal
from datetime import timedelta

from rq import Queue, SimpleWorker
from service import IS_BROKEN, WITH_RETRIES, repeat, report, through_sentinels

if os.fork() == 0:
    connection = through_sentinels(socket_timeout=500, **({} if IS_BROKEN else WITH_RETRIES))
    SimpleWorker(["default"], connection=connection).work(with_scheduler=True, logging_level="WARNING")
else:
    queue = Queue(connection=through_sentinels())
    repeat(queue.enqueue, report, "jobs", pause_s=1)
    repeat(queue.enqueue_in, timedelta(seconds=1), report, "scheduled jobs", pause_s=1)
    signal.pause()
