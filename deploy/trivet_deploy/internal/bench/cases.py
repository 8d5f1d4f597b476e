"""The measurements: commands with several pipeline depths and numbers of clients, and transactions."""

import hashlib
import json
from collections.abc import Iterable
from shlex import split

import attrs

# Keys are chosen at random from this many. With only one key, all requests would find it in the processor's cache.
KEY_COUNT = 100_000
# With this many keys, most requests find neither the key nor its value in the cache.
MANY_KEYS = 1_000_000
# The size of collections that commands read. Members and fields are chosen at random from this many.
MEMBER_COUNT = 200_000
CHANNEL = "bench"
SCRIPT = "return redis.call('GET', KEYS[1])"
COUNTER_SCRIPT = "local count = redis.call('INCR', KEYS[1]) redis.call('PEXPIRE', KEYS[1], ARGV[1]) return count"
# There are so many small hashes, and each has so many fields.
FIELD_COUNT = 300
LONG_STRING_COUNT = 2000
LONG_STRING = "x" * 16384
FULL_CACHE = "full-cache"
PAGE_COUNT = 20_000
PAGE = "x" * 1000
SESSION_COUNT = 20_000
# It comes as text with each request.
LIMITER_SCRIPT = (
    "local count = redis.call('INCR', KEYS[1]) if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end "
    "return count"
)
RENEWAL_SCRIPT = "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('EXPIRE', KEYS[1], 3600)"


@attrs.frozen
class Case:
    """One measurement with redis-benchmark, or with measure.py if `commands_per_transaction` is not 0.

    words        the command; __rand_int__ stands for a random number below `range`, in twelve digits
    requests     the number of requests; redis-server needs up to a second for them
    data         the name of the data in the server (datasets.py)
    consumes     each request removes one element of the data, so it is created again before every run
    database     the index of the database; many keys are in one of their own
    subscribers  the number of clients that subscribe to CHANNEL and read all messages
    setup        the name of the servers' settings (servers.py); empty for the usual ones
    after        unless None, measure.py sends each request together with this one, or alone if this is empty
    """

    label: str
    words: tuple[str, ...]
    clients: int
    pipeline: int
    requests: int
    data: str
    consumes: bool = False
    range: int = KEY_COUNT
    subscribers: int = 0
    commands_per_transaction: int = 0
    database: int = 0
    setup: str = ""
    after: tuple[str, ...] | None = None

    @property
    def name(self) -> str:
        """Return the name for tables and files, such as `GET -c 50 -P 16`."""
        return f"{self.label} -c {self.clients} -P {self.pipeline}"


