"""Jobs of rq. `rq worker -c` reads REDIS_URL or SENTINEL here."""

from redis import Redis
from rq import Queue

from trivet_deploy.internal.frameworks.ledger import Entry, note
from trivet_deploy.internal.frameworks.programs import servers

if servers.URL:
    REDIS_URL = servers.URL
else:
    SENTINEL = {
        "INSTANCES": servers.SENTINELS,
        "MASTER_NAME": servers.PRIMARY_NAME,
        "DB": servers.DATABASE,
        "SENTINEL_KWARGS": {"socket_timeout": servers.TIMEOUT_S},
        "CONNECTION_KWARGS": servers.CONNECTION,
    }
queue = Queue(connection=Redis.from_url(servers.URL) if servers.URL else servers.through_sentinels())


def run(number: int) -> None:
    note(Entry.RAN, number)


def send(number: int) -> None:
    queue.enqueue(run, number)
