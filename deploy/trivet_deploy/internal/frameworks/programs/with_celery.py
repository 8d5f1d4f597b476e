"""Tasks of Celery."""

from celery import Celery

from trivet_deploy.internal.frameworks.ledger import Entry, note
from trivet_deploy.internal.frameworks.programs import servers

app = Celery("drill", broker=servers.URL or None)
if not servers.URL:
    _interval_s = servers.RETRY_INTERVAL_S
    _retries = {
        "max_retries": servers.RETRIES,
        "interval_start": _interval_s,
        "interval_step": 0,
        "interval_max": _interval_s,
    }
    _primary = {"master_name": servers.PRIMARY_NAME}
    _timeouts = {"socket_timeout": servers.TIMEOUT_S, "connect_retries_timeout": servers.RETRIES * _interval_s}
    app.conf.update(
        broker_url=";".join(f"sentinel://{host}:{port}/{servers.DATABASE}" for host, port in servers.SENTINELS),
        broker_transport_options=_primary | _timeouts | _retries,
        task_publish_retry_policy=_retries,
        result_backend_transport_options={**_primary, "retry_policy": _retries},
        result_backend_always_retry=True,
        redis_socket_timeout=servers.TIMEOUT_S,
        worker_disable_prefetch=True,
    )


def run(number: int) -> int:
    note(Entry.RAN, number)
    return number


task = app.task(run)


def send(number: int) -> None:
    task.delay(number)
