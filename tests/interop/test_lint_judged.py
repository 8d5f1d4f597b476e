"""`trivet lint` objects exactly where three shards of Valkey refuse a request.

All keys are in three slots, each on its own shard. That is the worst assignment, so nothing works by luck of placement.
"""

import functools
import itertools
import random
from collections import Counter

import pytest

from tests.support.amount import scaled
from tests.support.linting import SETTINGS, is_refused, refusing_rules, send, three_shards_of_valkey
from tests.support.processes import require_redis_server
from trivet_client import Options
from trivet_deploy import LocalServer
from trivet_deploy.lint.linter import Linter
from trivet_deploy.lint.report import Report
from trivet_deploy.lint.rules import REFUSED, RULES
from trivet_deploy.lint.watch import Watch
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long

TAGS = (b"a", b"b", b"c")
# K is a key, V a value that looks like one, and P a pattern. MSETEX is missing: Valkey 9.1 checks only its first key.
COMMANDS = """
GET K; SET K V; HSET K V V; RPUSH K V V; EXPIRE K 100; OBJECT ENCODING K; MEMORY USAGE K; XINFO STREAM K; ECHO V;
XGROUP CREATE K V $ MKSTREAM; PUBLISH V V; SPUBLISH K V; MGET K K K; MSET K V K V; MSETNX K V K V; DEL K K; UNLINK K K;
EXISTS K K; TOUCH K K; RENAME K K; RENAMENX K K; COPY K K; COPY K K REPLACE DB 0; LCS K K; SMOVE K K V; SINTER K K;
SUNION K K; SDIFF K K; SINTERCARD 2 K K LIMIT 1; SINTERSTORE K K K; SUNIONSTORE K K; SDIFFSTORE K K; RPOPLPUSH K K;
LMOVE K K LEFT RIGHT; LMPOP 2 K K LEFT; ZMPOP 2 K K MIN; ZUNION 2 K K WEIGHTS 1 2; ZINTER 2 K K; ZDIFF 2 K K;
ZINTERCARD 2 K K; ZUNIONSTORE K 2 K K; ZINTERSTORE K 1 K WEIGHTS 1; ZDIFFSTORE K 1 K; ZRANGESTORE K K 0 1; PFCOUNT K K;
PFMERGE K K; BITOP AND K K K; GEOSEARCHSTORE K K FROMLONLAT 0 0 BYRADIUS 1 m; GEORADIUS K 0 0 1 m STORE K;
GEORADIUSBYMEMBER K V 1 m STOREDIST K; XREAD COUNT 1 STREAMS K K 0 0; XREADGROUP GROUP V V STREAMS K K 0 0;
BLPOP K K 0.001; BRPOP K K 0.001; BZPOPMIN K K 0.001; BLMOVE K K LEFT LEFT 0.001; BRPOPLPUSH K K 0.001;
BLMPOP 0.001 2 K K LEFT; BZMPOP 0.001 2 K K MAX; SORT K STORE K; SORT K BY P; SORT K LIMIT 0 1 GET # GET P ALPHA;
SORT_RO K BY P; SORT K BY nosort GET P; MOVE K 1; COPY K K DB 1; SWAPDB 1 2
""".split(";")  # noqa: SIM905 (a list would take eighty lines)
ALONE = ["SSUBSCRIBE K K", "SUNSUBSCRIBE K K", "SELECT 0", "SELECT 1"]
# Its arguments are commands, each behind its length.
BODY = """
local replies, at = {}, 1
while args[at] do
    replies[#replies + 1] = redis.pcall(unpack(args, at + 1, at + args[at]))
    at = at + args[at] + 1
end
return replies
"""
LIBRARY = f"#!lua name=judged\nredis.register_function('run', function(keys, args) {BODY} end)"
FIRST_LINES = ["", "", "", "#!lua\n", "#!lua flags=allow-cross-slot-keys\n", "#!lua flags=allow-oom,no-cluster\n"]


