"""Tasks of Celery whose caller waits for each result."""

from typing import Final

from trivet_deploy.internal.frameworks.programs.with_celery import app, task

# Longer than an outage of the drill, and than the time for which the proxy holds requests.
_PATIENCE_S: Final = 40

app.conf.result_backend = app.conf.broker_url


def send(number: int) -> None:
    if (result := task.delay(number).get(timeout=_PATIENCE_S)) != number:
        raise ValueError(f"task {number} has returned {result!r}")
