"""Random histories of a primary with files and a replica, compared with a model.

The model is a node that gets the same commands, but never stores, loads or replicates anything. All nodes are changed
and read by commands only.
"""

import contextlib
import errno
import itertools
import random
import re

import pytest

from tests.differential.families import FAMILIES, mixture
from tests.differential.harness.generator import Generator
from tests.support.amount import scaled
from tests.support.node import START_MS, TestNode
from tests.support.scripted_node import ScriptedWorld
from tests.support.value_samples import ALL_MAKERS, QUESTIONS, document_change, requests_for
from trivet_node.persistence.aof import WAITS_FOR_BASE
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

STEPS = 120
# The generated commands for HyperLogLogs are slow when interpreted.
FAST_FAMILIES = [family for family in FAMILIES if family.name != "hyperloglogs"]
DISK_ERRORS = ("write_error", "sync_error", "directory_error")
KEYS = [b"k0", b"k1", b"k2", b"k3"]
LEFT_OUT = {
    # Their effects depend on chance, or on an order of elements or a layout of a stream that loading may change.
    *(b"SPOP", b"SORT", b"~"),
    # All commands run in transactions.
    *(b"MULTI", b"EXEC", b"DISCARD", b"WATCH", b"RESET"),
    # It only reads, and takes long.
    b"LCS",
}
# Neither the replication stream nor a base file of commands has these fields of XINFO, as in Redis.
NOT_KEPT = (b"seen-time", b"active-time", b"entries-read", b"lag", b"radix-tree-keys", b"radix-tree-nodes")
LONG_STRING_CHANGES = (
    *("SETRANGE long 70000 x", "BITFIELD long INCRBY u8 0 5", "BITFIELD long INCRBY u8 #66000 1"),
    *("APPEND long y", "MOVE long 0", "MOVE long 1", "SELECT 0", "SELECT 1", "FLUSHDB", "SWAPDB 0 1"),
)


def is_usable(request):
    words = [word.upper().partition(b"\0")[0] for word in request]
    if words[0] == b"XREADGROUP":
        # As in Redis 7.0, reading pending entries again is not propagated.
        return words[-3::2] == [b"STREAMS", b">"]
    return LEFT_OUT.isdisjoint(words)


