"""The table of all rules, the most urgent first. Their names appear in JSON, in metrics and after `--ignore`."""

from collections.abc import Callable, Collection, Iterable
from typing import Final

import attrs

from trivet_deploy.admin.monitoring.health import copies, quorum, resources, service, sync
from trivet_deploy.admin.monitoring.samples import FleetSample
from trivet_deploy.admin.monitoring.views import CRITICAL, WARNING
from trivet_deploy.admin.queries import replaced_files


@attrs.frozen
class Rule:
    """CRITICAL: requests, failovers or writes to disk fail now. WARNING: one more fault can cost data or service.

    A rule that `needs_all_nodes` concludes from what is missing. It cannot work while a node is out of reach.
    """

    name: str
    severity: str
    find: Callable[[FleetSample], Iterable[str]]
    advice: str | Callable[[FleetSample], str]
    needs_all_nodes: bool = False

    def advice_for(self, sample: FleetSample) -> str:
        return self.advice if isinstance(self.advice, str) else self.advice(sample)


@attrs.frozen
class Finding:
    rule: Rule
    problem: str
    advice: str


def _advise_on_missing_primary(sample: FleetSample) -> str:
    if any(service.waits_for_data(sample)):
        return "Follow the advice of the rule waits-for-data."
    return (
        "Start the primary. If it is lost, promote a replica: CLUSTER FAILOVER FORCE, or REPLICAOF NO ONE. "
        "If its log says `Busy for`, wait, or send SENTINEL FAILOVER or CLUSTER FAILOVER. "
        "If a synchronous shard has lost all members: FAILOVER ACCEPT-LOSS. "
        "If no node of the shard is left: `trivet cluster give-up-shard`."
    )


_RENEW: Final = (
    "Replace its files with renewed ones. Trivet loads them by itself, unless tls-auto-reload-interval is 0. "
    "Otherwise send CONFIG SET tls-cert-file, or restart the server."
)

