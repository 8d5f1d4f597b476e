"""LZF compression, compared with the LibLZF in redis-server."""

import random

import pytest

from tests.support.amount import scaled
from tests.support.processes import ServerProcess
from tests.support.string_samples import sample
from trivet_node.persistence.lzf import Compressor

pytestmark = pytest.mark.long


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_equals_the_bytes_of_redis(own_redis_server: ServerProcess, seed: int) -> None:
    rng = random.Random(seed)
    compressor = Compressor()
    compressed_count = 0
    for _ in range(200):
        text = sample(rng)
        own_redis_server.call("SET", "key", text)
        payload = own_redis_server.call("DUMP", "key")
        compressed = compressor.compress(text, len(text) - 4)
        # 0xC3 marks a string compressed with LZF.
        assert (payload[1] == 0xC3) == (compressed != b"")
        if compressed:
            assert payload[:-10].endswith(compressed)
            compressed_count += 1
    assert 50 < compressed_count < 200