_USUAL_CLIENTS = 50
# For GET and SET: clients, pipeline depth, requests.
_SHAPES = (
    (50, 1, 100_000),
    (50, 16, 800_000),
    (50, 128, 1_500_000),
    (1, 1, 30_000),
    (500, 1, 100_000),
)
_STRINGS = {"SET": "SET key:__rand_int__ xxx", "GET": "GET key:__rand_int__"}
_EVALSHA = f"EVALSHA {hashlib.sha1(SCRIPT.encode()).hexdigest()} 1 key:__rand_int__"
# Label, command, data, `consumes`, range of random numbers, requests with pipeline depths 16 and 1.
_COMMANDS = (
    ("INCR", "INCR counter:__rand_int__", "nothing", False, KEY_COUNT, 800_000, 100_000),
    ("MSET 10", "MSET" + " key:__rand_int__ xxx" * 10, "nothing", False, KEY_COUNT, 150_000, 60_000),
    ("SETBIT", "SETBIT bits:__rand_int__ 1000 1", "nothing", False, KEY_COUNT, 800_000, 100_000),
    ("PFADD", "PFADD sketch element:__rand_int__", "nothing", False, MEMBER_COUNT, 600_000, 100_000),
    ("LPUSH", "LPUSH list xxx", "empty-list", True, KEY_COUNT, 800_000, 100_000),
    ("LPOP", "LPOP list", "list", True, KEY_COUNT, 800_000, 100_000),
    ("LRANGE 100", "LRANGE range-list 0 99", "range-list", False, KEY_COUNT, 80_000, 50_000),
    ("LRANGE 600", "LRANGE range-list 0 599", "range-list", False, KEY_COUNT, 15_000, 12_000),
    ("SADD", "SADD set member:__rand_int__", "nothing", False, MEMBER_COUNT, 800_000, 100_000),
    ("SPOP", "SPOP pop-set", "pop-set", True, KEY_COUNT, 600_000, 100_000),
    ("HSET", "HSET hash field:__rand_int__ xxx", "hash", False, MEMBER_COUNT, 800_000, 100_000),
    ("HGET", "HGET hash field:__rand_int__", "hash", False, MEMBER_COUNT, 800_000, 100_000),
    ("ZADD", "ZADD zset __rand_int__ member:__rand_int__", "zset", False, MEMBER_COUNT, 300_000, 100_000),
    ("ZRANGE 10", "ZRANGE zset 100000 100009", "zset", False, MEMBER_COUNT, 300_000, 80_000),
    ("ZRANK", "ZRANK zset member:__rand_int__", "zset", False, MEMBER_COUNT, 500_000, 100_000),
    ("XADD", "XADD log * field xxx", "empty-stream", True, KEY_COUNT, 400_000, 100_000),
    ("XRANGE 10", "XRANGE stream __rand_int__ + COUNT 10", "stream", False, MEMBER_COUNT, 150_000, 60_000),
    ("EVALSHA", _EVALSHA, "script", False, KEY_COUNT, 200_000, 80_000),
    ("GEOSEARCH", "GEOSEARCH geo FROMLONLAT 10.5 47.5 BYRADIUS 20 km", "geo", False, KEY_COUNT, 30_000, 25_000),
)
# For SET with an append-only file: the setup, requests with pipeline depths 16 and 1.
_SYNCS = (("everysec", 800_000, 100_000), ("always", 400_000, 40_000))
# For the libraries of scripts: label, script, requests. The argument of each script is 1 KB of JSON.
_LIBRARY_SCRIPTS = (
    ("cjson", "return #cjson.encode(cjson.decode(ARGV[1]))", 25_000),
    ("cmsgpack", "return cmsgpack.unpack(cmsgpack.pack({id = 12, name = 'job', tags = {1, 2, 3}})).id", 100_000),
    ("struct", "return (struct.unpack('>I4Hd', struct.pack('>I4Hd', 1, 7, 1.5)))", 150_000),
    ("bit", "local n = 1 for i = 1, 10 do n = bit.bxor(n, bit.lshift(n, i)) end return n", 150_000),
)
_DOCUMENT = json.dumps({f"field{index}": [index, "some text here", index * 1.25, {"a": True}] for index in range(20)})
# The setups that SET and GET are measured with.
_OTHER_SETUPS = ("lru", "acl", "tls")
# For PUBLISH: subscribers, requests with pipeline depths 16 and 1.
_SUBSCRIBERS = ((1, 400_000, 80_000), (100, 16_000, 8_000), (1000, 1_600, 800))


