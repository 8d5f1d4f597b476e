"""Random commands on hashes whose fields expire, compared with dicts.

redis-server 7.0 does not have these commands. A replica follows the stream, and must hold the same data in the end.
"""

import os
import random
from collections.abc import Callable
from typing import Any

import pytest

from tests.support.amount import scaled
from tests.support.node import START_MS
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.server.state import Server
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import Hash

SEED = int(os.environ.get("TRIVET_SEED", "0"))
STEPS = 800
KEYS = ("h", "g")
# With so many fields, a hash becomes a table under the settings below.
FIELDS = [f"f{number}" for number in range(12)]
PACKED_FIELDS = 6


class Model:
    """Hashes as dicts: field -> (value, expiry time or None)."""

    def __init__(self) -> None:
        self.now_ms = START_MS
        self.hashes: dict[str, dict[str, tuple[str, int | None]]] = {key: {} for key in KEYS}

    def live(self, key: str) -> dict[str, tuple[str, int | None]]:
        """Return the fields of a hash without expired ones."""
        fields = self.hashes[key]
        for field in [
            field for field, (_, expiry_ms) in fields.items() if expiry_ms is not None and expiry_ms < self.now_ms
        ]:
            del fields[field]
        return fields

    def expire(self, key: str, expiry_ms: int, condition: str, fields: list[str]) -> list[int]:
        return [self._expire_one(self.live(key), field, expiry_ms, condition) for field in fields]

    def _expire_one(self, known: dict[str, tuple[str, int | None]], field: str, expiry_ms: int, condition: str) -> int:
        if field not in known:
            return -2
        value, current = known[field]
        allowed = {
            "": True,
            "NX": current is None,
            "XX": current is not None,
            "GT": current is not None and expiry_ms > current,
            "LT": current is None or expiry_ms < current,
        }
        if not allowed[condition]:
            return 0
        if expiry_ms <= self.now_ms:
            del known[field]
            return 2
        known[field] = (value, expiry_ms)
        return 1


