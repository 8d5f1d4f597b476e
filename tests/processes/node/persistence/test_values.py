"""Values of every type as payloads, exchanged with redis-server."""

import os
import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.amount import scaled
from tests.support.node import TestNode
from tests.support.processes import ServerProcess, require_redis_server, start_redis_server
from tests.support.value_samples import requests_for

pytestmark = pytest.mark.long

# The first seed. Test names contain the seeds.
SEED = int(os.environ.get("TRIVET_SEED", "0"))


@pytest.fixture
def debugged_redis(tmp_path: Path) -> Iterator[ServerProcess]:
    require_redis_server()
    with start_redis_server(tmp_path, "--enable-debug-command", "yes") as server:
        yield server


@pytest.mark.parametrize("seed", range(SEED, SEED + scaled(1)))
def test_values_travel_to_redis_and_back(debugged_redis: ServerProcess, seed: int) -> None:
    redis = debugged_redis
    rng = random.Random(seed)
    node = TestNode()
    for number in range(150):
        redis.call("DEL", "theirs", "back")
        for request in requests_for(rng, b"theirs"):
            redis.call(*request)
        redis.call("CONFIG", "SET", "rdbcompression", rng.choice(("yes", "no")))
        assert node.call("RESTORE", "ours", 0, redis.call("DUMP", "theirs"), "REPLACE") == b"OK", number
        assert redis.call("RESTORE", "back", "0", node.call("DUMP", "ours")) == b"OK", number
        assert redis.call("OBJECT", "ENCODING", "back") == node.call("OBJECT", "ENCODING", "ours")
        theirs, back = redis.call("DEBUG", "DIGEST-VALUE", "theirs", "back")
        assert theirs == back, number
