"""The mends of earlier faults, and how to take each out. Ordinary seeds must then fail."""

from collections.abc import Callable

import attrs

from trivet_node.clients.client import Client
from trivet_node.cluster.claims import abandoned_slots, dead_claims
from trivet_node.commands.streams.delivery import Delivery
from trivet_node.server import checks, cluster, output
from trivet_node.server.slot_migration import fencing
from trivet_node.server.state import Server
from trivet_node.server.synchronous.machine.in_sync_set import InSyncSet
from trivet_node.shell.reactor import Reactor
from trivet_sentinel.machine import record


def returning(value):
    return lambda *_, **__: value


def serve_unfrozen(_server, serve):
    serve()


def store_only(reactor):
    output.prepare(reactor.engine.server)


@attrs.frozen
class Mend:
    """Without it, `owner.name` is `stand_in`, and a failure begins with `damage`.

    To save time, only seeds run whose plans have all `needs`: a mode, a topology, workloads, and faults.
    """

    owner: object
    name: str
    stand_in: Callable
    damage: str
    needs: tuple[str, ...] = ()

    def take_out(self, monkeypatch):
        monkeypatch.setattr(self.owner, self.name, self.stand_in)

    def concerns(self, plan):
        facts = {plan.shape.mode, ("one primary", "one shard", "shards")[min(2, plan.shape.shards)], *plan.workloads}
        facts |= {fact for fault in plan.faults for fact in (fault.kind, f"{fault.kind} at {fault.step}")}
        return facts.issuperset(self.needs)


MENDS = {
    "the claim of a dead target": Mend(
        dead_claims,
        "unknown_to",
        returning([]),
        "not healed",
        ("shards", "abandon at slot move: the target has the keys on disk, and is about to save its claim"),
    ),
    "a slot without an owner": Mend(
        abandoned_slots,
        "abandoned",
        returning(0),
        "not healed",
        ("shards", "abandon at key move: the target has run SETSLOT NODE"),
    ),
    "a late RESTORE": Mend(
        fencing,
        "request",
        returning(b""),
        "lost write",
        ("sync", "shards", "isolate at key move: MIGRATE is about to send the keys"),
    ),
    "CLIENT REPLY OFF": Mend(Client, "omit_reply", returning(None), "lost write", ("sync", "silent", "isolate")),
    "active too early": Mend(
        InSyncSet, "proposes_end", returning(False), "false promise", ("sync", "mode switch", "stop sentinels")
    ),
    "readers on a former primary": Mend(
        record, "close_stray_clients", returning(None), "reader on a replica", ("sync", "one primary", "failover")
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
}
