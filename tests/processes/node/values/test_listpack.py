"""Listpacks, compared with bytes from redis-server."""

import pytest

from tests.support.processes import ServerProcess
from tests.support.string_samples import SAMPLES
from trivet_node.values import listpack

pytestmark = pytest.mark.long


def test_equals_the_bytes_of_redis(own_redis_server: ServerProcess) -> None:
    own_redis_server.call("CONFIG", "SET", "rdbcompression", "no", "hash-max-listpack-value", "100000")
    for sample in SAMPLES:
        own_redis_server.call("HSET", "hash", sample, sample[::-1])
    pack = listpack.build([text for sample in SAMPLES for text in (sample, sample[::-1])])
    assert pack in own_redis_server.call("DUMP", "hash")
