"""INCRBYFLOAT, compared with redis-server."""

import random
import socket

import pytest

from tests.support.processes import ServerProcess, read_replies
from trivet_node.values import long_double
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long


def random_float(rng: random.Random) -> bytes:
    kind = rng.randrange(6)
    if kind == 0:
        return b"%d" % rng.randint(-(10 ** rng.randrange(1, 20)), 10 ** rng.randrange(1, 20))
    if kind == 1:
        return repr(rng.gauss(0, 1) * 10 ** rng.randrange(-25, 25)).encode()
    if kind == 2:
        return b"%d.%d" % (rng.randint(-1000, 1000), rng.randrange(10 ** rng.randrange(1, 30)))
    if kind == 3:
        return b"%de%d" % (rng.randint(-1000, 1000), rng.choice((1, 1, 250)) * rng.randint(-20, 20))
    if kind == 4:
        return b"0x%x.%xp%d" % (rng.getrandbits(60), rng.getrandbits(60), rng.randint(-80, 80))
    return rng.choice(
        [
            *[
                b"inf",
                b"-Infinity",
                b"nan",
                b" 1",
                b"1 ",
                b"",
                b".",
                b".5",
                b"5.",
                b"0x",
                b"0x.",
                b"1e",
                b"--1",
                b"-0.0",
            ],
            *[
                b"1e99999999999999999999",
                b"0e99999999999999999999",
                b"1e-99999999999999999999",
                b"0x1p16383",
                b"0x1p16384",
            ],
            *[b"0x1p-16445", b"0x1p-16446", b"0x1.8p-16446", b"1.2e4932", b"3e-4951", b"5e-18", b"-5e-18", b"1e-17"],
        ]
    )


def incremented(one: bytes, other: bytes) -> bytes:
    """Return the reply to INCRBYFLOAT with `other` for a key that holds `one`."""
    first, second = long_double.parse(one), long_double.parse(other)
    if first is None or second is None:
        return b"ERR value is not a valid float"
    total = long_double.add(first, second)
    return b"ERR increment would produce NaN or Infinity" if total is None else long_double.format_fixed(total)


def test_floats_add_up_to_the_digits_of_redis(redis_server: ServerProcess) -> None:
    rng = random.Random(4)
    cases = [(random_float(rng), random_float(rng)) for _ in range(3000)]
    with socket.create_connection(redis_server.address, 10) as connection:
        for start in range(0, len(cases), 100):
            batch = cases[start : start + 100]
            requests = [[[b"SET", b"float", one], [b"INCRBYFLOAT", b"float", other]] for one, other in batch]
            connection.sendall(b"".join(encode_request(request) for pair in requests for request in pair))
            replies = read_replies(connection, 2 * len(batch))[1::2]
            expected = [str(reply).encode() if isinstance(reply, Exception) else reply for reply in replies]
            assert [incremented(*case) for case in batch] == expected
