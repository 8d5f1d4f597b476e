"""A worker of Celery and a producer, with the default settings for the broker."""

import os
import signal

from celery import Celery
from service import URL, repeat, report

app = Celery(broker=URL)


@app.task
def send_mail():
    report("tasks")


if os.fork() == 0:
    app.worker_main(["--quiet", "worker", "--concurrency=1"])
else:
    repeat(send_mail.delay, pause_s=0.5)
    signal.pause()
