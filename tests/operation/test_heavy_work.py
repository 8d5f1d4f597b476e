"""A cluster of `trivet up`, with its default timeouts, survives its own load at maxmemory.

With `pytest -s`, the test prints its figures.
"""

# ruff: noqa: T201

import contextlib
import itertools
import socket
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

import psutil
import pytest

from tests.operation.site import TIMEOUT_S, Site
from tests.support.amount import scaled
from tests.support.processes import read_replies, wait_until
from trivet_wire.connection import ErrorReply, encode_request
from trivet_wire.reply_parsing import info_fields
from trivet_wire.slots import key_slot

SECONDS = scaled(45)
pytestmark = [pytest.mark.release, pytest.mark.alone, pytest.mark.timeout(SECONDS + 900)]

MIB = 2**20
MAXMEMORY = 48 * MIB
MEMBERS = 20_000
GROWTH_MAX = 1.2
# Only keys with an expiry time are evicted, so the large collections stay. The test needs DEBUG for digests.
SETTINGS = {"maxmemory": MAXMEMORY, "maxmemory-policy": "volatile-lru", "enable-debug-command": "local"}
# It runs for longer than the sentinels wait for a node, and for less than `busy-reply-threshold`.
SLOW_SCRIPT = """
local function now() local time = redis.call('TIME') return time[1] + time[2] / 1e6 end
local start = now()
while now() - start < 3 do end
return redis.call('INCR', KEYS[1])
"""


def cache(tag, random):
    keys = [f"{tag}cache:{random.randrange(10**6)}" for _ in range(50)]
    writes = [("SET", key, random.randbytes(random.choice([100, 2000, 20_000])), "EX", 10**6) for key in keys]
    return writes + [("GET", key) for key in keys[:10]]


def short_lives(tag, random):
    names = [random.randrange(10**6) for _ in range(50)]
    keys = [("SET", f"{tag}lock:{name}", "x", "PX", 300) for name in names]
    return keys + [("HSETEX", f"{tag}leases", "PX", 300, "FIELDS", 1, name, "x") for name in names]


def changes(tag, random):
    requests = []
    for number in random.sample(range(MEMBERS), 20):
        requests += [
            ("ZINCRBY", f"{tag}zset", 1, f"member:{number}"),
            ("HINCRBY", f"{tag}hash", number, 1),
            ("LMOVE", f"{tag}list", f"{tag}list", "LEFT", "RIGHT"),
            ("XADD", f"{tag}stream", "MAXLEN", 2000, "*", "number", number),
        ]
    return requests


def whole_collections(tag, random):
    result = f"{tag}result"
    choices = [
        ("ZUNIONSTORE", result, 1, f"{tag}zset"),
        ("SUNIONSTORE", result, f"{tag}set"),
        ("SORT", f"{tag}list", "STORE", result),
        ("COPY", f"{tag}hash", result, "REPLACE"),
        ("HGETALL", f"{tag}hash"),
    ]
    return random.choices(choices, k=3)


def slow_script(tag, random):
    return [("EVAL", SLOW_SCRIPT, 1, f"{tag}scripts")]


# What each connection to a primary repeats, and its mean pause in seconds.
WORKS = [
    (cache, 0.05),
    (cache, 0.05),
    (short_lives, 0.05),
    (changes, 0.05),
    (whole_collections, 0.5),
    (slow_script, 20),
]


def send(connection, requests):
    connection.sendall(b"".join(map(encode_request, requests)))
    assert [reply for reply in read_replies(connection, len(requests)) if isinstance(reply, ErrorReply)] == []


def connect(node):
    return socket.create_connection((node.address.host, node.address.port), TIMEOUT_S)


def tag_of(primary):
    slots = primary.owned_slots()
    return next(f"{{{number}}}" for number in itertools.count() if key_slot(b"%d" % number) in slots)


def info(site, node):
    return info_fields(site.call(node.address, "INFO"))


def fill(site, primary):
    tag, random = tag_of(primary), Random(0)
    with connect(primary) as connection:
        for first in range(0, MEMBERS, 1000):
            numbers = range(first, first + 1000)
            requests = [
                ("ZADD", f"{tag}zset", *[word for number in numbers for word in (number, f"member:{number}")]),
                ("HSET", f"{tag}hash", *[word for number in numbers for word in (number, 0)]),
                ("SADD", f"{tag}set", *[f"member:{number}" for number in numbers]),
                ("RPUSH", f"{tag}list", *numbers),
            ]
            send(connection, requests)
        while info(site, primary)["evicted_keys"] == "0":
            send(connection, cache(tag, random))