@functools.cache
def keys_of(tag):
    """The last two share the slot only by chance."""
    names = [(form % number for number in itertools.count()) for form in (b"user:%d", b"{}{b}%d")]
    lucky = [next(key for key in each if key_slot(key) == key_slot(tag)) for each in names]
    return [tag, b"{%s}" % tag, b"x:{%s}:{c}" % tag, b'{%s}" "\\\xff\n] ' % tag, b"}{%s}}" % tag, *lucky]


class Requests:
    def __init__(self, seed):
        self._random = random.Random(seed)

    def next(self):
        self._home, self._stray = self._random.choice(TAGS), self._random.choice([0, 0.1, 0.4])
        alone = [self._words(self._random.choice(COMMANDS + ALONE * 2))]
        return self._random.choice([alone, [self._script()], self._transaction()])

    def _tag(self):
        return self._random.choice(TAGS) if self._random.random() < self._stray else self._home

    def _words(self, template, tag=None):
        choice = self._random.choice
        makers = {
            "K": lambda: choice(keys_of(tag or self._tag())),
            "V": lambda: choice(keys_of(choice(TAGS))),
            "P": lambda: choice([b"{%s}*", b"w{%s}:*->f", b"*{%s}", b"?{%s}*", b"%s*", b"%s", b"{%s}"]) % self._tag(),
        }
        return [makers[word]() if word in makers else word for word in template.split()]

    def _commands(self, choices, most):
        return [self._words(self._random.choice(choices)) for _ in range(self._random.randint(0, most))]

    def _script(self):
        keys = self._words("K " * self._random.randint(0, 2))
        # Redis 7.0 refuses some blocking commands in scripts, and MONITOR then lacks them.
        templates = [each for each in [*COMMANDS, "SELECT 1"] if "0.001" not in each]
        # Each command has one slot. After one with several, a node of Valkey 9.1 also refuses later, correct scripts.
        commands = [
            self._words(each, self._tag()) for each in self._random.sample(templates, self._random.randint(0, 2))
        ]
        text = f"{self._random.choice(FIRST_LINES)}local args = ARGV {BODY}"
        head = self._random.choice([["EVAL", text], ["EVAL", text], ["FCALL", "run"]])
        return [*head, len(keys), *keys, *(word for each in commands for word in [len(each), *each])]

    def _transaction(self):
        watches = self._commands(["WATCH K", "WATCH K K"], 2)
        if self._random.random() < 0.1:
            return [*watches, ["UNWATCH"]]
        scripts = [self._script()] * (self._random.random() < 0.3)
        return [*watches, ["MULTI"], *self._commands(COMMANDS, 2), *scripts, ["EXEC"]]


@pytest.fixture(scope="module")
def shards():
    with three_shards_of_valkey() as ports:
        owners = {port for port in ports for tag in TAGS if send(port, [["EXISTS", tag]])[0] == 0}
        assert len(owners) == 3
        for port in ports:
            send(port, [["FUNCTION", "LOAD", LIBRARY]])
        yield ports


@pytest.mark.parametrize("program", ["trivet", pytest.param("redis-server", marks=pytest.mark.release)])
@pytest.mark.parametrize("seed", range(scaled(1)))
def test_random_requests(shards, seed, program):
    if program == "redis-server":
        require_redis_server()
    requests, seen = Requests(seed), Counter()
    with LocalServer(server=program, settings=SETTINGS) as single:
        address = single.servers[0].direct_address
        send(address.port, [["FUNCTION", "LOAD", LIBRARY]])
        for _ in range(500):
            request = requests.next()
            watch = Watch(linter := Linter(report := Report()), address, Options())
            send(address.port, request)
            watch.finish()
            linter.finish()
            assert bool(refusing_rules(report)) == is_refused(shards, request), (request, report.findings)
            assert report.gaps == report.notes == set()
            seen.update([each.rule for each in report.findings] or ["none"])
    assert seen.keys() >= {"same-slot-by-chance", *(rule.name for rule in RULES if rule.severity == REFUSED)}
    assert seen["none"] > 100
