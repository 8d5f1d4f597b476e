# Generated from the rows of trivet_node/commands/ by docs/tools/command_facts.py. Do not edit.
"""The keys and flags of a node's commands, for clients, proxies and tools."""

from typing import Final

# Keyword, begin, last, step, limit, index of the number of keys, first key after that number. See the node's KeySpec.
KeyPlace = tuple[bytes | None, int, int, int, int, int | None, int]

# The commands that run a script or a function.
SCRIPTS: Final = frozenset(b"eval eval_ro evalsha evalsha_ro fcall fcall_ro".split())

# fmt: off
# Places of keys, flags, and the commands that have them. A subcommand is listed only if it differs from its container.
GROUPS: Final[tuple[tuple[tuple[KeyPlace, ...], str, str], ...]] = (
    (
        ((None, 1, -1, 1, 0, None, 0),), "",
        "ssubscribe sunsubscribe watch ",
    ),
    (
        ((None, 1, -1, 1, 0, None, 0),), "readonly",
        "exists mget pfcount sdiff sinter sunion touch ",
    ),
    (
        ((None, 1, -1, 1, 0, None, 0),), "write",
        "del unlink ",
    ),
    (
        ((None, 1, -1, 2, 0, None, 0),), "write",
        "mset msetnx ",
    ),
    (
        ((None, 1, -1, 3, 0, None, 0),), "write",
        "json.mset ",
    ),
    (
        ((None, 1, -2, 1, 0, None, 0),), "readonly",
        "json.mget ",
    ),
    (
        ((None, 1, -2, 1, 0, None, 0),), "write blocking",
        "blpop brpop bzpopmax bzpopmin ",
    ),
    (
        ((None, 1, 0, 1, 0, 0, 1),), "readonly",
        "sdiffcard sintercard sunioncard zdiff zinter zintercard zunion ",
    ),
    (
        ((None, 1, 0, 1, 0, 0, 1),), "write",
        "lmpop zmpop ",
    ),
    (
        ((None, 1, 0, 1, 0, None, 0), (None, 2, -1, 1, 0, None, 0)), "write",
        "pfmerge sdiffstore sinterstore sunionstore ",
    ),
    (
        ((None, 1, 0, 1, 0, None, 0), (None, 2, 0, 1, 0, 0, 1)), "write",
        "zdiffstore zinterstore zunionstore ",
    ),
    (
        ((None, 1, 0, 1, 0, None, 0), (None, 2, 0, 1, 0, None, 0)), "write blocking",
        "blmove blmovem brpoplpush ",
    ),
    (
        ((None, 1, 0, 1, 0, None, 0), (None, 2, 0, 1, 0, None, 0)), "write",
        "copy geosearchstore lmove lmovem rename renamenx rpoplpush smove zrangestore ",
    ),
    (
        ((None, 1, 0, 1, 0, None, 0), (b"STORE", 5, 0, 1, 0, None, 0), (b"STOREDIST", 5, 0, 1, 0, None, 0)), "write",
        "georadiusbymember ",
    ),
    (
        ((None, 1, 0, 1, 0, None, 0), (b"STORE", 6, 0, 1, 0, None, 0), (b"STOREDIST", 6, 0, 1, 0, None, 0)), "write",
        "georadius ",
    ),
    (
        ((None, 1, 0, 1, 0, None, 0),), "",
        "spublish ",
    ),
    (
        ((None, 1, 0, 1, 0, None, 0),), "readonly",
        "bitcount bitfield_ro bitpos digest dump expiretime geodist geohash geopos georadius_ro georadiusbymember_ro "
        "geosearch get getbit getrange hexists hexpiretime hget hgetall hkeys hlen hmget hpexpiretime hpttl "
        "hrandfield hscan hstrlen httl hvals json.arrindex json.arrlen json.get json.objkeys json.objlen json.resp "
        "json.strlen json.type lindex llen lpos lrange pexpiretime pttl scard sismember smembers smismember sort_ro "
        "srandmember sscan strlen substr ttl type xlen xpending xrange xrevrange zcard zcount zlexcount zmscore "
        "zrandmember zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan "
        "zscore ",
    ),
    (
        ((None, 1, 0, 1, 0, None, 0),), "write",
        "append bitfield decr decrby delex delifeq expire expireat geoadd getdel getex getset hdel hexpire hexpireat "
        "hgetdel hgetex hincrby hincrbyfloat hmset hpersist hpexpire hpexpireat hset hsetex hsetnx incr incrby "
        "incrbyfloat increx json.arrappend json.arrinsert json.arrpop json.arrtrim json.clear json.del json.forget "
        "json.merge json.numincrby json.nummultby json.numpowby json.set json.strappend json.toggle linsert lpop "
        "lpush lpushx lrem lset ltrim move persist pexpire pexpireat pfadd psetex restore restore-asking rpop rpush "
        "rpushx sadd set setbit setex setnx setrange sort spop srem xack xackdel xadd xautoclaim xclaim xdel xdelex "
        "xsetid xtrim zadd zincrby zpopmax zpopmin zrem zremrangebylex zremrangebyrank zremrangebyscore ",
    ),
    (
        ((None, 1, 0, 2, 0, 0, 1),), "write",
        "msetex ",
    ),
    (
        ((None, 1, 1, 1, 0, None, 0),), "readonly",
        "lcs ",
    ),
    (
        ((None, 2, 0, 1, 0, 0, 1),), "",
        "eval evalsha fcall ",
    ),
    (
        ((None, 2, 0, 1, 0, 0, 1),), "readonly",
        "eval_ro evalsha_ro fcall_ro ",
    ),
    (
        ((None, 2, 0, 1, 0, 0, 1),), "write blocking",
        "blmpop bzmpop ",
    ),
    (
        ((None, 2, 0, 1, 0, None, 0), (None, 3, -1, 1, 0, None, 0)), "write",
        "bitop ",
    ),
    (
        ((None, 2, 0, 1, 0, None, 0),), "readonly",
        "json.debug|memory memory|usage object|encoding object|freq object|idletime object|refcount xinfo|consumers "
        "xinfo|groups xinfo|stream ",
    ),
    (
        ((None, 2, 0, 1, 0, None, 0),), "write",
        "pfdebug xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|setid ",
    ),
    (
        ((None, 3, 0, 1, 0, None, 0), (b"KEYS", -2, -1, 1, 0, None, 0)), "write",
        "migrate ",
    ),
    (
        ((b"STREAMS", 1, -1, 1, 2, None, 0),), "readonly blocking",
        "xread ",
    ),
    (
        ((b"STREAMS", 4, -1, 1, 2, None, 0),), "write blocking",
        "xreadgroup ",
    ),
    (
        (), "",
        "acl asking auth bgrewriteaof bgsave client cluster command config debug discard echo exec failover ft.config "
        "ft.cursor function hello hotkeys info json.debug lastsave latency memory module monitor multi object "
        "pfselftest ping psubscribe psync publish pubsub punsubscribe quit readonly readwrite receipts replconf "
        "replicaof reset role save script select shutdown slaveof slowlog subscribe sync time unsubscribe unwatch "
        "wait waitaof xgroup xinfo ",
    ),
    (
        (), "readonly",
        "dbsize ft._dump ft._list ft.aggregate ft.cursor|del ft.cursor|read ft.hybrid ft.info ft.search ft.tagvals "
        "keys lolwut randomkey scan scandigests ",
    ),
    (
        (), "write",
        "flushall flushdb ft.aliasadd ft.aliasdel ft.aliasupdate ft.alter ft.create ft.drop ft.dropindex "
        "function|delete function|flush function|load function|restore swapdb ",
    ),
)
# The commands that only read data, with all their subcommands.
_READS: Final = (
    "bitcount bitfield_ro bitpos dbsize digest dump eval_ro evalsha_ro exists expiretime fcall_ro ft._dump ft._list "
    "ft.aggregate ft.cursor ft.hybrid ft.info ft.search ft.tagvals geodist geohash geopos georadius_ro "
    "georadiusbymember_ro geosearch get getbit getrange hexists hexpiretime hget hgetall hkeys hlen hmget "
    "hpexpiretime hpttl hrandfield hscan hstrlen httl hvals json.arrindex json.arrlen json.debug json.get json.mget "
    "json.objkeys json.objlen json.resp json.strlen json.type keys lcs lindex llen lolwut lpos lrange mget object "
    "pexpiretime pfcount pttl randomkey scan scandigests scard sdiff sdiffcard sinter sintercard sismember smembers "
    "smismember sort_ro srandmember sscan strlen substr sunion sunioncard touch ttl type xinfo xlen xpending xrange "
    "xread xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore zrandmember zrange zrangebylex "
    "zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion "
)
# fmt: on
READS: Final = frozenset(_READS.split())
