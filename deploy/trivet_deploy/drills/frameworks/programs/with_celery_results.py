"""Tasks of Celery whose caller waits for each result."""

from typing import Final

from trivet_deploy.drills.frameworks.programs.with_celery import app, task

_PATIENCE_S: Final = 20

app.conf.result_backend = app.conf.broker_url


def send(number: int) -> None:
    if (result := task.delay(number).get(timeout=_PATIENCE_S)) != number:
        raise ValueError(f"task {number} has returned {result!r}")
