"""How a program reaches the servers. With `URL`, that is all it knows. Otherwise it asks `SENTINELS`, and retries."""

import os
from typing import Any, Final

from redis.backoff import ConstantBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

from trivet_wire.addresses import parse_address

URL: Final = os.environ.get("REDIS_URL", "")
SENTINELS: Final = [(each.host, each.port) for each in map(parse_address, os.environ.get("SENTINELS", "").split())]
PRIMARY_NAME: Final = os.environ.get("PRIMARY_NAME", "")
DATABASE: Final = int(os.environ.get("DATABASE", "0"))
TIMEOUT_S: Final = 5
RETRIES: Final = 60
RETRY_INTERVAL_S: Final = 0.5
CONNECTION: Final[dict[str, Any]] = {
    "socket_timeout": TIMEOUT_S,
    "retry": Retry(ConstantBackoff(RETRY_INTERVAL_S), RETRIES),
}


def through_sentinels() -> Any:
    """Return a client of redis-py that follows the primary."""
    make: Any = Sentinel
    sentinels = make(SENTINELS, sentinel_kwargs={"socket_timeout": TIMEOUT_S})
    return sentinels.master_for(PRIMARY_NAME, db=DATABASE, **CONNECTION)
