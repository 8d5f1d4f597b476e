"""The checks can fail: they notice faults that are planted in the client."""

import asyncio
import itertools
from contextlib import suppress
from functools import partial

import pytest

from tests.simulation.client.combinations.activities import findings_of
from tests.simulation.client.combinations.plan import Fault, Plan
from tests.simulation.client.combinations.stage import CLIENT_NAME
from trivet_client import BaseClient, Client, ClusterUnavailable, ConnectionLost, ServerError, Subscription
from trivet_client.recipes import Cache, FencedLease, Lock, LockLost, WorkQueue

SEEDS = 10
# The first port of each simulation.
URL = "redis://127.0.0.1:914"

# Each fault replaces one call of a public method. It gets that call as a `partial`, with the method's object first.


async def never_returns(call):
    await asyncio.Event().wait()


async def takes_long(call):
    await asyncio.sleep(1)
    return await call()


async def runs_twice(call):
    await call()
    return await call()


async def does_not_run(call):
    pass


async def runs_later(call):
    """The caller is cancelled, and the call waits on another connection."""
    asyncio.get_running_loop().call_later(1.5, lambda: asyncio.ensure_future(call()))
    while True:  # noqa: ASYNC110
        await asyncio.sleep(0.01)


def raises(error, has_run=False):
    async def fault(call):
        if has_run:
            await call()
        raise error

    return fault


async def returns_other_bytes(call):
    await call()
    return b"other"


async def returns_nothing(call):
    return []


async def opens_connections(call):
    client = call.args[0]
    await asyncio.gather(*(client.execute("BLPOP", "none", 0.1) for _ in range(20)))
    return await call()


async def forgets_a_connection(call):
    other = Client.from_url(URL, client_name=CLIENT_NAME)
    await other.ping()
    asyncio.get_running_loop().call_later(1000, other.aclose)
    return await call()


async def frees_the_lock(call):
    """The server forgets the lock, which its holder does not notice."""
    lease = await call()
    async with Client.from_url(URL) as client:
        await client.delete(f"lock:{{{call.args[0].name}}}")
    return lease


async def returns_a_message_twice(call):
    subscription, message = call.args[0], await call()

    async def again(_):
        del subscription.get_message
        return message

    subscription.get_message = again
    return message


async def loads_in_any_case(call):
    await call.args[-1]()
    return await call()


async def forgets_its_lease(call):
    with suppress(TimeoutError):
        async with asyncio.timeout(21):
            await call.func(*call.args[:-1], asyncio.Event().wait)


async def reports_a_gap(call):
    call.args[0].gaps += 1
    return await call()


CALLERS, LOCKERS, WAITERS = {"callers": 3}, {"lockers": 3}, {"waiters": 3}
WORKERS, PRODUCERS, SUBSCRIBERS = {"workers": 2}, {"producers": 3}, {"subscribers": 2}
REFUSED = ClusterUnavailable("planted")
STALL = (Fault("stall", 0.1, 0.3),)
# A finding, the activities, the method, its fault, and the rest of the plan.
PLANTED = [
    ("the application hangs", CALLERS, BaseClient, "rpush", never_returns, {}),
    ("a command is slow on a healthy shard", CALLERS, BaseClient, "rpush", takes_long, {}),
    ("a command gets an error from a healthy shard", CALLERS, BaseClient, "rpush", raises(ConnectionLost()), {}),
    ("a read gives up before its timeout", CALLERS, BaseClient, "lrange", raises(REFUSED), {"faults": STALL}),
    ("a read gets an error that no outage explains", CALLERS, BaseClient, "lrange", raises(ServerError()), {}),
    ("a node has too many connections", CALLERS, BaseClient, "rpush", opens_connections, {}),
    ("a connection outlasts its client", CALLERS, BaseClient, "rpush", forgets_a_connection, {}),
    ("a call has run twice", CALLERS, BaseClient, "rpush", runs_twice, {}),
    ("a call has not run", CALLERS, BaseClient, "rpush", does_not_run, {}),
    ("a failed call has run", CALLERS, BaseClient, "rpush", raises(REFUSED, has_run=True), {}),
    ("the steps of a caller have changed their order", CALLERS, BaseClient, "rpush", runs_later, {"cancel_share": 1}),
    ("a caller misses its own write", CALLERS, BaseClient, "lrange", returns_nothing, {}),
    ("a caller gets a wrong reply", {"readers": 3}, BaseClient, "get", returns_other_bytes, {}),
    ("a caller gets a wrong reply", {"blockers": 2}, BaseClient, "blpop", returns_other_bytes, {}),
    ("a lock has two holders", {"waiters": 10}, Lock, "acquire", frees_the_lock, {}),
    ("a lease is lost without a cause", LOCKERS, FencedLease, "release", raises(LockLost(), has_run=True), {}),
    ("a lock is held by nobody", LOCKERS, Lock, "__aexit__", does_not_run, {}),
    ("a waiter does not get a lock", WAITERS, Lock, "__aexit__", does_not_run, {}),
    ("a job runs twice without a cause", WORKERS, WorkQueue, "ack", does_not_run, {}),
    ("a job is lost", WORKERS, WorkQueue, "enqueue", does_not_run, {}),
    ("a job is lost", PRODUCERS, WorkQueue, "enqueue", does_not_run, {}),
    ("a job is stored twice", PRODUCERS, WorkQueue, "enqueue", runs_twice, {}),
    ("a refused job has run", WORKERS, WorkQueue, "enqueue", raises(REFUSED, has_run=True), {}),
    ("a refused job has run", PRODUCERS, WorkQueue, "enqueue", raises(REFUSED, has_run=True), {}),
    ("a value is loaded twice", {"loaders": 2}, Cache, "get_or_load", loads_in_any_case, {}),
    ("a cache waits for a load that nobody runs", {"loaders": 2}, Cache, "get_or_load", forgets_its_lease, {}),
    ("a caller gets a wrong reply", {"loaders": 2}, Cache, "get_or_load", returns_other_bytes, {}),
    ("a message is missed without a gap", SUBSCRIBERS, Subscription, "get_message", runs_twice, {}),
    ("a message comes twice or out of order", SUBSCRIBERS, Subscription, "get_message", returns_a_message_twice, {}),
    ("a message is late on a healthy shard", SUBSCRIBERS, Subscription, "get_message", takes_long, {}),
    ("a subscription has a gap on a healthy shard", SUBSCRIBERS, Subscription, "get_message", reports_a_gap, {}),
    ("a subscription has stopped", SUBSCRIBERS, Subscription, "get_message", does_not_run, {}),
]


@pytest.mark.parametrize("row", PLANTED, ids=[f"{row[0]}-{next(iter(row[1]))}" for row in PLANTED])
def test_a_planted_fault_is_found(monkeypatch, row):
    finding, activities, owner, name, fault, rest = row
    method = getattr(owner, name)

    async def plant(self, *arguments, **options):
        call = partial(method, self, *arguments, **options)
        return await (fault(call) if next(calls) == seed % 3 else call())

    monkeypatch.setattr(owner, name, plant)
    for seed in range(SEEDS):
        calls = itertools.count()
        if any(finding in each for each in findings_of(Plan(activities=activities, **rest), seed)):
            return
    pytest.fail(f"no seed has found that {finding}")
