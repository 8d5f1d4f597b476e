"""Jobs of arq. It enqueues with WATCH, and takes an aborted transaction for a job that exists already."""

import asyncio
import functools
from typing import Any

from arq import ArqRedis, create_pool
from arq.connections import RedisSettings
from redis.asyncio.retry import Retry
from redis.asyncio.sentinel import Sentinel
from redis.backoff import ConstantBackoff
from redis.exceptions import ConnectionError as RedisConnectionError
from redis.exceptions import TimeoutError as RedisTimeoutError

from trivet_deploy.internal.frameworks.ledger import Entry, note
from trivet_deploy.internal.frameworks.programs import servers

_runner = asyncio.Runner()


async def run(_context: object, number: int) -> None:
    note(Entry.RAN, number)


def _through_sentinels() -> Any:
    make: Any = Sentinel
    return make(servers.SENTINELS, sentinel_kwargs={"socket_timeout": servers.TIMEOUT_S}).master_for(
        servers.PRIMARY_NAME,
        redis_class=ArqRedis,
        db=servers.DATABASE,
        socket_timeout=servers.TIMEOUT_S,
        retry=Retry(ConstantBackoff(servers.RETRY_INTERVAL_S), servers.RETRIES),
        retry_on_error=[RedisConnectionError, RedisTimeoutError],
    )


WORKER: dict[str, Any] = {"functions": [run]}
if servers.URL:
    WORKER["redis_settings"] = RedisSettings.from_dsn(servers.URL)
else:
    WORKER["redis_pool"] = _through_sentinels()


@functools.cache
def _pool() -> Any:
    return WORKER["redis_pool"] if "redis_pool" in WORKER else _runner.run(create_pool(WORKER["redis_settings"]))


def send(number: int) -> None:
    _runner.run(_pool().enqueue_job("run", number))
