"""The checks can fail: they notice if a rule of a recipe or of the client is broken on purpose."""

import math
from functools import partial

import pytest

from tests.simulation.client import guarantees
from tests.simulation.client.promises import Run
from tests.support.shells import Shell
from trivet_client import NearCache
from trivet_client.client import BaseClient
from trivet_client.core import group_commit, order
from trivet_client.core.batch import Batch
from trivet_client.core.calls import Call
from trivet_client.core.group_commit import ConfirmedExchange
from trivet_client.core.link import Link
from trivet_client.core.near_cache import ReplyCache
from trivet_client.core.nodes import Nodes
from trivet_deploy import LocalSentinels, LocalServer

pytestmark = pytest.mark.long
SHELL = Shell("asyncio")
SEEDS = 40


def assert_found(finding, application, kind=LocalServer):
    for seed in range(SEEDS):
        with kind(server="simulated", seed=seed) as servers:
            try:
                SHELL.run(partial(application, servers))
            except* (AssertionError, TypeError) as errors:
                is_found = errors.subgroup(
                    lambda error: not isinstance(error, ExceptionGroup) and finding in str(error)
                )
            else:
                is_found = False
        if is_found:
            return
    pytest.fail(f"no seed has found that {finding}")


WITHOUT_RECEIPTS = "if tonumber(sequence) <", "if true or tonumber(sequence) <"
# A guarantee, a piece of Lua, its replacement, and the finding.
IN_SCRIPTS = [
    ("one_valid_lease_with_growing_tokens", "elseif owner then", "elseif false then", "two valid leases"),
    ("one_valid_lease_with_growing_tokens", "store(latest + 1)", "store(latest)", "a token has not grown"),
    ("a_long_lease_outlasts_failovers", "elseif owner then", "elseif false then", "given away"),
    ("tokens_follow_the_clock_without_confirmation", "return now_us end", "return 1 end", "a token has not grown"),
    ("the_fence_stops_former_holders", "if greatest and", "if false and", "an update was lost"),
    ("a_fenced_command_runs_once", "if kept then", "if false then", "has not run once"),
    ("limits_admit_their_limit", "then cost = 0 end", "then end", "a limit is not kept"),
    ("limits_keep_their_rate", "if cost > 0 then", "if false then", "exceeds its rate"),
    ("a_job_is_done_or_becomes_a_dead_letter", "due_ms > now_ms then", "false then", "a job has come early"),
    ("a_job_is_done_or_becomes_a_dead_letter", "postpone(delayed, due_ms, id, 0, ARGV[1])", "", "a job is lost"),
    (
        "logins_and_logouts_last",
        "remove(id) return expires_at_us and",
        "return expires_at_us and",
        "a logout is undone",
    ),
    ("one_loader_runs_for_a_key", " and lease_until_ms <= now_ms", "", "too many loads"),
    (
        "no_load_outlasts_an_invalidation",
        "if entry[1] == ARGV[3] then store",
        "if true then store",
        "an old value has survived",
    ),
    ("increments_count_once", *WITHOUT_RECEIPTS, "counted twice"),
    (
        "a_copy_is_old_for_at_most_its_ttl",
        "if tonumber(redis.call('HGET', KEYS[1], 'version') or -1) >=",
        "if redis.call('PERSIST', KEYS[1]) + redis.call('EXISTS', KEYS[1]) > 0 or 0 >=",
        "too old",
    ),
    ("scores_change_once_and_reads_are_consistent", *WITHOUT_RECEIPTS, "has not changed once"),
]


def under_chaos(name, **options):
    return lambda servers: guarantees.under_chaos(SHELL, servers, [getattr(guarantees, name)], **options)


@pytest.mark.parametrize(("name", "old", "new", "finding"), IN_SCRIPTS, ids=[row[0] for row in IN_SCRIPTS])
def test_a_fault_in_a_script_is_found(monkeypatch, name, old, new, finding):
    def register_script(client, source, register=BaseClient.register_script, **options):
        return register(client, source.replace(old, new), **options)

    monkeypatch.setattr(BaseClient, "register_script", register_script)
    assert_found(finding, under_chaos(name, is_exact=True, kinds=["lost_reply"], rate=0.3))