# Keys have 14 bytes. Values have 32, and differ from the ones that they replace.
_VALUE = "value:00000000000000__rand_int__"
_SET = f"SET k:__rand_int__ {_VALUE}"
_SET_EX = f"{_SET} EX 3600"
_GET = "GET k:__rand_int__"
_COUNT = f"EVALSHA {hashlib.sha1(COUNTER_SCRIPT.encode()).hexdigest()} 1 c:__rand_int__ 600000"
# Label, command, setup, data, range of random numbers, pipeline depth, requests.
_LEADING = (
    ("SET 32 B", _SET, "", "values", KEY_COUNT, 16, 200_000),
    ("GET 32 B", _GET, "", "values", KEY_COUNT, 16, 240_000),
    ("SET EX", _SET_EX, "", "expiring", KEY_COUNT, 16, 160_000),
    ("GET with TTL", _GET, "", "expiring", KEY_COUNT, 16, 240_000),
    ("SET EX cluster", _SET_EX, "cluster", "expiring", KEY_COUNT, 16, 120_000),
    ("GET cluster", _GET, "cluster", "expiring", KEY_COUNT, 16, 200_000),
    ("SET EX at 50mb", _SET_EX, FULL_CACHE, "too-many", 10 * MANY_KEYS, 16, 80_000),
    ("SET EX replica", _SET_EX, "replica", "expiring", KEY_COUNT, 16, 100_000),
    ("HSET in 300", f"HSET h:__rand_int__ field:__rand_int__ {_VALUE}", "", "hashes", FIELD_COUNT, 16, 100_000),
    ("ZADD scores", "ZADD zset __rand_int__ member:__rand_int__", "", "zset", MEMBER_COUNT, 16, 100_000),
    ("ZRANGE top 50", "ZRANGE zset 0 49 WITHSCORES", "", "zset", MEMBER_COUNT, 16, 24_000),
    ("INCR script", _COUNT, "", "counters", KEY_COUNT, 16, 80_000),
    ("SET 16 KB", f"SET k:__rand_int__ {LONG_STRING}", "", "long-strings", LONG_STRING_COUNT, 4, 24_000),
)
_RENEW = f"EVALSHA {hashlib.sha1(RENEWAL_SCRIPT.encode()).hexdigest()} 1 lease:__rand_int__ owner"
# Similar work with other commands and sizes. The training of a tuned build must not use these cases.
_HELD_OUT = (
    ("SETEX 1 KB", f"SETEX page:__rand_int__ 3600 {PAGE}", "", "pages", PAGE_COUNT, 16, 100_000),
    ("SET EX 2 KB file", f"SET page:__rand_int__ {2 * PAGE} EX 3600", "everysec", "pages", PAGE_COUNT, 4, 100_000),
    ("GET 1 KB", "GET page:__rand_int__", "", "pages", PAGE_COUNT, 16, 120_000),
    ("MGET 10", "MGET" + " k:__rand_int__" * 10, "", "expiring", KEY_COUNT, 16, 40_000),
    ("GETEX", "GETEX k:__rand_int__ EX 3600", "", "expiring", KEY_COUNT, 16, 120_000),
    ("EXISTS cluster", "EXISTS k:__rand_int__", "cluster", "expiring", KEY_COUNT, 16, 200_000),
    ("PEXPIRE cluster", "PEXPIRE k:__rand_int__ 3600000", "cluster", "expiring", KEY_COUNT, 16, 120_000),
    ("HGETALL of 10", "HGETALL session:__rand_int__", "", "sessions", SESSION_COUNT, 16, 60_000),
    ("HINCRBY replica", "HINCRBY session:__rand_int__ visits 1", "replica", "sessions", SESSION_COUNT, 16, 100_000),
    ("SISMEMBER", "SISMEMBER pop-set member:__rand_int__", "", "pop-set", MEMBER_COUNT, 16, 200_000),
    ("ZINCRBY", "ZINCRBY zset 2.5 member:__rand_int__", "", "zset", MEMBER_COUNT, 16, 80_000),
    ("ZRANGEBYSCORE 10", "ZRANGEBYSCORE zset __rand_int__ +inf LIMIT 0 10", "", "zset", MEMBER_COUNT, 16, 60_000),
    ("rate limiter", f'EVAL "{LIMITER_SCRIPT}" 1 rate:__rand_int__ 60000', "", "counters", KEY_COUNT, 16, 80_000),
    ("renewal script", _RENEW, "", "leases", KEY_COUNT, 16, 80_000),
)


