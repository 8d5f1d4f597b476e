"""key_slot(), compared with CLUSTER KEYSLOT of redis-server."""

import random
import socket

import pytest

from tests.support.processes import ServerProcess, read_replies
from trivet_wire.connection import encode_request
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

CORNER_CASES = [
    b"",
    b"foo",
    b"{}",
    b"{}foo",
    b"foo{}",
    b"foo{}{bar}",
    b"foo{{bar}}zap",
    b"foo{bar}{zap}",
    b"{user1000}.following",
    b"{",
    b"}",
    b"{{",
    b"}{",
    b"}{a}",
    b"a}b{c}d",
    b"{a",
    b"a}",
    b"{\x00}",
    b"\x00{\xff}\x00",
    b"{ }",
    b"{}}",
    b"{{}",
    b"{{}}",
]


def random_key(rng: random.Random) -> bytes:
    """Return a key in which braces are likely."""
    length = rng.choice((0, 1, 2, 5, 10, 40, 200))
    alphabet = rng.choice((b"{}", b"{}ab", b"abc", bytes(range(256))))
    return bytes(rng.choice(alphabet) for _ in range(length))


def test_equals_cluster_keyslot_for_ten_thousand_keys(redis_cluster_node: ServerProcess) -> None:
    rng = random.Random(16384)
    keys = CORNER_CASES + [random_key(rng) for _ in range(10_000)]
    with socket.create_connection(redis_cluster_node.address, 10) as connection:
        connection.sendall(b"".join(encode_request([b"CLUSTER", b"KEYSLOT", key]) for key in keys))
        slots = read_replies(connection, len(keys))
    assert [key_slot(key) for key in keys] == slots