def repeat(primary, number, ends):
    """Run one of WORKS until `ends` is set. Return the number of requests."""
    work, pause_s = WORKS[number]
    tag = tag_of(primary)
    random = Random(f"{tag}{number}")
    count = 0
    with connect(primary) as connection:
        while count == 0 or not ends.wait(random.uniform(0, 2 * pause_s)):
            requests = work(tag, random)
            send(connection, requests)
            count += len(requests)
    return count


def operate(site, nodes, ends):
    """Let the nodes rewrite their files in turn, and add a replica after the first round."""
    for turn, node in enumerate(itertools.cycle(nodes)):
        if turn == len(nodes):
            new = site.start_empty_node(
                *[word for name, value in SETTINGS.items() for word in (f"--{name}", str(value))]
            )
            primary = next(node.address for node in nodes if node.slots)
            site.trivet("cluster", "add-node", new, primary, "--replica-of", primary, "--yes")
        with connect(node) as connection:
            connection.sendall(encode_request(["BGREWRITEAOF"]))
            [reply] = read_replies(connection, 1)
        assert not isinstance(reply, ErrorReply) or "in progress" in str(reply)
        if ends.wait(SECONDS / 30) and turn >= len(nodes):
            return


def carry_work(site, nodes):
    """Return the resident memory of each node, for each second of the work."""
    primaries = [node for node in nodes if node.slots]
    processes = {node.address: psutil.Process(int(info(site, node)["process_id"])) for node in nodes}
    levels = {address: [] for address in processes}
    ends = threading.Event()
    with ThreadPoolExecutor(len(primaries) * len(WORKS) + 1) as pool:
        list(pool.map(lambda primary: fill(site, primary), primaries))
        clients = [pool.submit(repeat, primary, number, ends) for primary in primaries for number in range(len(WORKS))]
        operator = pool.submit(operate, site, nodes, ends)
        end_s = time.monotonic() + SECONDS
        try:
            while time.monotonic() < end_s and not any(task.done() for task in (*clients, operator)):
                time.sleep(1)
                for address, process in processes.items():
                    levels[address].append(process.memory_info().rss)
        finally:
            ends.set()
    print(f"{sum(client.result() for client in clients)} requests")
    operator.result()
    return levels


def make_room(site, primary):
    """Delete the short-lived data and some cached values, so that no expiry or eviction changes the digest."""
    tag = tag_of(primary)
    locks, cached = (site.call(primary.address, "KEYS", f"{tag}{kind}:*") for kind in ("lock", "cache"))
    site.call(primary.address, "DEL", f"{tag}leases", *locks, *cached[::10])


def equal_digests(site):
    """Return the digest of each node by its ID, or None if a replica differs from its primary."""
    digests = {node.id: site.call(node.address, "DEBUG", "DIGEST") for node in site.nodes()}
    return digests if all(digests[node.id] == digests[node.primary_id] for node in site.replicas()) else None


def test_a_cluster_survives_its_own_load(tmp_path):
    with contextlib.closing(Site(tmp_path)) as site:
        site.up("--port", 0, "--sentinel-port", 0, *[f"--set={name}={value}" for name, value in SETTINGS.items()])
        site.wait_until_settled()
        nodes, primaries = site.nodes(), [node.id for node in site.primaries()]
        levels = carry_work(site, nodes)
        peaks = {node.id: int(info(site, node)["used_memory_rss_peak"]) for node in nodes}

        for address, sizes in levels.items():
            # In the first third, the node still makes its one-time allocations.
            third = len(sizes) // 3
            middle, last = statistics.median(sizes[third:-third]), statistics.median(sizes[-third:])
            print(f"{address}: {middle / MIB:.0f} MB, then {last / MIB:.0f} MB, at most {max(sizes) / MIB:.0f} MB")
            assert last <= 1.1 * middle
            assert max(sizes) <= sizes[0] + 2 * MAXMEMORY
        assert all(int(info(site, node)["aof_rewrites"]) > 0 for node in nodes)

        site.wait_until_settled()
        assert len(site.replicas()) == len(primaries) + 1
        for primary in site.primaries():
            make_room(site, primary)
        before = wait_until(lambda: equal_digests(site), TIMEOUT_S, "the copies are equal")
        logs = "".join(path.read_text() for path in tmp_path.rglob("*log"))
        assert "+monitor" in logs
        assert [line for line in logs.splitlines() if "+try-failover" in line or "Traceback" in line] == []
        assert [node.id for node in site.primaries()] == primaries

        site.trivet("down", "--dir", site.folder)
        site.spare_nodes[0].kill()
        site.spare_nodes[0].start(TIMEOUT_S)
        site.up()
        site.wait_until_settled()
        for node in nodes:
            peak = int(info(site, node)["used_memory_rss_peak"])
            print(f"{node.address}: a peak of {peaks[node.id] / MIB:.0f} MB, and of {peak / MIB:.0f} MB to restart")
            assert peak <= GROWTH_MAX * peaks[node.id]
        assert equal_digests(site) == before