def leading_cases(scale: float) -> list[Case]:
    """Return the cases that resemble the work of applications, with `scale` times the usual number of requests."""
    return _application_cases(_LEADING, scale)


def held_out_cases(scale: float) -> list[Case]:
    """Return cases like the leading ones, which show what a tuned build does with work that it is not trained on."""
    return _application_cases(_HELD_OUT, scale)


def _application_cases(rows: Iterable[tuple[str, str, str, str, int, int, int]], scale: float) -> list[Case]:
    return [
        Case(label, tuple(split(text)), 50, depth, max(10_000, int(count * scale)), data, range=range_, setup=setup)
        for label, text, setup, data, range_, depth, count in rows
    ]


def standard_cases(scale: float) -> list[Case]:
    """Return the cases for single commands and settings, with `scale` times the usual number of requests."""
    cases = [
        Case(label, tuple(command.split()), clients, pipeline, max(10_000, int(requests * scale)), "strings")
        for clients, pipeline, requests in _SHAPES
        for label, command in _STRINGS.items()
    ]
    # Many keys and other settings matter most with many clients.
    usual = [case for case in cases if case.clients == _USUAL_CLIENTS]
    cases += [
        attrs.evolve(case, label=f"{case.label} 1M", data="many-strings", range=MANY_KEYS, database=1) for case in usual
    ]
    for label, command, data, consumes, range_, deep, shallow in _COMMANDS:
        for pipeline, requests in ((16, deep), (1, shallow)):
            scaled = max(min(requests, 10_000), int(requests * scale))
            cases.append(Case(label, tuple(command.split()), 50, pipeline, scaled, data, consumes, range_))
    for label, script, requests in _LIBRARY_SCRIPTS:
        scaled = max(2_000, int(requests * scale))
        cases.append(Case(f"EVAL {label}", ("EVAL", script, "0", _DOCUMENT), 50, 16, scaled, "nothing"))
    cases += _publishing_cases(scale)
    for pipeline, requests in ((16, 150_000), (1, 60_000)):
        words = tuple(_STRINGS["SET"].split())
        scaled = max(2_000, int(requests * scale))
        cases.append(Case("MULTI 10 SET", words, 50, pipeline, scaled, "strings", commands_per_transaction=10))
    for policy, deep, shallow in _SYNCS:
        for pipeline, requests in ((16, deep), (1, shallow)):
            words = tuple(_STRINGS["SET"].split())
            scaled = max(10_000, int(requests * scale))
            cases.append(Case(f"SET {policy}", words, 50, pipeline, scaled, "strings", setup=policy))
    for setup in _OTHER_SETUPS:
        cases += [attrs.evolve(case, label=f"{case.label} {setup}", setup=setup) for case in usual]
    words = tuple(_STRINGS["SET"].split())
    scaled = max(10_000, int(800_000 * scale))
    cases.append(Case("SET evicting", words, 50, 16, scaled, "nothing", range=MANY_KEYS, setup="evicting"))
    return cases


def _publishing_cases(scale: float) -> list[Case]:
    """Return the cases for PUBLISH of a hundred bytes."""
    words = ("PUBLISH", CHANNEL, "x" * 100)
    return [
        Case(
            f"PUBLISH to {subscribers}",
            words,
            50,
            pipeline,
            max(800, int(requests * scale)),
            "nothing",
            subscribers=subscribers,
        )
        for subscribers, deep, shallow in _SUBSCRIBERS
        for pipeline, requests in ((16, deep), (1, shallow))
    ]


def history_cases(scale: float) -> list[Case]:
    """Return writes to a cluster node with an append-only file. Its history costs most if each burst has one write."""
    words = tuple(_STRINGS["SET"].split())
    return [
        Case("SET", words, clients, pipeline, int(requests * scale), "nothing", setup="cluster")
        for clients, pipeline, requests in ((1, 1, 30_000), (50, 1, 100_000), (50, 16, 800_000))
    ]
