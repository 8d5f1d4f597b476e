"""No iterator misses what exists all the time. The tags {b}, {c} and {a} are on the first, second and third shard."""

import math

import pytest

from tests.support.client_checks import calls_of, eventually, kill_clients
from tests.support.moving_slot import MovingSlot
from tests.support.processes import HOST, start_redis_server
from trivet_client import ServerError

pytestmark = pytest.mark.long


async def fill(client):
    keys = {b"{%b}%d" % (tag, number) for tag in (b"a", b"b", b"c") for number in range(60)}
    await client.mset_nonatomic(dict.fromkeys(keys, 1))
    return keys


async def take(scan, count):
    return {await anext(scan) for _ in range(count)}


@pytest.mark.parametrize(
    ("cluster", "how"),
    [pytest.param("redis", "move", marks=pytest.mark.release), ("trivet", "move"), ("trivet", "move_atomically")],
    indirect=["cluster"],
)
async def test_a_slot_moves_to_a_node_that_has_been_scanned(client, cluster, how):
    keys = await fill(client)
    scans = [client.scan_iter(count=10) for _ in range(3)]
    starts = [await take(scan, count) for scan, count in zip(scans, (30, 90, 140), strict=True)]
    with MovingSlot(cluster, b"a", cluster.primary_port(b"b")) as moving:
        getattr(moving, how)()
        for start, scan in zip(starts, scans, strict=True):
            assert start | {key async for key in scan} == keys


async def test_a_slot_is_half_moved(client, cluster):
    keys = await fill(client)
    early, late = client.scan_iter(count=10), client.scan_iter(count=10)
    start = await take(early, 130)
    with MovingSlot(cluster, b"a", cluster.primary_port(b"b")) as moving:
        moving.begin()
        moving.move_keys(*sorted(keys)[:30])
        assert start | {key async for key in early} == keys
        assert {key async for key in client.scan_iter()} == keys
        start = await take(late, 155)
        moving.finish()
        assert start | {key async for key in late} == keys


async def test_a_collection_moves(client, cluster):
    # Short names would be packed, and come in one step.
    names = {b"%070d" % number for number in range(100)}
    await client.sadd("{a}set", *names)
    await client.hset("{a}hash", mapping=dict.fromkeys(names, "v"))
    await client.zadd("{a}sorted", dict.fromkeys(names, 1.5))
    scans = [
        (client.sscan_iter("{a}set", count=10), names),
        (client.hscan_iter("{a}hash", count=10), {(name, b"v") for name in names}),
        (client.zscan_iter("{a}sorted", count=10), {(name, 1.5) for name in names}),
    ]
    starts = [await take(scan, 40) for scan, _ in scans]
    with MovingSlot(cluster, b"a") as moving:
        moving.begin()
        moving.move_keys(b"{a}set", b"{a}hash", b"{a}sorted")
        for start, (scan, expected) in zip(starts, scans, strict=True):
            assert start | {each async for each in scan} == expected


@pytest.mark.shells("asyncio", "sync")
@pytest.mark.parametrize("way", ["client", "pipeline", "transaction", "watch"])
async def test_a_loop_of_the_caller_misses_nothing_when_its_collection_moves(client, cluster, way):
    async def step(name, cursor):
        key = "{a}" + name
        if way == "client":
            return await getattr(client, name)(key, cursor, count=10)
        if way == "watch":
            async with client.watch(key) as watching:
                return await getattr(watching, name)(key, cursor, count=10)
        pipeline = client.pipeline(transaction=way == "transaction")
        getattr(pipeline, name)(key, cursor, count=10)
        return (await pipeline.execute())[0]

    async def advance(name, enough):
        while cursors.get(name) != 0 and len(found[name]) < enough:
            cursors[name], page = await step(name, cursors.get(name, 0))
            found[name] |= set(dict(page) if name == "zscan" else page)

    names = [b"%070d" % number for number in range(300)]
    await client.sadd("{a}sscan", *names)
    await client.hset("{a}hscan", mapping=dict.fromkeys(names, "v"))
    await client.zadd("{a}zscan", dict.fromkeys(names, 1.5))
    cursors, found = {}, {name: set() for name in ("sscan", "hscan", "zscan")}
    for name in found:
        await advance(name, 150)
    with MovingSlot(cluster, b"a") as moving:
        moving.move()
        for name in found:
            await advance(name, math.inf)
    assert [len(set(names) - each) for each in found.values()] == [0, 0, 0]


@pytest.mark.xfail(strict=True, reason="one number cannot tell which slots a scan has seen")
async def test_a_loop_over_scan_misses_no_key_when_a_slot_moves(client, cluster):
    keys = await fill(client)
    cursor, found = await client.scan(0, count=10_000)
    with MovingSlot(cluster, b"a", cluster.primary_port(b"b")) as moving:
        moving.move()
        while cursor:
            cursor, page = await client.scan(cursor, count=10_000)
            found += page
    assert set(found) == keys


async def test_a_loop_over_scan_misses_no_key_when_redis_restarts(shell, tmp_path):
    with start_redis_server(tmp_path) as server:
        async with shell.Client(HOST, server.port) as client:
            keys = await fill(client)
            cursor, found = await client.scan(0, count=90)
            server.call("SAVE")
            server.kill()
            server.start()
            while cursor:
                cursor, page = await client.scan(cursor)
                found += page
    assert set(found) == keys


async def test_a_new_connection_to_the_same_server_continues_the_scan(shell, server):
    async with shell.Client(*server.address) as client:
        keys = await fill(client)
        scan = client.scan_iter(count=10)
        start = await take(scan, 120)
        kill_clients(server.port, "TYPE", "normal")
        rest = {key async for key in scan}
        assert start | rest == keys
        assert rest != keys


async def test_a_cursor_stays_with_its_node(client, cluster):
    members = {b"%d!" % number for number in range(600)}
    await client.sadd("set", *members)
    replicas = client.with_options(read_from_replicas=True)
    await eventually(lambda: replicas.scard("set"), len(members))
    port = cluster.primary_port(b"set")
    before, steps, cursor, found = calls_of(port, "sscan"), 0, b"0", set()
    while not steps or cursor != b"0":
        cursor, page = await replicas.execute("SSCAN", "set", cursor, "COUNT", 50)
        steps, found = steps + 1, found | set(page)
    assert (found, calls_of(port, "sscan") - before) == (members, steps)


async def test_the_cursor_of_scan_leads_through_all_shards(client):
    keys, found, cursor = await fill(client), [], None
    while cursor != 0:
        cursor, page = await client.scan(cursor or 0, match="{*", count=20)
        found += page
    assert set(found) == keys
    with pytest.raises(ServerError, match="invalid cursor"):
        await client.scan(-1)
