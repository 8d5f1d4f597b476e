"""The mends of earlier faults, and how to take each out. Ordinary seeds must then fail."""

import itertools
from collections.abc import Callable

import attrs
import pytest

from trivet_deploy.internal.selftest.seeds.plan import plan_of
from trivet_deploy.internal.selftest.seeds.run import run_plan
from trivet_node.clients.client import Client
from trivet_node.cluster import introductions, slot_export
from trivet_node.commands.streams.delivery import Delivery
from trivet_node.replication.role import Role
from trivet_node.server import checks, cluster, output
from trivet_node.server.failover import handover, promotion, recovery
from trivet_node.server.slot_migration import imports
from trivet_node.server.state import Server
from trivet_node.server.synchronous.machine.in_sync_set import InSyncSet
from trivet_node.shell.reactor import Reactor
from trivet_sentinel.machine import copies, failover, isolation, record, selection, shards, successors
from trivet_wire.promotion import OUTDATED_DELAY_MS, Copy


def returning(value):
    return lambda *_, **__: value


def serve_unfrozen(_server, serve):
    serve()


def store_only(reactor):
    output.prepare(reactor.engine.server)


def any_copy_after_a_delay(copy, *_, **__):
    return 0 if copy is Copy.CURRENT else OUTDATED_DELAY_MS


def tick_without_more_time(server, state, tick=imports.tick):
    limits = [(each, each.claim_until_ms) for each in server.slot_imports]
    tick(server, state)
    for each, limit_ms in limits:
        each.claim_until_ms = limit_ms


UNCHECKED_ORDERS = (promotion, "check_order", returning(None))
# Any change shifts all seeds. If one run in twenty fails, a search of this length misses once in a million changes.
TRIES = 270
WATCHED = ("async", "sentinels", "files")


@attrs.frozen
class Mend:
    """Without it, `owner.name` is `stand_in`, and a failure begins with `damage`.

    `also` are further such triples, where a mend has a second line of defence. To save time, only seeds run whose plans
    have all `needs`: a mode, a topology, workloads, and faults. A "plain" plan is quick, and has few faults that could
    get in the way. Choose the needs so that at least one run in twenty fails. A rarer fault gets a scenario.
    """

    owner: object
    name: str
    stand_in: Callable
    damage: str | tuple[str, ...]
    needs: tuple[str, ...] = ()
    also: tuple[tuple[object, str, object], ...] = ()

    def take_out(self, monkeypatch):
        for owner, name, stand_in in ((self.owner, self.name, self.stand_in), *self.also):
            monkeypatch.setattr(owner, name, stand_in)

    def concerns(self, plan):
        facts = {plan.shape.mode, ("one primary", "one shard", "shards")[min(2, plan.shape.shards)], *plan.workloads}
        facts |= {fact for fault in plan.faults for fact in (fault.kind, f"{fault.kind} at {fault.step}")}
        facts |= {f"lasting {fault.kind}" for fault in plan.faults if fault.is_permanent}
        count = len(plan.faults) - ("ordinary disks" in facts)
        is_plain = count <= 5 and plan.shape.shipped is None and "large values" not in facts
        facts |= {"plain" if is_plain else "not plain"}
        facts |= {"sentinels" if plan.shape.sentinels else "no sentinels", f"{plan.shape.replicas} replicas"}
        facts |= {f"{plan.shape.shards} shards", "files" if plan.shape.has_files else "no files"}
        facts |= {"sessions" if plan.has_sessions else "no sessions"}
        return facts.issuperset(self.needs)

    def first_failure(self, start=0):
        """Return the outcome of the first seed from `start` on that fails without the mend."""
        plans = filter(self.concerns, map(plan_of, itertools.count(start)))
        with pytest.MonkeyPatch.context() as patch:
            self.take_out(patch)
            for outcome in map(run_plan, itertools.islice(plans, TRIES)):
                if outcome.failure.startswith(self.damage):
                    return outcome
        pytest.fail(f"{TRIES} seeds pass without the mend")


MENDS = {
    "CLIENT REPLY OFF": Mend(Client, "omit_reply", returning(None), "lost write", ("sync", "silent", "isolate")),
    "active too early": Mend(
        InSyncSet,
        "proposes_end",
        returning(False),
        "false promise",
        ("sync", "mode switch", "stop voters at sync: the primary proposes a configuration"),
    ),
    "readers on a former primary": Mend(
        record,
        "close_stray_clients",
        returning(None),
        "reader on a replica",
        ("plain", "sync", "one primary", "failover"),
    ),
    "expired data": Mend(
        checks, "_replicate_expiry", returning(None), "expired data returns", ("sync", "different clocks", "field-ttl")
    ),
    "a torn script": Mend(
        Server, "serve_during_command", serve_unfrozen, "torn script", ("shards", "script", "slow scripts")
    ),
    "WATCH on a moved slot": Mend(
        cluster, "break_watches", returning(None), "missed change", ("shards", "long watch", "key move")
    ),
    "consumer groups": Mend(Delivery, "finish", lambda self: self._effects.commands, "replica differs", ("group",)),
    "the stream before replies": Mend(Reactor, "_flush_writes", store_only, "reply before the stream", ("async",)),
    "a replica of another shard": Mend(
        shards,
        "belongs_elsewhere",
        returning(False),
        ("needless loss", "not healed"),
        (*WATCHED, "shards", "other shard", "slow snapshots"),
        ((copies, "judge", returning(Copy.CURRENT)), UNCHECKED_ORDERS),
    ),
    "a replica in its first copy": Mend(
        selection,
        "promotion_delay_ms",
        any_copy_after_a_delay,
        "needless loss",
        (*WATCHED, "0 replicas", "new replica"),
        (UNCHECKED_ORDERS,),
    ),
    "a replica that has restarted": Mend(
        selection,
        "promotion_delay_ms",
        any_copy_after_a_delay,
        "needless loss",
        (*WATCHED, "1 replicas", "absent replica", "restart of everything"),
    ),
    "a blocked bus port": Mend(
        isolation,
        "is_isolated",
        returning(False),
        "not served",
        ("async", "sentinels", "3 shards", "lasting blocked bus port"),
    ),
    "an empty primary in a cluster": Mend(
        shards, "has_stranger_as_primary", returning(False), "not served", (*WATCHED, "shards", "lasting empty disk")
    ),
    "an empty primary without a cluster": Mend(
        recovery, "save_only_copy", returning(None), "needless loss", ("async", "one primary", "empty disk")
    ),
    "a slow copy after a restart": Mend(
        Role,
        "reported_link",
        lambda role: role.link,
        "needless loss",
        ("async", "one primary", "sentinels", "empty disk", "slow loads"),
        ((recovery, "report_handover", returning(None)),),
    ),
    "SENTINEL FAILOVER during FAILOVER": Mend(
        failover,
        "misses_successor",
        returning(False),
        "needless loss",
        (*WATCHED, "one primary", "2 replicas", "handover", "sentinel failover"),
        ((successors, "is_awaited", returning(False)), UNCHECKED_ORDERS),
    ),
    "a full disk without sentinels": Mend(
        handover, "leave_failed_disk", returning(None), "not served", ("no sentinels", "shards", "lasting full disk")
    ),
    "a move to a distant shard": Mend(
        imports,
        "tick",
        tick_without_more_time,
        "waited 120 s in vain for the end of the slot moves",
        ("sync", "lasting distant replica"),
        ((slot_export, "_PAUSES_MAX", 0),),
    ),
    "a replica that has missed the successor": Mend(
        introductions, "meet_if_due", returning(None), "not healed", ("one shard", "absent replica", "lasting outage")
    ),
}