RULES: Final = (
    Rule(
        "waits-for-data",
        CRITICAL,
        service.waits_for_data,
        "Start the missing node with its files, and no write is lost. Accept the loss only if they are gone for good.",
    ),
    Rule(
        "no-primary",
        CRITICAL,
        service.no_primary,
        _advise_on_missing_primary,
        needs_all_nodes=True,
    ),
    Rule(
        "cluster-down",
        CRITICAL,
        service.cluster_down,
        "Start the missing primaries. Check that the nodes reach each other's bus ports.",
    ),
    Rule(
        "slot-conflict",
        CRITICAL,
        service.slot_conflict,
        "Restore the network between these nodes. The older claim then loses its writes.",
    ),
    Rule(
        "sync-waiting",
        CRITICAL,
        sync.waiting,
        "Start the missing member or sentinels. If all members are lost, FAILOVER ACCEPT-LOSS promotes another node.",
    ),
    Rule(
        "no-quorum",
        CRITICAL,
        quorum.no_quorum,
        "Start the missing voters, let them write their files, or restore the network between them.",
        needs_all_nodes=True,
    ),
    Rule(
        "disk",
        CRITICAL,
        resources.disk,
        "Read the node's log. Free or repair its disk, then send BGSAVE or BGREWRITEAOF.",
    ),
    Rule("sentinel-disk", CRITICAL, resources.sentinel_disk, "Read the sentinel's log. Free or repair its disk."),
    Rule("copies-differ", CRITICAL, copies.differ, copies.differ_advice),
    Rule("certificate-urgent", CRITICAL, resources.certificate_urgent, _RENEW),
    Rule(
        "replaced-data",
        WARNING,
        service.replaced_data,
        replaced_files.ADVICE,
    ),
    Rule(
        "server-down",
        WARNING,
        service.server_down,
        "Read its log, and start it. `trivet cluster remove-node` removes a lost node.",
    ),
    Rule(
        "no-replica",
        WARNING,
        copies.no_replica,
        "Start its replica, or add one: `trivet cluster add-node --replica-of`, or REPLICAOF without a cluster.",
        needs_all_nodes=True,
    ),
    Rule(
        "sync-starting",
        WARNING,
        sync.not_begun,
        "Run three sentinels of Trivet that reach the node, or set replication-mode async.",
    ),
    Rule(
        "one-copy",
        WARNING,
        sync.one_copy,
        "Start or add a replica. Until then, a failure of this node stops its shard.",
    ),
    Rule(
        "no-member",
        WARNING,
        sync.no_member,
        "If it lasts, check that the replica has replication-mode sync, and that most sentinels run.",
    ),
    Rule(
        "lost-voter",
        WARNING,
        quorum.lost_voter,
        "If the voter is gone or has lost its file, send one sentinel SENTINEL VOTERS NAME REPLACE OLD-ID NEW-ID.",
    ),
    Rule(
        "no-failover",
        WARNING,
        quorum.no_failover,
        "Run three sentinels and a replica-priority above 0, or three primaries and cluster-replica-no-failover no.",
        needs_all_nodes=True,
    ),
    Rule(
        "no-link",
        WARNING,
        quorum.no_link,
        "If it lasts, check the network and the passwords between these servers. A failover may need this link.",
    ),
    Rule(
        "not-in-sync",
        WARNING,
        copies.not_in_sync,
        "If it lasts, read the replica's log. Check the network and masterauth.",
    ),
    Rule(
        "lag",
        WARNING,
        copies.lag,
        "Check the replica's CPU time, disk and network. A failover would lose what it lacks.",
    ),
    Rule(
        "clocks",
        WARNING,
        copies.clocks,
        "Synchronize the clocks of the hosts. After a failover, keys would expire too early or too late.",
    ),
    Rule("certificate", WARNING, resources.certificate, _RENEW),
    Rule(
        "open-slots",
        WARNING,
        service.open_slots,
        "If no tool is moving them, `trivet cluster rebalance` completes the move.",
    ),
    Rule(
        "memory",
        WARNING,
        resources.memory,
        "Give it more memory, delete keys, or add a shard with `trivet cluster add-node`.",
    ),
    Rule(
        "settings",
        WARNING,
        resources.settings,
        "Choose one value, and set it with CONFIG SET and in the configuration files.",
    ),
    Rule(
        "no-persistence", WARNING, resources.no_persistence, "Set appendonly yes, unless a restart may lose all keys."
    ),
    Rule(
        "open-bus",
        WARNING,
        resources.open_bus,
        "Require a cluster-secret (docs/security.md has the steps), or set tls-cluster yes.",
    ),
    Rule(
        "one-host",
        WARNING,
        copies.one_host,
        copies.one_host_advice,
        needs_all_nodes=True,
    ),
    Rule(
        "one-zone",
        WARNING,
        copies.one_zone,
        copies.one_zone_advice,
        needs_all_nodes=True,
    ),
    Rule(
        "voters-on-one-host",
        WARNING,
        quorum.voters_on_one_host,
        "Spread the voters over at least three hosts.",
        needs_all_nodes=True,
    ),
    Rule(
        "not-compared",
        WARNING,
        copies.not_compared,
        "These data may differ. Remove the cause, and check again. Data that change all the time need a greater "
        "--pause-ms, or a quieter hour.",
    ),
    Rule(
        "unchecked",
        WARNING,
        resources.unchecked,
        "Permit refused commands to the user. For a server out of reach, run this in its network, or give it an "
        "external-endpoint. Until then, some rules cannot work.",
    ),
)


def check(sample: FleetSample, ignored: Collection[str] = ()) -> list[Finding]:
    """Return what the rules find, the most urgent first. `ignored` are names of rules."""
    has_all_nodes = not any(node.is_out_of_reach for node in sample.nodes)
    rules = [rule for rule in RULES if rule.name not in ignored and (has_all_nodes or not rule.needs_all_nodes)]
    return [Finding(rule, problem, rule.advice_for(sample)) for rule in rules for problem in rule.find(sample)]
