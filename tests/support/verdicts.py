"""Runs `trivet cluster check` on servers of the kit, and gives them data, differences and load."""

import contextlib
import itertools
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import redis

from tests.support.commands import run_trivet
from tests.support.processes import HOST, wait_until
from trivet_wire.connection import ErrorReply

# The risks that all servers of tests have.
ACCEPTED = ("--ignore", "one-host", "--ignore", "no-persistence")
LATER_MS = 4_000_000_000_000
MANY = range(2500)
LIBRARY = "#!lua name=library\nredis.register_function('f', function() return 1 end)"
VALUE, EXPIRY, GROUPS = "different value", "different expiry time", "different consumer groups"
_PAIRS = " ".join(f"{n} {n}" for n in MANY)
_GROUP = "XADD $ 1-1 a b; XADD $ 2-1 a b; XGROUP CREATE $ g 0; XREADGROUP GROUP g c COUNT 1 STREAMS $ >"
# For each key: the commands that make it, those that change it on the replica, and what the check must say then.
CASES = {
    "missing": ("SET $ 1", "DEL $", "missing on the replica"),
    "missing-hash": ("HSET $ a 1", "DEL $", "missing on the replica"),
    "extra": ("DEL $", "SADD $ 1", "only on the replica"),
    "string": ("SET $ 1", "APPEND $ 0", VALUE),
    "type": ("SADD $ 1", "DEL $; ZADD $ 1 1", VALUE),
    "expiry": (f"SET $ 1 PXAT {LATER_MS}", f"PEXPIREAT $ {LATER_MS + 1}", EXPIRY),
    "no-expiry": (f"HSET $ a 1; PEXPIREAT $ {LATER_MS}", "PERSIST $", EXPIRY),
    "list": ("RPUSH $ a b", "LMOVE $ $ LEFT RIGHT", VALUE),
    "set": ("SADD $ a b", "SADD $ c", VALUE),
    "zset": ("ZADD $ 0.1 a inf b", "ZADD $ 0.2 a", VALUE),
    "hash": ("HSET $ a 1 b 2", "HDEL $ b", VALUE),
    "stream": ("XADD $ 1-1 a b", "DEL $; XADD $ 1-1 a c", VALUE),
    "last-id": ("XADD $ 1-1 a b", "XSETID $ 5-5", VALUE),
    "group": (_GROUP, "XGROUP SETID $ g 2-1", GROUPS),
    "owner": (_GROUP, "XCLAIM $ g other 0 1-1", GROUPS),
    "large-string": ("SETRANGE $ 600000 a", "SETRANGE $ 524288 b", VALUE),
    "large-list": (f"RPUSH $ {_PAIRS}", "LSET $ -1 x", VALUE),
    "large-set": (f"SADD $ {_PAIRS}", "SREM $ 7; SADD $ x", VALUE),
    "large-zset": (f"ZADD $ {_PAIRS}", "ZINCRBY $ 0.5 2400", VALUE),
    "large-hash": (f"HSET $ {_PAIRS}", "HSET $ x 1", VALUE),
    "large-stream": (
        "; ".join(f"XADD $ {n}-1 a {'x' * 60_000}" for n in range(1, 10)),
        "; ".join(["DEL $", *(f"XADD $ {n}-1 a {'xy'[n == 8] * 60_000}" for n in range(1, 10))]),
        VALUE,
    ),
    "same-members": ("SADD $ 1 2 3", f"SADD $ {'x' * 99}; SREM $ {'x' * 99}", None),
    "same-counts": ("PFADD $ a b", "PFCOUNT $", None),
}
FIELD_CASES = {"field-expiry": (f"HSET $ a 1 b 2; HPEXPIREAT $ {LATER_MS} FIELDS 1 a", "HPERSIST $ FIELDS 1 a", VALUE)}
JSON_CASES = {"json": ('JSON.SET $ . {"a":[1]}', "JSON.ARRAPPEND $ .a 2", VALUE)}
# Each of these keys changes in each turn of the load. `#` is the number of the turn.
HOT = (
    "INCR counter; SET lock 1 NX PX 5000; RPUSH queue # #; LPOP queue; HINCRBY large-hash 7 1; ZINCRBY large-zset 1 9; "
    "SET brief:# 1 PX 20; SADD members #; SPOP members; XADD events MAXLEN 20 * n #; "
    "XREADGROUP GROUP g c NOACK STREAMS events >; APPEND log x; SET session 1 PX 9000"
)
HOT_FIELDS = "; HSET fields # 1; HPEXPIRE fields 20 FIELDS 1 #"


class Verdict:
    def __init__(self, port, *arguments):
        done = run_trivet("cluster", "check", f"{HOST}:{port}", "--json", *ACCEPTED, *arguments)
        self.status, self.document = done.returncode, json.loads(done.stdout)
        self.rules = {finding["rule"] for finding in self.document["findings"]}
        self.text = "\n".join(finding["problem"] for finding in self.document["findings"])
        data = self.document.get("data", ())
        self.keys, self.pauses = (sum(each[name] for each in data) for name in ("keys", "pauses"))
        self.differences, self.skipped = (
            {(entry["database"], entry["key"]): entry["reason"] for each in data for entry in each[name]}
            for name in ("differences", "not_compared")
        )