def contents(node):
    """Return all keys that have not expired, and the libraries."""
    client = node.connect()
    found = {"libraries": sorted(client.run("FUNCTION LIST WITHCODE"))}
    for name in client.info("keyspace"):
        client.call("SELECT", name.removeprefix("db"))
        for key in client.run("KEYS *"):
            kind = client.call("TYPE", key)
            if kind == b"none":
                # The last field of a hash has expired.
                continue
            value = client.call(*QUESTIONS[kind](key))
            if kind == b"hash":
                if not value:
                    continue
                times = client.call("HPEXPIRETIME", key, "FIELDS", len(value) // 2, *value[::2])
                value = list(zip(value[::2], value[1::2], times, strict=True))
            elif kind == b"zset":
                value[1::2] = map(float, value[1::2])
            value = sorted(value) if kind in (b"hash", b"set") else kept_fields(value)
            found[name, key] = (kind, client.call("PEXPIRETIME", key), value)
    node.disconnect(client)
    return found


def kept_fields(reply):
    if not isinstance(reply, list):
        return reply
    return [kept_fields(item) for before, item in itertools.pairwise([None, *reply]) if before not in NOT_KEPT]


class History:
    """Each method in RULES is one step."""

    def __init__(self, world):
        self.world = world
        self.rng = random.Random(world.seed)
        self.generator = Generator(world.seed, START_MS, mixture(world.seed, FAST_FAMILIES))
        self.model = TestNode()
        self.primary = world.start(**self.settings())
        self.replica = world.start(self.primary, **self.settings())
        self.nodes = (self.primary, self.replica)
        for node in self.nodes:
            # A rewrite or a full synchronization lasts for some steps.
            node.job_piece_ms = 10

    def run(self):
        for rule in self.rng.choices(list(RULES), list(RULES.values()), k=STEPS):
            rule(self)
        self.compare_replica()
        self.crash()

    def settings(self):
        return {
            "appendfsync": self.rng.choice(("everysec", "no")),
            "aof_use_rdb_preamble": "yes" if self.rng.random() < 0.6 else "no",
            "aof_timestamp_enabled": "yes" if self.rng.random() < 0.3 else "no",
            "aof_history_seconds": 5 * (self.world.seed % 2),
            "replica_recovery_wait": 0,
            "rdbcompression": "no",
        }

    def send(self, *requests):
        """Run a transaction, in which no command blocks. The model runs it unless the primary refuses it."""
        data = b"".join(map(encode_request, [["SELECT", self.rng.choice("001")], ["MULTI"], *requests, ["EXEC"]]))
        if b"-MISCONF" not in self.primary.first.send(data):
            self.model.first.send(data)

    def compare(self, node):
        found, expected = contents(node), contents(self.model)
        for key in [*found, *expected]:
            assert found.get(key) == expected.get(key), key

    def status(self, field):
        return self.primary.info("persistence")[field]

    def write(self):
        for _ in range(12):
            requests = [self.generator.command() for _ in range(self.rng.choice((1, 1, 3)))]
            self.send(*filter(is_usable, requests))

    def create(self):
        key = self.rng.choice(KEYS)
        self.send(["DEL", key], *requests_for(self.rng, key, ALL_MAKERS))
        self.send(*[document_change(self.rng, each) for each in KEYS])

    def change_long_string(self):
        self.send(*[each.split() for each in self.rng.choices(LONG_STRING_CHANGES, k=8)])

    def run_scripts(self):
        name = f"f{self.rng.randrange(3)}"
        code = f"#!lua name={name}\nredis.register_function('{name}', function() return redis.call('incr', 'n') end)"
        self.send(self.rng.choice((["FUNCTION", "LOAD", code], ["FUNCTION", "DELETE", name])), ["FCALL", name, 0])

    def expire_soon(self):
        key, field, ttl_ms = self.rng.choice(KEYS), self.rng.choice("ab"), self.rng.randrange(1, 2000)
        self.send(["INCR", "n"], ["PFADD", "log", ttl_ms], ["HINCRBY", "h", field, 1])
        self.send(["PEXPIRE", self.rng.choice((key, "n")), ttl_ms], ["HPEXPIRE", "h", ttl_ms, "FIELDS", 1, field])

    def wait(self, milliseconds=None):
        milliseconds = milliseconds or self.rng.choice((1, 300, 1100))
        self.model.tick(milliseconds)
        self.world.advance(milliseconds)

    def switch(self):
        request = f"CONFIG SET appendonly {self.rng.choice(('yes', 'yes', 'no'))}"
        self.primary.first.run_all(self.rng.choice((request, f"MULTI\n{request}\nEXEC")))

    def start_rewrite(self):
        self.rng.choice((self.primary, self.primary, self.replica)).run("BGREWRITEAOF")

    def break_disk(self):
        node = self.rng.choice((self.primary, self.primary, self.replica))
        node.fails_after_rewrite = self.rng.random() < 0.3
        failing = self.rng.sample(DISK_ERRORS, self.rng.choice((0, 0, 1, 1, 2)))
        for name in DISK_ERRORS:
            setattr(node.storage, name, self.rng.choice((errno.EIO, errno.ENOSPC)) if name in failing else 0)

    def end_disk_errors(self):
        for node, name in itertools.product(self.nodes, DISK_ERRORS):
            setattr(node.storage, name, 0)
            node.fails_after_rewrite = False

    def mend_disk(self):
        """The primary must recover by itself. Return whether its append-only file is on."""
        self.end_disk_errors()
        for delay_ms in (1000, 1000, 1000, 3_600_000, *[1000] * 20):
            state = [self.status(f"aof_{each}") for each in ("last_write_status", "rewrite_scheduled")]
            # A crash during any rewrite but the first one loses nothing.
            if state == ["ok", "0"] and self.primary.server.aof.state != WAITS_FOR_BASE:
                # A write may still wait for a sync.
                self.world.run(2)
                return self.status("aof_enabled") == "1"
            self.wait(delay_ms)
            self.primary.finish_rewrite()
        raise AssertionError(self.primary.log())

    def cut_link(self):
        self.world.cut([self.primary], [self.replica])
        for each in self.replica.interface.connections():
            if each.getpeername()[0] == self.primary.address:
                each.reset()

    def repair_link(self):
        self.world.network.heal()

    def compare_replica(self):
        self.repair_link()
        self.mend_disk()
        self.replica.wait_for(self.primary)
        self.compare(self.replica)

    def crash_replica(self):
        """It loses its files, or any part of the last one."""
        self.end_disk_errors()
        path, data = self.replica.last_file()
        self.replica.storage.put(path, data[: max(0, len(data) - self.rng.choice((0, 0, self.rng.randrange(300))))])
        if self.rng.random() < 0.3:
            self.replica.storage.wipe()
        self.replica.restart(0, **self.settings())

    def restart(self, **settings):
        self.primary.kill()
        self.wait(self.rng.choice((1, 1500)))
        self.primary.restart(0, **self.settings(), **settings)
        self.compare(self.primary)

    def restart_from_snapshot(self):
        self.end_disk_errors()
        assert self.world.run_until(lambda: self.primary.run("SAVE") == b"OK", 10_000)
        self.primary.storage.remove("appendonlydir")
        self.restart(appendonly="yes" if self.rng.random() < 0.7 else "no")

    def crash(self):
        (self.restart if self.mend_disk() else self.restart_from_snapshot)()

    def crash_in_a_write(self):
        """The write counts as never acknowledged, so the model does not get it."""
        if not self.mend_disk():
            return
        self.cut_link()
        sizes = {path: len(data) for path, data in self.primary.storage.files().items() if path.endswith(".incr.aof")}
        value = self.rng.choice((self.generator.value(), encode_request(["DEL", "k0"]) * 9, b"\r\n#TS:1\r\n" * 9))
        requests = [["MULTI"], *[["SET", key, value] for key in KEYS[: self.rng.choice((1, 3))]], ["EXEC"]]
        self.primary.first.send(b"".join(map(encode_request, requests)))
        self.world.run(2)
        self.cut_link()
        files = self.primary.storage.files()
        (path,) = [path for path, size in sizes.items() if len(files.get(path, b"")) > size]
        commands = re.sub(rb"(#(after|crc):\S+\r\n)+\Z", b"", files[path])
        self.primary.storage.put(path, commands[: self.rng.randrange(sizes[path], len(commands))])
        self.restart()


RULES = {
    History.write: 20,
    History.create: 3,
    History.change_long_string: 6,
    History.run_scripts: 2,
    History.expire_soon: 6,
    History.wait: 8,
    History.switch: 4,
    History.start_rewrite: 6,
    History.break_disk: 4,
    History.cut_link: 2,
    History.repair_link: 4,
    History.compare_replica: 2,
    History.crash_replica: 2,
    History.restart_from_snapshot: 1,
    History.crash: 2,
    History.crash_in_a_write: 2,
}


@pytest.mark.parametrize("seed", range(scaled(3)))
def test_no_history_changes_the_data(seed):
    with contextlib.closing(ScriptedWorld(seed)) as world:
        History(world).run()
