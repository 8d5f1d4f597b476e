"""Every recipe and every kind of call, for tests with a crowd of callers on a cluster, and a count of their cost."""

from collections import Counter
from dataclasses import dataclass
from functools import partial

from trivet_client.core.link import Link
from trivet_client.shells.shell import Shell as ClientShell

SHARDS = 3
NODES = 6
LIMIT = 16
KINDS = {}


@dataclass
class Kind:
    """`call` takes the shell, the client, and a key for this caller alone. It may send `requests`."""

    call: object
    requests: int
    # The call has a connection to itself meanwhile, within `max_connections_per_node`.
    borrows: bool = False
    # It does not wait out an outage, and returns False then.
    has_fallback: bool = False

    @property
    def options(self):
        return {"retry_timeout_s": 60} | ({"max_connections_per_node": LIMIT} if self.borrows else {})

    def calls(self, shell, client, callers):
        return [partial(self.call, shell, client, f"{{{'abc'[each % SHARDS]}}}{each}") for each in range(callers)]

    def connections(self, callers):
        """A search for the topology can connect to any node."""
        return NODES + min(callers, SHARDS * (LIMIT - 1 if self.borrows else 1))


def kind(requests, **traits):
    return lambda call: KINDS.setdefault(call.__name__, Kind(call, requests, **traits))


# A step of a recipe counts as two requests, because a node may lack its script. Each caller makes its own recipe.


@kind(2)
async def enqueue(shell, client, key):
    return (await shell.WorkQueue(client, key[:3]).enqueue(key)).replicas == 1


@kind(6)
async def take_and_ack(shell, client, key):
    queue = shell.WorkQueue(client, key)
    await queue.enqueue("job")
    await queue.ack(job := await queue.take())
    return job.data == b"job"


@kind(4)
async def lock(shell, client, key):
    async with shell.Lock(client, key, ttl_s=600) as lease:
        return lease.replicas == 1


@kind(2)
async def fence(shell, client, key):
    return await shell.Fence(client, key).execute(1, "INCR", key) == 1


@kind(2)
async def redlock(shell, client, key):
    clients = [getattr(client, "blocking", client)]
    async with shell.Redlock(clients, key, ttl_s=600, server_timeout_s=60) as lease:
        return not lease.is_lost


@kind(4)
async def session(shell, client, key):
    sessions = shell.SessionStore(client, "web")
    return (await sessions.get(await sessions.create(key, 7))).data == 7


async def hit(shell, client, key, name):
    decision = await getattr(shell, name)(client, "api", limit=5, period_s=600, on_failure="deny").hit(key)
    return decision.allowed and decision.remaining == 4


for limit in ("FixedWindow", "SlidingWindow", "TokenBucket"):
    KINDS[limit] = Kind(partial(hit, name=limit), 2, has_fallback=True)


@kind(6, has_fallback=True)
async def cache(shell, client, key):
    prices = shell.Cache(client, "prices", ttl_s=600)
    assert await prices.get_or_load(key, lambda: 7) == 7
    return await prices.get(key) == 7


@kind(2)
async def invalidation(shell, client, key):
    return await shell.Cache(client, "prices", ttl_s=600).invalidate(key) is None


@kind(5)
async def copied_value(shell, client, key):
    return await shell.CopiedValue(client, "banner").get(7) == 7


@kind(2)
async def counter(shell, client, key):
    return await shell.ShardedCounter(client, "views", replicas=1).incr() is None


@kind(2)
async def leaderboard(shell, client, key):
    return await shell.Leaderboard(client, key[:3], replicas=None).incr(key) == 1


@kind(2)
async def command(shell, client, key):
    return await client.incr(key) == 1 and await client.get(key) == b"1"


@kind(1)
async def replica_read(shell, client, key):
    return await client.with_options(read_from_replicas=True).get(key) is None


@kind(1)
async def ping(shell, client, key):
    return await client.ping() == b"PONG"


@kind(2 * SHARDS)
async def all_shards(shell, client, key):
    return await client.dbsize() == 0 and await client.mget("a", "b", "c") == [None] * SHARDS


@kind(2 * SHARDS + 1)
async def scan(shell, client, key):
    return not [each async for each in client.scan_iter()]


@kind(2)
async def script(shell, client, key):
    return await client.register_script("return redis.call('INCR', KEYS[1])")([key]) == 1


async def increments(shell, client, key, transaction=False, waits=False):
    pipeline = client.pipeline(transaction)
    pipeline.incr(key)
    pipeline.incr(key)
    if waits:
        pipeline.wait(1, 5000)
    return await pipeline.execute() == [1, 2, *[1] * waits]


KINDS["pipeline"] = Kind(increments, 2)
KINDS["transaction"] = Kind(partial(increments, transaction=True), 4)
KINDS["wait"] = Kind(partial(increments, waits=True), 3, borrows=True)


@kind(5, borrows=True)
async def watch(shell, client, key):
    async with client.watch(key) as transaction:
        count = transaction.multi().incr(key)
    return count.result() == 1


@kind(1, borrows=True)
async def blocking_pop(shell, client, key):
    return await client.blpop(key, 0.1) is None


@kind(3)
async def subscription(shell, client, key):
    async with client.subscribe(shard_channels=[key]) as messages:
        await client.spublish(key, "hello")
        return (await messages.get_message()).data == b"hello"


@kind(3 * SHARDS, has_fallback=True)
async def health(shell, client, key):
    return (await client.health()).is_ready


def count_costs(monkeypatch):
    """Return a function that gives the attempts to connect, the connections and the requests of all clients so far."""

    def opened(link, real=Link.open):
        counts["attempts"] += 1
        links.append(link)
        real(link)

    def write(shell, channel, real=ClientShell._write):
        counts["requests"] -= channel.link._window.unanswered
        real(shell, channel)
        counts["requests"] += channel.link._window.unanswered

    counts, links = Counter(), []
    monkeypatch.setattr(Link, "open", opened)
    monkeypatch.setattr(ClientShell, "_write", write)
    return lambda: counts + Counter(connections=sum(link.was_ready for link in links))
