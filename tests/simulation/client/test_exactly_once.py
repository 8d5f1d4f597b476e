"""With synchronous replication, no fault shows in a call. Without one of the client's rules C1 to C8, it does.

tests/client/test_sessions.py has the rules for refusals, administrative commands and dropped receipts.
"""

import random
from functools import partial
from time import monotonic
from unittest import mock

import anyio
import pytest

from tests.simulation.client.applications import connect, machine_of, repeatedly, together
from tests.support.amount import scaled
from tests.support.exactly_once import STEPS, command, long_pipeline, new_key
from tests.support.shells import Shell
from trivet_client import ClientError, ConnectionLost, NearCache
from trivet_client.core import sessions
from trivet_client.core.nodes import Node
from trivet_client.core.sessions import CoveredExchange, Resumption, Session
from trivet_deploy import LocalCluster, LocalSentinels

SHORT_STEPS = [step for step in STEPS if step is not long_pipeline]
KINDS = ["lost_reply", "lost_request", "pause", "kill", "partition", "lag", "failover"]
# Any change shifts all runs. If a quarter of the seeds fail without a rule, the chance that all 50 pass is a millionth.
SEEDS = 50


async def under_chaos(shell, servers, kinds=None):
    kinds = kinds or KINDS + ["slot_move"] * isinstance(servers, LocalCluster)
    options = random.choice(({"protocol": 2}, {}, {"near_cache": NearCache()}))
    async with connect(shell, servers, retry_timeout_s=120, **options) as client:
        async with servers.chaos(kinds=kinds, rate=0.15):
            await repeatedly(lambda: random.choice(SHORT_STEPS)(client, random.choice("ab")), 6, 5)
        assert not machine_of(client).jobs, "leak: a job"


async def with_a_silent_primary(shell, servers):
    """The client would wait for longer than a minute for a connection to the paused node."""
    async with connect(shell, servers, connect_timeout_s=100, response_timeout_s=100, retry_timeout_s=30) as client:
        await command(client, "a")
        key, primary = new_key("a"), servers.primary

        async def pause_after_the_write():
            await anyio.sleep(0.05)
            servers.pause(primary)
            async with servers.clients_cut([primary]):
                await anyio.sleep(0.01)

        async with servers.clients_slow(40, [primary]):
            replies = await together(partial(client.incr, key), pause_after_the_write)
        assert (replies[0], await client.get(key)) == (1, b"1")


async def with_a_link_to_a_silent_primary(shell, servers):
    """A new topology closes a link only if it is slow by then, or still opens. So a young, open link stays."""
    with mock.patch.multiple(Node, is_slow=lambda *_: False, stop_reconnecting=lambda _: None):
        await with_a_silent_primary(shell, servers)


@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_sentinels(sync=True)
async def test_behind_sentinels(shell, trivet_sentinels):
    await under_chaos(shell, trivet_sentinels)


@pytest.mark.long
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_cluster(sync=True)
async def test_in_a_cluster(shell, trivet_cluster):
    await under_chaos(shell, trivet_cluster)


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_sentinels(sync=True)
@pytest.mark.parametrize("application", [with_a_silent_primary, with_a_link_to_a_silent_primary])
async def test_a_silent_primary_does_not_hide_its_successor(shell, trivet_sentinels, application):
    await application(shell, trivet_sentinels)


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_sentinels(sync=True)
async def test_an_outage_beyond_the_deadline_ends_a_call_that_blocks_for_ever(shell, trivet_sentinels):
    async def kill_all():
        await anyio.sleep(20)
        for node in trivet_sentinels.nodes:
            trivet_sentinels.kill(node)
        return monotonic()

    async def pop():
        with pytest.raises(ConnectionLost, match="outcome is unknown"):
            await client.blpop([new_key("a")], 0)
        return monotonic()

    async with connect(shell, trivet_sentinels, retry_timeout_s=3) as client:
        ended_at, killed_at = await together(pop, kill_all)
        assert ended_at - killed_at == pytest.approx(3, abs=0.2)
        assert not machine_of(client).jobs


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_cluster(sync=True)
async def test_the_receipt_stays_in_its_shard_when_the_slot_moves(shell, trivet_cluster):
    key, source = new_key("a"), trivet_cluster.primary_of("a")

    async def move():
        await anyio.sleep(0.7)
        trivet_cluster.move_slot("a")
        async with trivet_cluster.clients_cut([source]):
            await client.refresh_topology()

    async with connect(shell, trivet_cluster, response_timeout_s=60, retry_timeout_s=60) as client:
        assert await client.incr(key) == 1
        async with trivet_cluster.clients_slow(600, [source]):
            replies = await together(partial(client.incr, key), move)
        assert (replies[0], await client.get(key)) == (2, b"2")


def number_only_writes(session, exchanges, unanswered, number=Session.number):
    covered = [each for each in exchanges if isinstance(each, CoveredExchange)]
    return number(session, covered, session.sent + sum(each.count for each in covered) - session.acknowledged)


def acknowledge_all_that_was_sent(session, exchanges, unanswered, number=Session.number):
    return number(session, exchanges, sum(each.count for each in exchanges))


def settle_without_asking(job, address):
    job._settle(0, ())


def ask_one_at_a_time(job, address, ask=Resumption._ask):
    if not job._asked:
        ask(job, address)


def forget_receipts(exchange, last, found, settle=sessions.settle):
    settle(exchange, 0, ())


async def with_lost_messages(shell, servers):
    await under_chaos(shell, servers, ["lost_reply", "lost_request"])


OMITTED = {
    "C1": (sessions, "cover", lambda *_: False, with_lost_messages),
    "C3": (Session, "number", number_only_writes, with_lost_messages),
    "C4": (Session, "number", acknowledge_all_that_was_sent, with_lost_messages),
    "C5": (Resumption, "_ask", settle_without_asking, with_lost_messages),
    "C6": (Resumption, "_ask", ask_one_at_a_time, with_a_link_to_a_silent_primary),
    "C7": (sessions, "settle", forget_receipts, with_lost_messages),
    "C8": (sessions, "has_not_run", lambda *_: False, with_lost_messages),
}


@pytest.mark.long
@pytest.mark.parametrize("rule", OMITTED)
def test_a_call_fails_without_the_rule(monkeypatch, background_errors, rule):
    owner, name, replacement, application = OMITTED[rule]
    monkeypatch.setattr(owner, name, replacement)
    findings = []
    for seed in range(SEEDS):
        with LocalSentinels(server="simulated", seed=seed, sync=True) as servers:
            try:
                Shell("asyncio").run(partial(application, Shell("asyncio"), servers))
            except* (AssertionError, ClientError) as errors:
                findings.append(errors)
        if findings:
            break
    background_errors.clear()
    assert findings, f"{SEEDS} seeds pass without {rule}"
