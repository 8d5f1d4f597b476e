"""The memory of keys and values is counted exactly, whatever writing commands do with them."""

import random
from typing import Final

import pytest

from tests.support.amount import scaled
from tests.support.node import TestNode
from trivet_node.config.settings import Config
from trivet_node.keyspace.databases import new_staging_keyspace
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.keyspace.slot_migration import adopt_slots, drop_slots
from trivet_wire.slots import SLOT_COUNT

# K is a key, V a short text, L a long one, N a small number. Wrong types do no harm: the command fails.
_COMMANDS: Final = (
    """
SET K V|SET K L|SET K N|APPEND K V|APPEND K L|SETRANGE K N L|SETBIT K 9000 1|INCR K|GETDEL K|GETSET K V|DEL K|UNLINK K
RPUSH K V V V|LPUSH K L|LPOP K|RPOP K 2|LSET K 0 L|LINSERT K BEFORE V L|LTRIM K 0 2|LMOVE K K LEFT RIGHT|LREM K 0 V
HSET K V V V L|HSET K V V|HDEL K V|HINCRBY K V N|HEXPIRE K 100 FIELDS 1 V|HPERSIST K FIELDS 1 V|HEXPIRE K 0 FIELDS 1 V
SADD K V V N N|SADD K N|SADD K L|SREM K V|SPOP K|SMOVE K K V|SUNIONSTORE K K K|SINTERSTORE K K K
ZADD K N V N L|ZADD K N V|ZREM K V|ZPOPMIN K|ZUNIONSTORE K 2 K K|ZINCRBY K N V|ZRANGESTORE K K 0 -1
XADD K * V V|XTRIM K MAXLEN N|XGROUP CREATE K g 0|PFADD K V V|PFMERGE K K
RENAME K K|COPY K K REPLACE|MOVE K 1|EXPIRE K 100|PERSIST K|SWAPDB 0 1|FLUSHDB|RPUSH K V L V L V L
""".replace("\n", "|")
    .strip("|")
    .split("|")
)
_LARGE: Final = ("RPUSH", "SADD", "HSET", "ZADD")


def _filled(rng: random.Random, template: str) -> list[str]:
    texts = {
        "K": lambda: f"key:{rng.randrange(12)}",
        "V": lambda: f"v{rng.randrange(20)}",
        "L": lambda: "x" * rng.choice((65, 100, 700)),
        "N": lambda: str(rng.randrange(2000)),
    }
    return [texts[word]() if word in texts else word for word in template.split()]


def _large(rng: random.Random) -> list[str]:
    """Return a request that makes a small collection a large one."""
    name = rng.choice(_LARGE)
    pairs = [text for number in range(600) for text in (str(number), f"v{number}")]
    return [name, f"key:{rng.randrange(12)}", *pairs]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(5)))
def test_the_count_is_that_of_a_new_count(seed: int) -> None:
    rng = random.Random(seed)
    node = TestNode(Config(maxmemory=1 << 40))
    memory = node.keyspace.memory
    for _ in range(400):
        node.call(*(_large(rng) if rng.random() < 0.05 else _filled(rng, rng.choice(_COMMANDS))))
        if rng.random() < 0.05:
            node.tick(rng.choice((10, 200, 100_000)))
            node.keyspace.check_invariants()
    node.run("FLUSHALL")
    assert memory.data_bytes == 0


def test_a_loaded_snapshot_is_counted() -> None:
    node = TestNode(Config(maxmemory=1 << 40, enable_debug_command="yes"))
    node.run("SET text value")
    node.call("RPUSH", "list", *range(1000))
    assert node.run("DEBUG RELOAD") == b"OK"
    assert node.keyspace.memory.data_bytes > 0
    node.keyspace.check_invariants()


def test_slots_that_move_are_counted() -> None:
    keyspace = Keyspace(2, by_slot=True)
    staged = new_staging_keyspace(keyspace)
    for number in range(2000):
        keyspace.database(number % 2).put(b"old:%d" % number, b"v" * (number % 50))
        staged.database(0).put(b"new:%d" % number, bytearray(number % 50))
    slots = bytes([1] * (SLOT_COUNT // 2) + [0] * (SLOT_COUNT // 2))
    drop_slots(staged, bytes([1 - chosen for chosen in slots]))
    staged.check_invariants()
    adopt_slots(keyspace, staged, slots)
    keyspace.check_invariants()
    drop_slots(keyspace, slots)
    keyspace.check_invariants()