class Walk:
    """One random sequence of commands. Each reply of the primary is compared with the model."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.model = Model()
        self.primary, self.replica = ReplicationNode("p"), ReplicationNode("r")
        for node in (self.primary, self.replica):
            node.server.encoding_limits.hash_max_listpack_entries = PACKED_FIELDS
        self.link = synchronized(self.replica, self.primary)
        self.steps: list[Callable[[], None]] = [
            *(
                self.set,
                self.set,
                self.set_with_expiry,
                self.set_with_expiry,
                self.expire,
                self.expire,
                self.expire,
            ),
            *(self.persist, self.get_and_expire, self.get_and_delete, self.delete, self.increase, self.set_new),
            *(self.look, self.look, self.look, self.pass_time, self.pass_time),
            *(self.copy, self.rename, self.tick),
        ]

    def run(self) -> None:
        for _ in range(STEPS):
            self.rng.choice(self.steps)()
            if self.rng.random() < 0.1:
                self.link.pump()
                self.compare_what_clients_see(self.replica)

    def call(self, *words: str | int) -> Any:
        return as_text(self.primary.call(*[str(word) for word in words]))

    def key(self) -> str:
        return self.rng.choice(KEYS)

    def some_fields(self) -> list[str]:
        return self.rng.choices(FIELDS, k=self.rng.randint(1, 4))

    def expiry_ms(self) -> int:
        return self.model.now_ms + self.rng.choice((-5, 0, 1, 3, 10, 30, 100, 5000))

    def set(self) -> None:
        key, fields, value = self.key(), self.some_fields(), str(self.rng.randrange(100))
        known = self.model.live(key)
        created = len(set(fields) - set(known))
        known.update(dict.fromkeys(fields, (value, None)))
        assert self.call("HSET", key, *[word for field in fields for word in (field, value)]) == created

    def set_with_expiry(self) -> None:
        key, fields, value = self.key(), self.some_fields(), str(self.rng.randrange(100))
        condition, kept, expiry_ms = (
            self.rng.choice(("", "FNX", "FXX")),
            self.rng.random() < 0.3,
            self.expiry_ms(),
        )
        known = self.model.live(key)
        there = [field in known for field in fields]
        time = (
            ("KEEPTTL",)
            if kept
            else self.rng.choice((("PXAT", expiry_ms), ("PX", max(expiry_ms - self.model.now_ms, 0))))
        )
        reply = self.call(
            *("HSETEX", key, *([condition] if condition else []), *time, "FIELDS", len(fields)),
            *[word for field in fields for word in (field, value)],
        )
        if (condition == "FNX" and any(there)) or (condition == "FXX" and not all(there)):
            assert reply == 0
            return
        assert reply == 1
        for field in fields:
            known[field] = (value, known.get(field, ("", None))[1] if kept else expiry_ms)
            if not kept and expiry_ms <= self.model.now_ms:
                del known[field]

    def expire(self) -> None:
        key, fields, expiry_ms = self.key(), self.some_fields(), self.expiry_ms()
        condition = self.rng.choice(("", "", "NX", "XX", "GT", "LT"))
        expected = self.model.expire(key, expiry_ms, condition, fields)
        words = [condition] if condition else []
        assert self.call("HPEXPIREAT", key, expiry_ms, *words, "FIELDS", len(fields), *fields) == expected

    def persist(self) -> None:
        key, fields = self.key(), self.some_fields()
        known = self.model.live(key)
        expected = []
        for field in fields:
            expected.append(-2 if field not in known else -1 if known[field][1] is None else 1)
            if field in known:
                known[field] = (known[field][0], None)
        assert self.call("HPERSIST", key, "FIELDS", len(fields), *fields) == expected

    def get_and_expire(self) -> None:
        key, fields, left_ms = self.key(), self.some_fields(), self.rng.choice((0, 2, 50))
        known = self.model.live(key)
        expected = [known[field][0] if field in known else None for field in fields]
        self.model.expire(key, self.model.now_ms + left_ms, "", fields)
        assert self.call("HGETEX", key, "PX", left_ms, "FIELDS", len(fields), *fields) == expected

    def get_and_delete(self) -> None:
        key, fields = self.key(), self.some_fields()
        known = self.model.live(key)
        expected = [known.pop(field, (None, None))[0] for field in fields]
        assert self.call("HGETDEL", key, "FIELDS", len(fields), *fields) == expected

    def delete(self) -> None:
        key, fields = self.key(), self.some_fields()
        known = self.model.live(key)
        assert self.call("HDEL", key, *fields) == sum(known.pop(field, None) is not None for field in fields)

    def increase(self) -> None:
        key, field = self.key(), self.rng.choice(FIELDS)
        known = self.model.live(key)
        value, expiry_ms = known.get(field, ("0", None))
        known[field] = (str(int(value) + 3), expiry_ms)
        command = self.rng.choice(("HINCRBY", "HINCRBYFLOAT"))
        assert str(self.call(command, key, field, 3)) == known[field][0]

    def set_new(self) -> None:
        key, field = self.key(), self.rng.choice(FIELDS)
        known = self.model.live(key)
        assert self.call("HSETNX", key, field, "7") == int(field not in known)
        known.setdefault(field, ("7", None))

    def look(self) -> None:
        self.compare_what_clients_see(self.primary)

    def compare_what_clients_see(self, node: ReplicationNode) -> None:
        for key in KEYS:
            known = self.model.live(key)
            assert mapping(as_text(node.call("HGETALL", key))) == {field: value for field, (value, _) in known.items()}
            asked = ["HPEXPIRETIME", key, "FIELDS", str(len(FIELDS)), *FIELDS]
            times = [-2 if field not in known else known[field][1] or -1 for field in FIELDS]
            assert as_text(node.call(*asked)) == times
            assert as_text(node.call("HMGET", key, *FIELDS)) == [known.get(field, (None, None))[0] for field in FIELDS]
            assert mapping(as_text(node.call("HSCAN", key, "0", "COUNT", "100"))[1]).keys() == known.keys()
            assert sorted(as_text(node.call("HRANDFIELD", key, "100"))) == sorted(known)
            assert as_text(node.call("HLEN", key)) >= len(known)

    def pass_time(self) -> None:
        passed_ms = self.rng.choice((1, 2, 7, 40))
        self.model.now_ms += passed_ms
        for node in (self.primary, self.replica):
            node.advance(passed_ms)

    def tick(self) -> None:
        """Run active expiry. Then expired fields no longer count."""
        self.primary.tick(0)
        self.replica.tick(0)
        for key in KEYS:
            known = self.model.live(key)
            assert (self.call("HLEN", key), self.call("EXISTS", key)) == (len(known), int(bool(known)))
            value = self.primary.server.keyspace.database(0).find_raw(key.encode())
            expiring = any(expiry_ms is not None for _, expiry_ms in known.values())
            assert isinstance(value, ExpiringHash) == expiring
        check_followed(self.primary.server)

    def copy(self) -> None:
        self.tick()
        if self.call("COPY", "h", "g", "REPLACE"):
            self.model.hashes["g"] = dict(self.model.live("h"))

    def rename(self) -> None:
        self.tick()
        if self.model.live("g"):
            self.call("RENAME", "g", "h")
            self.model.hashes["h"], self.model.hashes["g"] = self.model.hashes["g"], {}


def as_text(reply: Any) -> Any:
    if isinstance(reply, list):
        return [as_text(item) for item in reply]
    return reply.decode() if isinstance(reply, bytes) else reply


def mapping(flat: list[str]) -> dict[str, str]:
    return dict(zip(flat[::2], flat[1::2], strict=True))


def check_followed(server: Server) -> None:
    """Check that a database tracks exactly the hashes with expiry times, each by its earliest one."""
    for database in server.keyspace.used_databases():
        expiring = {
            key: value.expiry_times.first_ms()
            for key, value in database.table.items()
            if isinstance(value, ExpiringHash)
        }
        assert len(database.field_expiry_times) == len(expiring)
        assert {key: database.field_expiry_times.get(key) for key in expiring} == expiring


def fields_of(node: ReplicationNode) -> dict[bytes, tuple[list[bytes], dict[bytes, int]]]:
    """Return every hash with its fields and their expiry times, including expired fields."""
    found = {}
    for key, value in node.server.keyspace.database(0).table.items():
        assert isinstance(value, (Hash, ExpiringHash))
        hashed = value if isinstance(value, Hash) else value.hash
        expiry_times = {} if isinstance(value, Hash) else {f: value.expiry_times.get(f) for f in hashed.fields()}
        found[key] = (sorted(hashed.pairs()), expiry_times)
    return found


@pytest.mark.long
@pytest.mark.parametrize("seed", range(SEED, SEED + scaled(1)))
def test_a_random_walk(seed: int) -> None:
    walk = Walk(seed)
    walk.run()
    walk.tick()
    walk.link.pump()
    assert fields_of(walk.replica) == fields_of(walk.primary)
    check_followed(walk.replica.server)
    # A replica that connects later receives the same data as a snapshot.
    other = ReplicationNode("s")
    other.server.encoding_limits.hash_max_listpack_entries = PACKED_FIELDS
    synchronized(other, walk.primary)
    assert fields_of(other) == fields_of(walk.primary)
    check_followed(other.server)
