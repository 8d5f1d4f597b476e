"""A worker of rq connects again by itself. Its scheduler is a process that ends at the first error."""

import os
import signal
from datetime import timedelta

from rq import Queue, SimpleWorker
from service import IS_BROKEN, WITH_RETRIES, repeat, report, through_sentinels


class Worker(SimpleWorker):
    """Only its scheduler lacks retries. Otherwise the worker would end too, if the fault came during a job."""

    def _start_scheduler(self, *arguments):
        own, self.connection = self.connection, through_sentinels(socket_timeout=500)
        super()._start_scheduler(*arguments)
        self.connection = own


if os.fork() == 0:
    connection = through_sentinels(socket_timeout=500, **WITH_RETRIES)
    worker = (Worker if IS_BROKEN else SimpleWorker)(["default"], connection=connection)
    worker.work(with_scheduler=True, logging_level="WARNING")
else:
    queue = Queue(connection=through_sentinels())
    repeat(queue.enqueue, report, "jobs", pause_s=1)
    repeat(queue.enqueue_in, timedelta(seconds=1), report, "scheduled jobs", pause_s=1)
    signal.pause()