def server_of(group, node):
    return next(server for server in group.servers if server.address.port == node.port)


def pair_of(group):
    """Return the primary and the replica of a LocalSentinels."""
    return [server_of(group, node) for node in sorted(group.nodes, key=lambda node: node.role)]


def run(server, commands, key=""):
    requests = [[key if word == "$" else word for word in command.split()] for command in commands.split(";")]
    return server.call_all(*requests, timeout_s=30)


def catch_up(primary, replica):
    offset = primary.call("ROLE")[1]
    wait_until(lambda: replica.call("ROLE")[4] >= offset, 30, "the replica has caught up")


def tamper(replica, commands, key=""):
    """Change a replica's data, but not its position."""
    run(replica, f"CONFIG SET replica-read-only no; {commands}; CONFIG SET replica-read-only yes", key)


def assert_names_each_difference(group, cases):
    primary, replica = pair_of(group)
    for key, (commands, _, _) in cases.items():
        run(primary, commands, key)
    run(primary, "SELECT 3; SET string 1")
    primary.call("FUNCTION", "LOAD", LIBRARY)
    equal = Verdict(group.sentinels[0][1], "--data")
    assert (equal.text, equal.status, equal.keys, equal.pauses) == ("", 0, len(cases), 0), equal.document

    for key, (_, commands, _) in cases.items():
        tamper(replica, commands, key)
    tamper(replica, "FUNCTION FLUSH; SELECT 3; INCR string; SELECT 9; SET string 1")
    found = Verdict(group.sentinels[0][1], "--data")
    others = {(0, None): "different functions", (3, "string"): VALUE, (9, "string"): "only on the replica"}
    assert found.differences == {(0, key): how for key, (_, _, how) in cases.items() if how} | others, found.text
    assert (found.status, found.rules) == (2, {"copies-differ"}), found.text


@contextlib.contextmanager
def meanwhile(step, interval_s):
    """Call `step` with 0, 1, 2 and so on in a thread, until the block ends."""
    has_ended = threading.Event()

    def repeat():
        for turn in itertools.count():
            step(turn)
            if has_ended.wait(interval_s):
                return

    with ThreadPoolExecutor(1) as pool:
        work = pool.submit(repeat)
        try:
            yield
        finally:
            has_ended.set()
        work.result()


@contextlib.contextmanager
def writing(primary, commands, interval_s):
    """Repeat the commands during the block. Every second turn releases the lock, so it often has its old value."""

    def write(turn):
        with client.pipeline(transaction=False) as pipeline:
            for command in (commands.replace("#", str(turn)) + "; DEL lock" * (turn % 2)).split(";"):
                pipeline.execute_command(*command.split())
            pipeline.execute()

    with redis.Redis(HOST, primary.address.port, socket_timeout=30) as client, meanwhile(write, interval_s):
        yield


def prepare_hot_keys(primary, replica):
    """Make the keys of HOT, and return what the check must find: a hot key, a part of one, and a key at rest."""
    for key in ("large-hash", "large-zset", "string"):
        run(primary, CASES[key][0], key)
    run(primary, "XGROUP CREATE events g 0 MKSTREAM; SET counter 5")
    catch_up(primary, replica)
    if b"replication_mode:sync" in replica.call("INFO", "replication"):
        # A member accepts no writes of its own.
        return {}
    tamper(replica, "DECR counter; HSET large-hash 8 x; SET string 2")
    return {(0, key): VALUE for key in ("counter", "large-hash", "string")}


def store_keys(group):
    """Write keys to all shards, some of them with a time to live, and return them when the replicas have them."""
    keys = [f"key:{number}" for number in range(12)]
    for number, key in enumerate(keys):
        _primary_of(group, key).call_all(
            ("SET", key, key, *(("EX", 3000) * (number % 2))), ("WAIT", 1, 20_000), timeout_s=30
        )
    return keys


def wait_until_served(group, keys, timeout_s=60):
    """Wait until some node takes a write for each key, and assert that it still has the key."""
    deadline_s = time.monotonic() + timeout_s
    for key in keys:
        while not (values := list(replies_of_nodes(group, "SET", key, key, "XX", "KEEPTTL", "GET"))):
            assert time.monotonic() < deadline_s, f"no node takes a write of {key}"
            time.sleep(0.5)
        assert values == [key.encode()], f"{key} is lost"


def replies_of_nodes(group, *request):
    """Send a request to each running node, and yield the replies that are no errors."""
    for server in group.servers:
        if not server.is_sentinel and server.state == "running":
            with contextlib.suppress(OSError, ErrorReply):
                yield server.call(*request)


def _primary_of(group, key):
    return server_of(group, group.primary_of(key) if hasattr(group, "primary_of") else group.primary)
