"""Scenes of several blocked clients: which one is served first, with which element, and what is propagated."""

from typing import Final

import pytest

from tests.differential.harness.peers import SocketPeer
from tests.differential.harness.scenes import assert_same

pytestmark = pytest.mark.long

SCENES: Final = {
    "the client that waits longest is served first": """
        0~ BLPOP k 0
        1~ BRPOP k 0
        2~ BLPOP k 0
        3 RPUSH k a b
        3 RPUSH k c d e
        3 LRANGE k 0 -1
    """,
    "a client that waits for several keys gets the first one that is ready": """
        0~ BLPOP one two 0
        1~ BLPOP two one 0
        3 MULTI
        3 RPUSH two b
        3 RPUSH one a
        3 EXEC
        0~ BLPOP one one two 0
        3 LPUSH two x
    """,
    "many elements are popped at once": """
        0~ BLMPOP 0 2 other k LEFT COUNT 2
        1~ BLMPOP 0 1 k RIGHT COUNT 10
        2~ BLMPOP 0 1 k RIGHT
        3 RPUSH k 1 2 3
        3 RPUSH k 4 5
        3 BLMPOP 0 2 other k RIGHT COUNT 9
        3 EXISTS k
    """,
    "a move serves the next client": """
        0~ BLMOVE a b LEFT RIGHT 0
        1~ BLMOVE b c RIGHT LEFT 0
        2~ BLPOP c 0
        3~ BRPOPLPUSH c a 0
        4 RPUSH a x
        4 RPUSH a y
        4 RPUSH a z
        4 LRANGE a 0 -1
        4 LRANGE b 0 -1
        4 LRANGE c 0 -1
    """,
    "moves in a circle end": """
        0~ BLMOVE a b LEFT LEFT 0
        1~ BLMOVE b a LEFT LEFT 0
        2~ BRPOPLPUSH a a 0
        3 LPUSH a x
        3 LPUSH a y
        3 LRANGE a 0 -1
        3 LRANGE b 0 -1
    """,
    "a key of another type serves no client": """
        0~ BLPOP k 0
        1~ BZPOPMIN k 0
        3 MULTI
        3 RPUSH k a
        3 DEL k
        3 SADD k a
        3 EXEC
        3 DEL k
        3 ZADD k 1 m
        3 RPUSH k b
    """,
    "a target of another type is an error and removes no element": """
        0~ BLMOVE k target LEFT LEFT 0
        1~ BRPOPLPUSH k target 0
        2~ BLPOP k 0
        3 SET target x
        3 RPUSH k a b
        3 LRANGE k 0 -1
        3 BLMOVE k target LEFT LEFT 0
    """,
    "every command that creates a list serves clients": """
        0~ BLPOP k 0
        1~ BLPOP k 0
        2~ BLMPOP 0 1 k LEFT
        3 RPUSH source 3 1 2
        3 COPY source k
        3 RPUSH k x y z
        0 BLPOP k 0
        3 DEL k
        3 RPUSH source 1
        0~ BLPOP k 0
        3 SORT source STORE k
        3 DEL k
        0~ BLPOP k 0
        3 LMOVE source k LEFT RIGHT
        0~ BLPOP k 0
        3 RENAME source k
        3 DEL k
        0~ BRPOP k 0
        3 LPUSHX k x
        3 LINSERT k BEFORE x y
        3 LPUSH k x
    """,
    "SWAPDB and MOVE serve clients": """
        0 SELECT 1
        0~ BLPOP k 0
        1~ BLPOP k 0
        3 SELECT 1
        4 SELECT 2
        4 RPUSH k a b
        4 SWAPDB 1 2
        3 LRANGE k 0 -1
        0~ BLPOP other 0
        4 RPUSH other x
        4 MOVE other 1
    """,
    "a list that replaces another value": """
        0~ BLPOP k 0
        1~ BLPOP k 0
        3 RPUSH source 1 2
        3 SET k x
        3 COPY source k REPLACE
        3 SET k x
        3 SORT source STORE k
        3 LLEN k
        3 SET k x
        3 RENAME source k
    """,
    "nothing blocks inside a transaction": """
        0 MULTI
        0 BLPOP k 0
        0 BRPOP k 0
        0 BLMPOP 0 1 k LEFT
        0 BLMOVE k l LEFT LEFT 0
        0 BRPOPLPUSH k l 0
        0 RPUSH k a b c d e
        0 BLPOP k 0
        0 BRPOP k 0
        0 BLMOVE k l left rIGHT 0
        0 BRPOPLPUSH k l 0
        0 BLMPOP 0 1 k LEFT COUNT 7
        0 EXEC
    """,
    "clients are served after EXEC": """
        0~ BLPOP k 0
        1~ BLPOP k 0
        3 MULTI
        3 RPUSH k a b c
        3 LPOP k
        3 LLEN k
        3 EXEC
        3 MULTI
        3 RPUSH k a
        3 LPOP k
        3 EXEC
        3 LLEN k
    """,
    "an expired list serves no client": """
        0~ BLPOP k 0
        3 MULTI
        3 RPUSH k a
        3 PEXPIREAT k 1
        3 EXEC
        3 EXISTS k
        3 RPUSH k b
    """,
    "serving a client breaks watches": """
        0~ BLMOVE k l LEFT LEFT 0
        1 WATCH k
        2 WATCH l
        3 RPUSH k a
        1 MULTI
        1 PING
        1 EXEC
        2 MULTI
        2 PING
        2 EXEC
    """,
    "clients are not served when a key is replaced": """
        3 RPUSH feed a b
        3 ZADD scores 1 m
        3 GEOADD places 1 1 m
        3 SET k foo
        0~ BLPOP k2 0
        1~ BZPOPMIN k3 0
        3 SET k2 foo
        3 SORT feed STORE k2
        3 SET k3 foo
        3 ZUNIONSTORE k3 1 scores
        3 SET k3 foo
        3 ZRANGESTORE k3 scores 0 -1
        3 SET k3 foo
        3 GEOSEARCHSTORE k3 places FROMLONLAT 1 1 BYRADIUS 10 km
        3 RENAME k3 k4
        3 RENAME k4 k3
        3 SORT feed STORE k2
        3 DEL k2
        3 SORT feed STORE k2
    """,
    "the longest timeouts": """
        0~ BLPOP k 9223372036854775
        1~ BZPOPMIN z 9223372036854775.807
        2~ BLMOVE k l LEFT LEFT 9223372036854774.5
        4~ BLMPOP 9223372036854775 1 k LEFT
        3 BRPOPLPUSH k l 9223372036854776
        3 BLPOP k 9223372036854775.808
        3 BLPOP k 1e4000
        3 BLPOP k -1e4000
        3 BLPOP k -1
        3 MULTI
        3 SET a 1
        3 BLPOP k 9223372036854775
        3 BZPOPMAX k 9223372036854776
        3 BZMPOP 9223372036854775 1 k MIN
        3 SET a 2
        3 EXEC
        3 RPUSH k a
    """,
    "waits for lists, sorted sets and streams are independent": """
        0~ BZPOPMAX k 0
        1~ BLPOP k 0
        2~ XREAD BLOCK 0 STREAMS k $
        4~ BLPOP k 0
        3 RPUSH k a
        3 ZADD k 1 m
        3 XADD k 1-1 f v
        3 DEL k
        3 ZADD k 1 m
    """,
}


@pytest.mark.parametrize("scene", SCENES.values(), ids=SCENES)
def test_blocked_clients_are_served_as_by_redis(real: SocketPeer, scene: str) -> None:
    assert_same(real, scene)
