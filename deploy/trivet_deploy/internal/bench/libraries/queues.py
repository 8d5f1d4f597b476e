"""Job queues with their default settings. This process adds the jobs, and one worker process of the library runs them.

Each job sends its number through a pipe, so the check costs the server nothing.
"""

import asyncio
import importlib
import multiprocessing
import signal
from collections.abc import Callable, Iterator
from typing import Any, Final

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.libraries.loads import Work, expect
from trivet_deploy.network import LOOPBACK

_JOB_TIMEOUT_S: Final = 60.0
_MAIL: Final = {"to": "ada@example.com", "subject": "Your order has been shipped", "items": [1041, 77, 5120]}
_FORK: Final = multiprocessing.get_context("fork")
_REPORTS, _REPORTER = _FORK.Pipe(duplex=False)


def send_mail(number: int, mail: dict[str, Any]) -> int:
    """The job."""
    _REPORTER.send(number if mail == _MAIL else -1)
    return number


def _wait_for_jobs(count: int) -> None:
    numbers: list[int] = []
    while len(numbers) < count:
        if not _REPORTS.poll(_JOB_TIMEOUT_S):
            raise BenchError(f"the worker has run only {len(numbers)} of {count} jobs")
        numbers.append(_REPORTS.recv())
    expect("the jobs that have run", sorted(numbers), list(range(count)))


def _with_worker(worker: Callable[[], object], add: Callable[[int], object]) -> Iterator[Work]:
    _FORK.Process(target=worker).start()

    def work(count: int) -> None:
        for number in range(count):
            add(number)
        _wait_for_jobs(count)

    yield work


def bullmq_jobs(port: int) -> Iterator[Work]:
    bullmq = importlib.import_module("bullmq")
    options = {"connection": f"redis://{LOOPBACK}:{port}"}

    async def process(job: Any, token: str) -> int:
        return send_mail(job.data["number"], job.data["mail"])

    async def serve() -> None:
        await bullmq.Worker("mails", process, options | {"autorun": False}).run()

    queue = bullmq.Queue("mails", options)
    runner = asyncio.Runner()
    yield from _with_worker(
        lambda: asyncio.run(serve()), lambda number: runner.run(queue.add("mail", {"number": number, "mail": _MAIL}))
    )


def celery_tasks(port: int) -> Iterator[Work]:
    """The server is both the broker and the store of results."""
    url = f"redis://{LOOPBACK}:{port}"
    app = importlib.import_module("celery").Celery("bench", broker=url, backend=url)
    task = app.task(send_mail)
    _FORK.Process(target=app.worker_main, args=(["worker", "--concurrency=1"],)).start()

    def work(count: int) -> None:
        results = [task.delay(number, _MAIL) for number in range(count)]
        expect("the results", [result.get(_JOB_TIMEOUT_S) for result in results], list(range(count)))
        _wait_for_jobs(count)

    yield work


def rq_jobs(port: int) -> Iterator[Work]:
    """The worker forks for each job, and the child opens a connection."""
    rq = importlib.import_module("rq")
    queue = rq.Queue(connection=importlib.import_module("redis").Redis(LOOPBACK, port))
    yield from _with_worker(
        lambda: rq.Worker([queue], connection=queue.connection).work(),
        lambda number: queue.enqueue(send_mail, number, _MAIL),
    )


def dramatiq_messages(port: int) -> Iterator[Work]:
    dramatiq = importlib.import_module("dramatiq")
    broker = importlib.import_module("dramatiq.brokers.redis").RedisBroker(host=LOOPBACK, port=port)

    def mail_actor(number: int, mail: dict[str, Any]) -> None:
        # Without a store of results, dramatiq logs a warning if an actor returns a value.
        send_mail(number, mail)

    def serve() -> None:
        dramatiq.Worker(broker).start()
        signal.pause()

    actor = dramatiq.actor(mail_actor, broker=broker)
    yield from _with_worker(serve, lambda number: actor.send(number, _MAIL))
