"""The typed commands that go to all primaries or to all nodes."""

import hashlib
import socket
from contextlib import ExitStack

import pytest

from tests.client.commands.samples import KEYS_OF_ALL_SHARDS, A, B, C
from tests.support.processes import HOST, read_replies, wait_until
from tests.support.servers import info
from trivet_client.results import User

pytestmark = pytest.mark.long


async def test_keys_of_all_shards(client, check):
    for flush in (client.flushall, client.flushdb):
        for key in KEYS_OF_ALL_SHARDS:
            await client.set(key, 1)
        await check(client.dbsize(), 3)
        await check(client.keys("[ab]"), lambda keys: sorted(keys) == [check.text(b"a"), check.text(b"b")])
        await check(flush(asynchronous=True), None)
        await check(client.randomkey(), None)
    await client.set(A, 1)
    await check(client.randomkey(), A)
    slot = await client.cluster_keyslot(A)
    await check(client.cluster_countkeysinslot(slot), 1)
    await check(client.cluster_get_keys_in_slot(slot, 5), [A])


async def test_subscribers_of_all_nodes(client, c, check, cluster):
    with ExitStack() as stack:
        for port in (cluster.primary_port(A), cluster.replica_port(A)):
            # Unless they are bound, connections to different nodes can have the same address.
            subscriber = stack.enter_context(socket.create_connection((HOST, port), source_address=(HOST, 0)))
            subscriber.sendall(b"SUBSCRIBE %b\r\nSSUBSCRIBE %b\r\nPSUBSCRIBE x*\r\n" % (A, B))
            read_replies(subscriber, 3)
        await check(client.pubsub_channels("{k}*"), [A])
        await check(client.pubsub_shardchannels(), [B])
        await check(client.pubsub_numsub(A, B), {A: 2, B: 0})
        await check(client.pubsub_shardnumsub(A, B), {A: 0, B: 2})
        await check(client.pubsub_numpat(), 2)
        await check(c.publish(C, "nobody listens"), 0)
        await check(c.spublish(B, "news"), 1)
        await check(client.client_kill_filter(_type="pubsub", addr=f"{HOST}:{subscriber.getsockname()[1]}"), 1)
        await check(client.pubsub_numsub(A), {A: 1})


async def test_users(client, c, check, cluster):
    rights = {"categories": ["-@all"], "commands": ["+get"], "keys": "a*", "channels": ["news"]}
    await check(client.acl_setuser("ann", "(+set ~b)", reset=True, enabled=True, passwords="+secret", **rights), None)
    await check(client.acl_log_reset(), None)
    await check(c.acl_log(), [])
    for port in cluster.ports:
        assert cluster.call(port, "AUTH", "ann", "secret") == b"OK"
        assert "WRONGPASS" in str(cluster.call(port, "AUTH", "ann", "mistyped"))
    await check(c.acl_log(1), [lambda entry: entry["username"] == check.text(b"ann") and entry["age-seconds"] < 100])
    hashes = [hashlib.sha256(b"secret").hexdigest().encode()]
    selectors = [{b"commands": b"-@all +set", b"keys": b"~b", b"channels": b""}]
    await check(
        c.acl_getuser("ann"), User({b"on", b"sanitize-payload"}, hashes, b"-@all +get", b"~a*", b"&news", selectors)
    )
    await check(c.acl_dryrun("ann", "GET", "a"), b"OK")
    await check(c.acl_users(), [b"ann", b"default"])
    await check(client.acl_deluser("ann", "bob"), 1)
    await check(c.acl_getuser("ann"), None)
    await check(c.acl_list(), [lambda line: line.startswith(check.text(b"user default on"))])
    await check(c.acl_whoami(), b"default")
    await check(c.acl_cat("transaction"), {b"multi", b"exec", b"discard", b"watch", b"unwatch"})
    await check(c.acl_genpass(32), lambda password: len(password) == 8)
    with pytest.raises(ValueError, match="must begin with") as refusal:
        await client.acl_setuser("ann", passwords=["secret"])
    assert "secret" not in str(refusal.value)


async def test_resets(client, check, cluster):
    await check(client.config_resetstat(), None)
    await check(client.slowlog_reset(), None)
    for port in cluster.ports:
        assert b"cmdstat_slowlog|reset:calls=1," in cluster.call(port, "INFO", "commandstats")


async def test_persistence(shell, server):
    def has(**fields):
        return fields.items() <= info(server, "persistence").items()

    async with shell.Client(*server.address) as client:
        for save in (client.save, client.bgsave):
            await client.set(A, 1)
            assert await save() is None
            wait_until(lambda: has(rdb_changes_since_last_save="0", rdb_bgsave_in_progress="0"), 20, "it has saved")
        rewrites = int(info(server, "persistence")["aof_rewrites"])
        assert await client.bgrewriteaof() is None
        wait_until(lambda: has(aof_rewrites=str(rewrites + 1), aof_rewrite_in_progress="0"), 20, "it has rewritten")
