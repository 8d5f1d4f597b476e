"""After any command, the running count of memory equals a recount, and no key is evicted below the limit."""

import random

import pytest

from tests.differential.families import FAMILIES, mixture
from tests.differential.harness.generator import CLIENTS, Generator
from tests.support.amount import scaled
from tests.support.node import START_MS, TestNode
from trivet_node.config.settings import Config
from trivet_node.server.memory.eviction import limited_bytes
from trivet_node.server.state import CHECK_MEMORY

_LIMIT = 150_000
# K is a key, V a text of any size, M many of them, J a JSON string, F a field, N a small number.
_TEMPLATES = {
    "string": "SET K V|SET K V PX 500|SET K N EX 100|APPEND K V|SETRANGE K N V|INCR K|SETBIT K 90000 1",
    "list": "RPUSH K M F|LPUSH K M F|LPUSH K V|LPOP K N|RPOP K N|LSET K N V|LSET K -1 V|LINSERT K AFTER F V|LREM K 0 F|"
    "LPOS K F|LTRIM K N -40|LMOVE K K LEFT RIGHT|SORT K ALPHA STORE K",
    "hash": "HSET K M|HSET K F V|HSET K F N|HDEL K F|HINCRBY K F N|HPEXPIRE K N FIELDS 2 F F|HPERSIST K FIELDS 1 F|"
    "HSETEX K PX 300 FIELDS 40 M|HSETEX K KEEPTTL FIELDS 1 F V|HGETEX K PX N FIELDS 1 F|HGETDEL K FIELDS 1 F|"
    "HGETEX K PERSIST FIELDS 1 F|HSETNX K F V|HINCRBYFLOAT K F 0.1|HGETALL K",
    "set": "SADD K M|SADD K N|SADD K F V|SPOP K N|SREM K F|SMOVE K K F|SUNIONSTORE K K K",
    "zset": "ZADD K N V N F|ZINCRBY K N V|ZPOPMIN K|ZREM K F|ZREMRANGEBYSCORE K N N|ZUNIONSTORE K 2 K K",
    "stream": "XADD K * M|XADD K 1-* F V|XADD K MAXLEN 3 1-* F V|XDEL K 1-1|XRANGE K - +|XGROUP CREATE K g 0 MKSTREAM|"
    "XREADGROUP GROUP g F STREAMS K >|XACK K g 1-0 1-2|XAUTOCLAIM K g F 0 0|XGROUP DELCONSUMER K g F|"
    "XACKDEL K g ACKED IDS 1 1-0|XDELEX K DELREF IDS 1 1-2|XTRIM K MAXLEN 1 DELREF|"
    "XREADGROUP GROUP g F CLAIM 0 STREAMS K >|XGROUP DESTROY K g",
    "json": "JSON.SET K $ []|JSON.SET K $ [] NX|JSON.ARRAPPEND K $ J J|JSON.ARRAPPEND K $ {}|"
    "JSON.SET K $[*].f J|JSON.SET K $[0] J|JSON.STRAPPEND K $[*] J|JSON.ARRPOP K|JSON.DEL K $[1]|JSON.GET K $..f",
}
_FOR_ANY_TYPE = "PEXPIRE K N|EXPIRE K 100|PERSIST K|RENAME K K|COPY K K REPLACE|UNLINK K|DUMP K|MOVE K 1"


def uneven_text(rng):
    return rng.randbytes(min(int(4 * rng.paretovariate(0.7)), 30_000))


def uneven_request(rng):
    kind = rng.choice(list(_TEMPLATES))
    template = rng.choice((_FOR_ANY_TYPE if rng.random() < 0.15 else _TEMPLATES[kind]).split("|"))
    makers = {
        "K": lambda: [rng.choice(["", "{tag}", "{tag}other"]) + kind],
        "V": lambda: [uneven_text(rng)],
        "M": lambda: [uneven_text(rng) for _ in range(80)],
        "J": lambda: [f'"{uneven_text(rng).hex()}"'],
        "F": lambda: [f"f{rng.randrange(3)}"],
        "N": lambda: [rng.randrange(100)],
    }
    return [argument for word in template.split() for argument in (makers[word]() if word in makers else [word])]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(max(len(FAMILIES), scaled(6))))
def test_every_command_keeps_the_count(seed):
    node = TestNode()
    generator = Generator(seed, START_MS, mixture(seed))
    node.call(*generator.limits())
    clients = [node.connect() for _ in range(CLIENTS)]
    for step in generator.steps(300):
        for request in step.requests:
            clients[step.client].send_request(*request)
            node.keyspace.check_invariants()


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(1)))
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "volatile-ttl"])
def test_uneven_values_are_evicted_or_refused_only_above_the_limit(policy, seed):
    rng = random.Random(f"{policy} {seed}")
    node = TestNode(Config(maxmemory=_LIMIT, maxmemory_policy=policy))
    server = node.server
    node.run("INFO")
    times_above = 0
    for _ in range(400):
        is_above = limited_bytes(server) > _LIMIT
        times_above += is_above
        assert server.checks & CHECK_MEMORY or not is_above
        evicted = server.stats.keys_evicted
        request = uneven_request(rng)
        is_refused = node.send_request(*request).startswith(b"-OOM")
        assert is_above or (server.stats.keys_evicted == evicted and not is_refused)
        node.keyspace.check_invariants()
        if rng.random() < 0.1:
            node.tick(rng.randrange(100))
            node.keyspace.check_invariants()
            assert limited_bytes(server) <= _LIMIT or server.memory.is_exhausted
        node.advance(rng.randrange(5))
    assert times_above != 0


@pytest.mark.long
@pytest.mark.parametrize(("command", "score"), [("SADD", []), ("ZADD", [1])])
def test_room_for_members_that_exist_already_counts(command, score):
    node = TestNode()
    members = [word for number in range(200) for word in (*score, f"m{number}")]
    assert [node.call(command, "k", *members * times) for times in (1, 60)] == [200, 0]
    node.keyspace.check_invariants()


def test_entries_for_a_blocked_consumer_count():
    node = TestNode(Config(maxmemory=_LIMIT))
    node.run("XGROUP CREATE s g 0 MKSTREAM")
    node.run("XGROUP CREATECONSUMER s g c")
    consumer = node.connect()
    assert consumer.run_all("XREADGROUP GROUP g c BLOCK 0 STREAMS s >") == []
    node.run("XADD s * f v")
    assert len(consumer.read()) == 1
    node.keyspace.check_invariants()
