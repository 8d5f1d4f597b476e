"""Commands count as many accesses to each key as in Redis.

With `lfu-log-factor 0`, every access increments the number that OBJECT FREQ shows. Python shares the
objects of strings with one character, so the names of the keys are longer.
"""

import pytest

from tests.support.processes import ServerProcess

pytestmark = pytest.mark.long

_KEYS = ("kk", "ll", "ss", "zz", "hh", "xx", "new")
_DATA = ("SET kk v", "RPUSH ll 1 2 3", "SADD ss a b", "ZADD zz 1 a 2 b", "HSET hh f v g w", "XADD xx 1-1 f v")
_COMMANDS = """
GET kk | STRLEN kk | GETRANGE kk 0 1 | MGET kk kk | LCS kk kk | GETBIT kk 1 | BITCOUNT kk | BITPOS kk 1 | PFCOUNT kk
GET ll | XLEN kk | TTL kk | PTTL kk | EXPIRETIME kk | TYPE kk | EXISTS kk kk | OBJECT ENCODING kk
OBJECT REFCOUNT kk | TOUCH kk kk | DUMP kk | SCAN 0 | SCAN 0 TYPE string | KEYS * | RANDOMKEY | MEMORY USAGE kk
DEBUG OBJECT kk | LLEN ll | LRANGE ll 0 -1 | LINDEX ll 0 | LPOS ll 1 | SORT ll | SORT_RO ll | SORT ll BY kk GET kk
SCARD ss | SISMEMBER ss a | SMISMEMBER ss a b | SMEMBERS ss | SRANDMEMBER ss | SSCAN ss 0 | SINTER ss ss
SUNION ss kk | SDIFF ss ss | ZCARD zz | ZSCORE zz a | ZRANK zz a | ZRANGE zz 0 -1 | ZCOUNT zz 0 1 | ZSCAN zz 0
ZUNION 2 zz ss | ZDIFF 1 zz | ZRANDMEMBER zz | HGET hh f | HMGET hh f g | HGETALL hh | HLEN hh | HEXISTS hh f
HSTRLEN hh f | HSCAN hh 0 | HRANDFIELD hh | GEOPOS zz a | XRANGE xx - + | XLEN xx | XINFO STREAM xx | XPENDING xx g
SET kk w | SET kk w NX | SET kk w XX | SET kk w KEEPTTL | SETNX kk w | GETEX kk | GETEX kk EX 9 | APPEND kk w
SETRANGE kk 0 w | SETBIT kk 1 1 | INCR kk | INCRBYFLOAT kk 1 | MSETNX kk 1 new 2 | SETEX kk 9 w | PFADD kk a
PFADD new a | PFMERGE new new | BITOP AND new kk kk | BITFIELD kk GET u8 0 | BITFIELD kk SET u8 0 1 | EXPIRE kk 9
EXPIRE kk 9 XX | PERSIST kk | RENAMENX kk ll | COPY kk new | COPY kk ll | MOVE kk 0 | RPUSH ll 1 | RPUSHX kk 1
LPUSHX ll 1 | LSET ll 0 xx | LSET ll 9 xx | LREM ll 0 y | LREM ll 0 1 | LTRIM ll 0 -1 | LPOP ll
LINSERT ll BEFORE 9 xx | LINSERT ll BEFORE 1 xx | LMOVE ll ll LEFT RIGHT | LMOVE ll new LEFT LEFT
LMPOP 2 new ll LEFT | BLPOP ll 0 | SADD ss a | SADD ss c | SADD kk a | SREM ss xx | SREM ss a | SPOP ss
SMOVE ss ss a | SMOVE ss new a | SMOVE ss kk a | SUNIONSTORE new ss ss | ZADD zz 1 a | ZADD zz 2 a | ZADD zz NX 5 a
ZINCRBY zz 1 a | ZREM zz xx | ZREM zz a | ZPOPMIN zz | ZMPOP 2 new zz MIN | ZREMRANGEBYSCORE zz 8 9
ZUNIONSTORE new 2 zz ss | ZRANGESTORE new zz 0 -1 | GEOADD zz 1 1 a
GEOSEARCHSTORE new zz FROMMEMBER a BYRADIUS 1 m | HSET hh f v | HSET hh n v | HSETNX hh f v | HSETNX kk f v
HDEL hh xx | HDEL hh f | HINCRBY hh f 1 | HINCRBY hh n 1 | XADD xx * f v | XADD xx 1-1 f v | XDEL xx 9-9
XDEL xx 1-1 | XTRIM xx MAXLEN 9 | XGROUP CREATE xx g 0 | XSETID xx 9-9 | SORT ll STORE new | RESTORE kk 0 xx
DEL ll | UNLINK ll | RENAME kk new | RENAME kk ll | RENAME ss ll | RENAMENX kk new
"""


def test_accesses_are_counted_alike(pair: tuple[ServerProcess, ServerProcess]) -> None:
    for server in pair:
        server.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", 0, "lfu-decay-time", 0)
    for line in _COMMANDS.replace("\n", "|").strip("|").split("|"):
        ours, real = ([str(entry) for entry in _frequencies_after(server, line.split())] for server in pair)
        assert ours == real, line


def _frequencies_after(server: ServerProcess, command: list[str]) -> list[object]:
    server.call("FLUSHALL")
    for line in _DATA:
        server.call(*line.split())
    server.call(*command)
    return [server.call("OBJECT", "FREQ", key) for key in _KEYS]


def test_move_keeps_the_frequency(pair: tuple[ServerProcess, ServerProcess]) -> None:
    for server in pair:
        server.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", 0, "lfu-decay-time", 0)
        server.call("SET", "kk", "v")
        for _ in range(5):
            server.call("GET", "kk")
        server.call("MOVE", "kk", 1)
        server.call("SWAPDB", 0, 1)
    ours, real = (server.call("OBJECT", "FREQ", "kk") for server in pair)
    assert ours == real
    assert isinstance(ours, int)
    assert ours > 10