def test_a_limit_that_waits_too_long_is_found(monkeypatch):
    monkeypatch.setattr("trivet_client.recipes.limits._FAILURE_S", 100)
    name = "a_limit_with_a_fallback_decides_in_time"
    assert_found("beyond its timeout", under_chaos(name, is_exact=True, kinds=["pause"], rate=0.5))


def test_a_redlock_that_all_servers_grant_is_found(monkeypatch):
    async def take_turns(server):
        async with SHELL.Client.from_url(server.url) as client:
            await guarantees.take_turns(partial(SHELL.Redlock, [client], "report"))

    monkeypatch.setattr("trivet_client.recipes.redlock.CLAIM", "return 1")
    assert_found("two valid leases", take_turns)


def test_a_failover_undoes_steps_without_confirmation():
    application = under_chaos("a_fenced_command_runs_once", replicas=0, is_exact=False, kinds=["kill"], rate=0.5)
    assert_found("has not run once", application, LocalSentinels)


def test_a_wait_that_confirms_later_writes_is_found(monkeypatch):
    def confirm_the_queued_too(written, wait, confirm=group_commit._confirm):
        for exchange in (each for link in links for each in link.queued):
            if isinstance(exchange, ConfirmedExchange) and wait.replies:
                exchange.confirmation.reply = wait.replies[0]
        confirm(written, wait)

    def await_only_unconfirmed(exchange, await_confirmation=ConfirmedExchange.await_confirmation):
        return not exchange.confirmation.reply and await_confirmation(exchange)

    links, send_in_groups = {}, Link.send_in_groups
    monkeypatch.setattr(Link, "send_in_groups", lambda link, each: links.setdefault(link) or send_in_groups(link, each))
    monkeypatch.setattr(group_commit, "_confirm", confirm_the_queued_too)
    monkeypatch.setattr(ConfirmedExchange, "await_confirmation", await_only_unconfirmed)
    assert_found("a confirmed job is lost", partial(guarantees.a_crowds_confirmed_jobs_last, SHELL), LocalSentinels)


def do_nothing(*arguments):
    pass


def withdraw_without_a_placeholder(link, exchange):
    link._queued.pop(exchange, None)
    if exchange in link._sent:
        link._sent.remove(exchange)


def repeat_each_call_alone(lost, retry_lost, unrepeatable=order._unrepeatable):
    return [call for call in lost if unrepeatable([call], retry_lost)]


ALWAYS_FALSE = property(lambda self: False, do_nothing)
IN_THE_CLIENT = [
    (order, "is_repeatable", lambda arguments: True, "a call has run twice"),
    (order, "_unrepeatable", repeat_each_call_alone, "order"),
    (order, "_keep_refused_in_order", do_nothing, "order"),
    (Call, "may_have_run", ALWAYS_FALSE, "a failed call has run"),
    # A reply to another command can break any check, or have the wrong type.
    (Link, "withdraw", withdraw_without_a_placeholder, ""),
    (Batch, "tick", lambda self, now: math.inf, "deadline"),
    (ReplyCache, "invalidate", do_nothing, "stale"),
    (Nodes, "give_back", do_nothing, "leak"),
]


@pytest.mark.parametrize("row", IN_THE_CLIENT, ids=[row[1] for row in IN_THE_CLIENT])
def test_a_fault_in_the_client_is_found(monkeypatch, background_errors, row):
    owner, name, fault, finding = row
    options = {
        "retry_lost": "safe",
        "retry_timeout_s": 0.5,
        "max_connections_per_node": 1024,
        "near_cache": NearCache(),
    }
    monkeypatch.setattr(owner, name, fault, raising=False)
    assert_found(finding, lambda server: Run(SHELL, server, **options).run())
    background_errors.clear()
