"""What endangers the data, according to a full sample of all servers.

A rule is one function and one row in RULES, which has the most urgent first. The function yields a sentence for each
case that it finds. The names of rules appear in JSON, in metrics and after `--ignore`.
"""

import shlex
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

import attrs
from rich.filesize import decimal

from trivet_deploy.model.cluster_nodes import slots_text
from trivet_deploy.model.info import (
    CANNOT_WRITE,
    CRITICAL_S,
    MODE_SETTING,
    ONE_COPY,
    SENTINELS_MIN,
    SET_ASIDE_ADVICE,
    SYNC,
    WARNING_S,
    can_write,
    distinct,
    expiring,
    has_node_voters,
    is_active,
    is_waiting,
    member_count,
    set_aside_warnings,
    sync_state,
)
from trivet_deploy.model.readiness import node_voters_problem
from trivet_deploy.model.sample import CLOCK_TOLERANCE_S, NO_ANSWER, SETTINGS, FleetSample, NodeSample, ServerSample
from trivet_deploy.tables import key_text
from trivet_wire.addresses import Address
from trivet_wire.slots import SLOT_COUNT
from trivet_wire.units import US_PER_S
from trivet_wire.version import release_refusal

OK: Final = "ok"
WARNING: Final = "warning"
CRITICAL: Final = "critical"
_NEED_VOTERS: Final = (
    *("waits-for-data", "no-primary", "cluster-down", "sync-waiting", "no-quorum", "no-replica", "one-copy"),
    *("no-member", "lost-voter", "not-in-sync"),
)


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


def check(sample: FleetSample, ignored: Collection[str] = ()) -> list[Finding]:
    """Return what the rules find, the most urgent first. `ignored` are names of rules."""
    has_all_nodes = not any(node.is_out_of_reach for node in sample.nodes)
    rules = [rule for rule in RULES if rule.name not in ignored and (has_all_nodes or not rule.needs_all_nodes)]
    findings = [Finding(rule, problem, rule.advice_for(sample)) for rule in rules for problem in rule.find(sample)]
    if any(each.rule.find is lost_majority for each in findings):
        # Their own advice cannot work without voters, and some of it would give up data that still exist.
        advice = "First follow the advice of the rule lost-majority. Accept no loss before that."
        return [attrs.evolve(each, advice=advice) if each.rule.name in _NEED_VOTERS else each for each in findings]
    return findings


# Rules about servers that do not answer, and slots without exactly one owner.


def server_down(sample: FleetSample) -> Iterator[str]:
    for kind, server in sample.servers:
        if server.problem and not server.is_out_of_reach:
            # Starting the server would not help if this tool rejects its certificate.
            detail = f" ({server.error})" if _is_untrusted(server) else ""
            yield f"{kind} {server.address}: {server.problem}{detail}"


def _is_untrusted(server: ServerSample) -> bool:
    return "CERTIFICATE_VERIFY_FAILED" in server.error


def old_release(sample: FleetSample) -> Iterator[str]:
    for kind, server in sample.servers:
        if refusal := release_refusal(server.info):
            yield f"{kind} {server.address} {refusal}"


def loading(sample: FleetSample) -> Iterator[str]:
    # not_in_sync() reports replicas. But in a cluster, a restarted one can call itself a primary until it has loaded.
    for node in sample.owners:
        if "recovery_source" in node.info:
            yield f"{node.address} has restarted, and copies the newer data of replica {node.info['recovery_source']}"
        elif node.info.get("loading") == "1":
            yield f"{node.address} is loading its data"


def waits_for_data(sample: FleetSample) -> Iterator[str]:
    yield from map(str, distinct(wait for server in (*sample.sentinels, *sample.nodes) for wait in server.waits))


def replaced_data(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        yield from set_aside_warnings(node.address, node.info)


def no_primary(sample: FleetSample) -> Iterator[str]:
    if not sample.owners:
        yield "no primary serves keys"
    elif all(node.view for node in sample.owners):
        if missing := sorted(set(range(SLOT_COUNT)).difference(_claims(sample))):
            yield f"no primary serves the slots {slots_text(missing)}"
    else:
        groups = (group for sentinel in sample.sentinels for group in sentinel.groups)
        names = {group["name"] for group in groups if "o_down" in group["flags"]}
        yield from (f"the sentinels regard the primary of {name} as down" for name in sorted(names))


def cluster_down(sample: FleetSample) -> Iterator[str]:
    if names := [str(node.address) for node in sample.nodes if node.is_cluster_down]:
        yield f"clients get CLUSTERDOWN from {', '.join(names)}"


def slot_conflict(sample: FleetSample) -> Iterator[str]:
    if slots := {slot for slot, count in _claims(sample).items() if count > 1}:
        names = [str(node.address) for node in sample.owners if node.view and slots & set(node.view.owned_slots())]
        yield f"{' and '.join(names)} claim the slots {slots_text(sorted(slots))}"


def open_slots(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        if node.view and (slots := node.view.open_slots()):
            yield f"{node.address} migrates or imports the slots {slots_text(sorted(slots))}"


def _claims(sample: FleetSample) -> Counter[int]:
    """Return for each slot how many primaries regard it as their own."""
    return Counter(slot for node in sample.owners if node.view for slot in node.view.owned_slots())


# Rules about the next failover. It needs a replica that may take over, and the votes of sentinels or primaries.


_REFUSED_BY: Final = "votes-refused-by"


def cannot_vote(sample: FleetSample) -> Iterator[str]:
    for sentinel in sample.sentinels:
        if nodes := [node for group in sentinel.groups for node in group.get(_REFUSED_BY, "").split()]:
            yield f"sentinel {sentinel.address} cannot vote: its user lacks +replconf on {', '.join(nodes)}"


def no_quorum(sample: FleetSample) -> Iterator[str]:
    answering, needed = voters(sample)
    if len(answering) < needed:
        yield f"a failover needs the votes of {needed} {_voter_kind(sample)}, and can get {len(answering)}"
        return
    if _voting_nodes(sample):
        return
    # Sentinels that have all stopped cannot be found through a node.
    replicas = [node.view for node in sample.nodes if node.view and not node.is_primary]
    if not sample.sentinels and any(member_count(node.info) for node in sample.nodes):
        yield "synchronous replication needs sentinels to replace or drop a member, and none was found"
    elif replicas and not sample.sentinels and all("nofailover" in view.flags for view in replicas):
        yield "all replicas leave failovers to sentinels, and none was found"
    for sentinel in sample.sentinels:
        # cannot_vote() reports these.
        refused = {group["name"] for group in sentinel.groups if _REFUSED_BY in group}
        if names := [name for name in sentinel.without_quorum if name not in refused]:
            yield f"sentinel {sentinel.address} reaches too few others for {', '.join(names)}"
    # A sentinel without the group, or with another primary for it, answers PING. So CKQUORUM counts it, too.
    unknown = sum(bool(sentinel.is_out_of_reach or sentinel.refused) for sentinel in sample.sentinels)
    for primary in sample.owners:
        groups = [group for sentinel in sample.sentinels for group in sentinel.groups if _is_group_of(primary, group)]
        votes = [max(int(group["quorum"]), (int(group.get("num-other-sentinels", 0)) + 1) // 2 + 1) for group in groups]
        if len(groups) + unknown < min(votes, default=0):
            yield f"a failover of {primary.address} needs {min(votes)} sentinels that watch it, and has {len(groups)}"


def _is_group_of(primary: NodeSample, group: Mapping[str, str]) -> bool:
    # A node can have several addresses, and a sentinel learns the run ID of a restarted node late.
    has_address = (group.get("ip"), group.get("port")) == (primary.address.host, str(primary.address.port))
    return has_address or group.get("runid", "") == primary.info.get("run_id")


def lost_voter(sample: FleetSample) -> Iterator[str]:
    # A voter that is only down has no successor, and server_down() reports it.
    found = {
        f"the voter {record['missing-voters']} is missing, and the sentinel {record['non-voters']} has no vote"
        for sentinel in sample.sentinels
        for record in sentinel.records
        if _has_sentinel_voters(record) and record.get("missing-voters") and record.get("non-voters")
    }
    yield from sorted(found)


def lost_voter_advice(sample: FleetSample) -> str:
    steps = [
        f"`SENTINEL VOTERS {shlex.quote(name)} REPLACE {old[0]} {new[0]}` to {address}"
        for name, (address, record) in _best_records(sample).items()
        if (old := record["missing-voters"].split()) and (new := record["non-voters"].split())
    ]
    if not steps:
        return "The sentinels disagree about that. Check again, and check the network between them."
    return f"If the voter is gone or has lost its file, send {', and '.join(steps)}."


def lost_majority(sample: FleetSample) -> Iterator[str]:
    for name in sorted({*_without_majority(sample), *_unknown_shards(sample)}):
        yield f"too few voters of {name} are left, and the new sentinels have no vote"


def lost_majority_advice(sample: FleetSample) -> str:
    steps = [f"`SENTINEL VOTERS {shlex.quote(name)} RESET` to {to}" for name, to in _without_majority(sample).items()]
    if not steps:
        return (
            "Start the former sentinels with their files. If they are gone for good, the new ones must find these "
            "shards. If they have not after ten seconds, stop each new sentinel, add "
            f"`{'` and `'.join(_unknown_shards(sample).values())}` to its file, start it, and check again."
        )
    return (
        "Start the former sentinels with their files. If they are gone for good, start all nodes that still have data, "
        f"send {', and '.join(steps)}, and check again. Writes that only the lost hosts had are then lost."
    )


def _has_majority(record: Mapping[str, str]) -> bool:
    return len(record["usable-voters"].split()) > len(record["missing-voters"].split())


def _without_majority(sample: FleetSample) -> dict[str, Address]:
    """Return the groups whose voters need a reset and can get one, each with the sentinel to ask."""
    found = {}
    for name, (address, record) in _best_records(sample).items():
        usable, new = (len(record[f"{kind}-voters"].split()) for kind in ("usable", "non"))
        if not _has_majority(record) and new and usable + new >= SENTINELS_MIN:
            found[name] = address
    return found


def _unknown_shards(sample: FleetSample) -> dict[str, str]:
    """Return the groups with data that need the votes of sentinels which lack them, each with its directive.

    New sentinels find a cluster only through a primary, and cannot become voters before that.
    """
    nodes = sorted((node for node in sample.nodes if "shard_id" in node.info), key=lambda node: node.is_primary)
    by_record = {node.info["sync_record_id"]: node for node in nodes if "sync_record_id" in node.info}
    asked = [each for each in sample.sentinels if not (each.problem or each.refused)]
    found = {}
    for name, (_, record) in _best_records(sample).items():
        node = by_record.get(record["id"])
        is_unknown = any(name not in {group["name"] for group in each.groups} for each in asked)
        if node and is_unknown and not _has_majority(record) and len(asked) >= SENTINELS_MIN:
            shard = f"{name.rpartition('-')[0]} {node.info['shard_id']}"
            found[name] = f"sentinel cluster-shard {shard} {node.address.host} {node.address.port}"
    return found


def _best_records(sample: FleetSample) -> dict[str, tuple[Address, Mapping[str, str]]]:
    """Return for each synchronous group the sentinel with the latest record and the most voters, and that record."""
    records = [(sentinel.address, record) for sentinel in sample.sentinels for record in sentinel.records]
    records.sort(key=lambda each: (int(each[1]["version"]), len(each[1]["usable-voters"]), len(each[1]["non-voters"])))
    latest = {record["name"]: (address, record) for address, record in records}
    return {name: latest[name] for name in sorted(latest) if _has_sentinel_voters(latest[name][1])}


def _has_sentinel_voters(record: Mapping[str, str]) -> bool:
    return bool(record.get("members")) and record.get("voter-kind") != "nodes"


def no_failover(sample: FleetSample) -> Iterator[str]:
    for primary in sample.owners:
        obstacles = [_obstacle(sample, replica) for replica in sample.replicas_of(primary)]
        if obstacles and all(obstacles):
            yield f"no replica would replace {primary.address}: {obstacles[0]}"


def no_link(sample: FleetSample) -> Iterator[str]:
    # server_down() reports those that do not answer here either.
    answering = {server.address for _, server in sample.servers if not server.problem}
    for kind, server in sample.servers:
        if silent := sorted(server.unheard & answering):
            yield f"{kind} {server.address} gets no answer from {', '.join(map(str, silent))}"


def voters_on_one_host(sample: FleetSample) -> Iterator[str]:
    answering, needed = voters(sample)
    # Other rules report a missing quorum, and a single host.
    if len(answering) < needed or len({node.host for node in sample.nodes}) == 1:
        return
    if any(voter.is_out_of_reach for voter in answering):
        return
    hosts = Counter(voter.host for voter in answering)
    if _voting_nodes(sample):
        # The nodes spread the votes over the hosts themselves, but one of two hosts always has the majority.
        if len(hosts) == 2:
            yield f"the nodes that vote are only on {' and '.join(sorted(hosts))}, and most of them on one"
        return
    for host, count in hosts.items():
        if len(answering) - count < needed:
            yield f"without host {host}, too few {_voter_kind(sample)} remain for a failover"


def _obstacle(sample: FleetSample, replica: NodeSample) -> str:
    """Return why a replica would not take over if its primary failed, or an empty text."""
    if sample.sentinels or has_node_voters(replica.info):
        if not sample.sentinels and replica.view and "nofailover" in replica.view.flags:
            return "cluster-replica-no-failover is yes"
        return "replica-priority is 0" if replica.info.get("slave_priority") == "0" else ""
    if not replica.cluster or (replica.view and "nofailover" in replica.view.flags):
        return "only sentinels can start a failover, and none was found"
    answering, needed = voters(sample)
    return "the other primaries are no majority" if len(answering) <= needed else ""


def voters(sample: FleetSample) -> tuple[Sequence[ServerSample], int]:
    """Return the voters that answer and can save a vote, and how many votes a failover needs.

    If nodes vote, each node counts, because it takes the place of a voter that has failed.
    """
    if count := _voting_nodes(sample):
        return [node for node in sample.nodes if node.is_out_of_reach or not node.problem], count // 2 + 1
    if sample.sentinels:
        quorums = [int(group["quorum"]) for sentinel in sample.sentinels for group in sentinel.groups]
        alive = [
            each for each in sample.sentinels if each.is_out_of_reach or (not each.problem and can_write(each.info))
        ]
        return alive, max([len(sample.sentinels) // 2 + 1, *quorums])
    size = max((int(node.cluster.get("cluster_size", 0)) for node in sample.nodes), default=0)
    return (sample.owners, size // 2 + 1) if size else ([], 0)


def _voter_kind(sample: FleetSample) -> str:
    return "nodes" if _voting_nodes(sample) else "sentinels" if sample.sentinels else "primaries"


def _voting_nodes(sample: FleetSample) -> int:
    """Return the number of voters that a shard has if they are nodes; otherwise 0."""
    return max((int(node.info["sync_voters"]) for node in sample.nodes if has_node_voters(node.info)), default=0)


# Rules about replicas: whether the data has a second, recent copy on another host.


# The nodes answer at slightly different moments, so a busy replica always seems to be a little behind.
_LAG_MAX_BYTES: Final = 10_000_000
# A replica acknowledges every second.
_LAG_MAX_S: Final = 5
# For each reason. The JSON has all keys whole.
_KEYS_SHOWN_MAX: Final = 10
_KEY_SHOWN_MAX_BYTES: Final = 100


def differ(sample: FleetSample) -> Iterator[str]:
    named = {each.replica: each for each in sample.comparisons or () if each.differences}
    for each in named.values():
        yield f"replica {each.replica} differs from {each.primary}: {_by_reason(each.differences)}"
    for node in sample.nodes:
        if node.count_difference and node.address not in named:
            yield f"replica {node.address} has {node.count_difference}, and lag does not explain that"


def differ_advice(sample: FleetSample) -> str:
    first = "`trivet cluster check --data` names the keys. " if sample.comparisons is None else ""
    return (
        f"{first}A failover would serve the replica's data. If the primary's are right, stop the replica, move its "
        "snapshot and append-only files away, and start it: it then copies all data anew."
    )


def not_compared(sample: FleetSample) -> Iterator[str]:
    if sample.comparisons is None:
        return
    for each in sample.comparisons:
        if each.obstacle:
            yield f"the data of {each.replica} were not {'all ' if each.keys else ''}compared: {each.obstacle}"
        if each.skipped:
            yield f"some data of {each.replica} were not compared: {_by_reason(each.skipped)}"
    tried = {each.replica for each in sample.comparisons}
    for node in sample.nodes:
        if node.info and not node.is_primary and node.address not in tried:
            yield f"the data of {node.address} were not compared: it has become a replica meanwhile"


def _by_reason(reasons: Mapping[tuple[int, bytes | None], str]) -> str:
    """Return a text such as `missing on the replica (2 keys: "a", "b" in database 3); different functions`."""
    names: dict[str, list[str]] = {reason: [] for reason in sorted(reasons.values())}
    for (database, key), reason in reasons.items():
        if key is not None:
            text = key_text(key[:_KEY_SHOWN_MAX_BYTES]) + ("..." if len(key) > _KEY_SHOWN_MAX_BYTES else "")
            names[reason].append(f'"{text}" in database {database}' if database else f'"{text}"')
    parts = []
    for reason, keys in names.items():
        shown = ", ".join(sorted(keys)[:_KEYS_SHOWN_MAX]) + (", ..." if len(keys) > _KEYS_SHOWN_MAX else "")
        parts.append(f"{reason} ({len(keys):,} {'key' if len(keys) == 1 else 'keys'}: {shown})" if keys else reason)
    return "; ".join(parts)


def clocks(sample: FleetSample) -> Iterator[str]:
    for primary in sample.owners:
        for replica in sample.replicas_of(primary):
            times_us = [int(node.info.get("server_time_usec", 0)) for node in (primary, replica)]
            ahead_s = (times_us[1] - times_us[0]) / US_PER_S
            if all(times_us) and abs(ahead_s) > CLOCK_TOLERANCE_S:
                side = "ahead of" if ahead_s > 0 else "behind"
                yield f"the clock of replica {replica.address} is {abs(ahead_s):,.0f} s {side} its primary's"


def no_replica(sample: FleetSample) -> Iterator[str]:
    for primary in sample.owners:
        if not sample.replicas_of(primary) and "recovery_source" not in primary.info:
            yield f"primary {primary.address} has no replica that is in sync"


def writes_refused(sample: FleetSample) -> Iterator[str]:
    for primary in sample.owners:
        needed = int(primary.settings.get("min-replicas-to-write", 0))
        if (good := int(primary.info.get("min_slaves_good_slaves", needed))) < needed:
            yield f"clients get NOREPLICAS from {primary.address}, which has {good} of {needed} replicas"


def one_host(sample: FleetSample) -> Iterator[str]:
    primaries = defaultdict(list)
    for primary in sample.owners:
        if {replica.host for replica in sample.replicas_of(primary)} == {primary.host}:
            primaries[primary.host].append(str(primary.address))
    for host, names in primaries.items():
        yield f"host {host} has all copies of {', '.join(names)}"


def one_host_advice(sample: FleetSample) -> str:
    # A node that does not answer has not told its host-id.
    if len({node.host for node in sample.nodes if node.info}) == 1:
        return (
            "Give each primary a replica on a second machine. If one machine is enough, as for development, "
            "pass `--ignore one-host`."
        )
    return f"Give each primary a replica on another host. {_how_to_move_replicas(sample)}"


def one_zone(sample: FleetSample) -> Iterator[str]:
    if len({node.zone for node in sample.nodes} - {""}) < 2:
        return
    for primary in sample.owners:
        replicas = sample.replicas_of(primary)
        # one_host() reports the others.
        is_on_several_hosts = any(replica.host != primary.host for replica in replicas)
        if is_on_several_hosts and primary.zone and {replica.zone for replica in replicas} == {primary.zone}:
            yield f"zone {primary.zone} has all copies of {primary.address}"


def one_zone_advice(sample: FleetSample) -> str:
    return f"Give each primary a replica in another zone. {_how_to_move_replicas(sample)}"


def _how_to_move_replicas(sample: FleetSample) -> str:
    if any(node.cluster for node in sample.nodes):
        return "`trivet form --spread` exchanges replicas."
    return "Start a node there, and send it REPLICAOF."


def not_in_sync(sample: FleetSample) -> Iterator[str]:
    # A primary refuses its replicas while it copies newer data, which loading() reports.
    copying = {node.address for node in sample.nodes if "recovery_source" in node.info}
    for node in sample.nodes:
        if "master_link_error" in node.info:
            yield f"replica {node.address} has stopped: {node.info['master_link_error']}"
        elif node.info.get("master_sync_in_progress") == "1":
            yield f"replica {node.address} is still copying the data of its primary"
        elif node.lacks_link and node.followed not in copying:
            yield f"replica {node.address} has no link to {node.followed}"


def lag(sample: FleetSample) -> Iterator[str]:
    for primary in sample.owners:
        for replica in sample.replicas_of(primary):
            if (behind := sample.lag_bytes(replica) or 0) > _LAG_MAX_BYTES:
                yield f"replica {replica.address} is {decimal(behind)} behind {primary.address}"
        for link in primary.numbered("slave").values():
            if link["state"] == "online" and int(link["lag"]) > _LAG_MAX_S:
                yield f"replica {link['ip']}:{link['port']} has acknowledged nothing for {link['lag']} s"


# Rules about synchronous replication, and what prevents a switch of the mode.


def waiting(sample: FleetSample) -> Iterator[str]:
    for node in sample.owners:
        if is_waiting(node.info):
            yield f"{node.address} serves no keys: {node.info.get('sync_reason')}"


def not_begun(sample: FleetSample) -> Iterator[str]:
    for node in sample.owners:
        if node.info.get("sync_state") == "starting":
            yield f"synchronous replication has not begun on {node.address}: {node.info.get('sync_reason')}"


def one_copy(sample: FleetSample) -> Iterator[str]:
    for node in sample.owners:
        if sync_state(node.info) == ONE_COPY:
            yield f"only {node.address} has all acknowledged writes of its shard"


def no_member(sample: FleetSample) -> Iterator[str]:
    for primary in sample.owners:
        for replica in sample.replicas_of(primary) if is_active(primary.info) else ():
            if replica.info.get("sync_is_member") != "1":
                problem = f"replica {replica.address} is no member, so it cannot replace {primary.address}"
                yield ": ".join(filter(None, (problem, replica.info.get("sync_reason"))))


def slow_member(sample: FleetSample) -> Iterator[str]:
    for primary in sample.owners:
        for address in primary.info.get("sync_slow_members", "").split():
            yield f"replica {address} is slow, and the clients of {primary.address} wait for it most of the time"


def obstacles(sample: FleetSample, mode: str) -> list[str]:
    """Return why the servers cannot switch to `mode` now."""
    found = [f"node {node.address}: {node.problem}" for node in sample.nodes if node.problem]
    for node in (node for node in sample.nodes if not node.problem):
        if node.refused:
            found.append(f"{node.address} refuses {', '.join(node.refused)}")
        elif mode == SYNC and MODE_SETTING not in node.settings:
            found.append(f"{node.address} has no synchronous replication: replace it by a node of Trivet")
        elif mode == SYNC and node.settings["appendonly"] != "yes":
            found.append(f"{node.address} needs appendonly yes")
    if mode == SYNC:
        sentinels = sum("trivet_version" in sentinel.info for sentinel in sample.sentinels)
        answering = [node for node in sample.nodes if not node.problem]
        if sentinels < SENTINELS_MIN and (problem := node_voters_problem(answering)):
            found.append(f"{SENTINELS_MIN} sentinels of Trivet must answer, not {sentinels}, because {problem}")
        found += [
            f"{node.address} has no replica that is in sync" for node in sample.owners if not sample.replicas_of(node)
        ]
    return found


# Rules about the disk, the memory, the certificates and the settings of servers.


_MEMORY_SHARE_MAX: Final = 0.9
_DISK_STATUSES: Final = {
    "aof_last_write_status": "write to the append-only file",
    "aof_last_bgrewrite_status": "rewrite of the append-only file",
    "rdb_last_bgsave_status": "snapshot",
    "disk_trial_status": "trial write to the data directory",
}


def disk(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        for field, operation in _DISK_STATUSES.items():
            if node.info.get(field, "ok") != "ok":
                yield f"the last {operation} failed on {node.address}"


def sentinel_disk(sample: FleetSample) -> Iterator[str]:
    for sentinel in sample.sentinels:
        if not can_write(sentinel.info):
            yield f"sentinel {sentinel.address} {CANNOT_WRITE}, so it cannot vote"


def certificate_urgent(sample: FleetSample) -> Iterator[str]:
    return _expiring(sample, 0, CRITICAL_S)


def certificate(sample: FleetSample) -> Iterator[str]:
    return _expiring(sample, CRITICAL_S, WARNING_S)


def _expiring(sample: FleetSample, from_s: int, before_s: int) -> Iterator[str]:
    for kind, server in sample.servers:
        if texts := list(expiring(server.info, from_s, before_s)):
            yield f"{kind} {server.address}: its {', and its '.join(texts)}"


def no_persistence(sample: FleetSample) -> Iterator[str]:
    for node in sample.owners:
        if node.settings.get("appendonly") == "no" and node.settings.get("save") == "":
            yield f"primary {node.address} writes neither an append-only file nor snapshots"


def short_history(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        reach_s, wanted_s = _number(node, "aof_history_reach_seconds"), _number(node, "aof_history_wanted_seconds")
        # The history of a new node is short, too, but lacks nothing.
        if reach_s < wanted_s and _number(node, "aof_history_early_deletions"):
            yield f"the history of {node.address} reaches back {reach_s:,} s instead of {wanted_s:,} s"


def memory(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        limits = [("the host's memory", _number(node, "used_memory_rss"), _number(node, "total_system_memory"))]
        # A cache that may evict any key is meant to be full.
        if not node.info.get("maxmemory_policy", "").startswith("allkeys"):
            counted = _number(node, "used_memory") - _number(node, "mem_not_counted_for_evict")
            limits.append(("maxmemory", counted, _number(node, "maxmemory")))
        for name, used, limit in limits:
            if limit and used >= _MEMORY_SHARE_MAX * limit:
                yield f"{node.address} uses {100 * used // limit} % of {name} ({decimal(limit)})"


def settings(sample: FleetSample) -> Iterator[str]:
    shards = [[primary, *sample.replicas_of(primary)] for primary in sample.owners]
    is_cluster = any(node.cluster for node in sample.nodes)
    for name in SETTINGS:
        # Shards can have different sizes. Outside a cluster, they are independent.
        groups: Sequence[Sequence[NodeSample]] = [sample.nodes] if is_cluster and name != "maxmemory" else shards
        for nodes in groups:
            yield from _difference(name, nodes)


def users(sample: FleetSample) -> Iterator[str]:
    shards: list[Sequence[NodeSample]] = [[primary, *sample.replicas_of(primary)] for primary in sample.owners]
    for group in [sample.nodes] if any(node.cluster for node in sample.nodes) else shards:
        nodes = [node for node in group if node.users]
        for name in sorted({name for node in nodes for name in node.users}):
            first, *others = (node for node in nodes if name in node.users)
            if lacking := [str(node.address) for node in nodes if name not in node.users]:
                yield f"the user {name} of {first.address} is missing on {', '.join(lacking)}"
            if differing := [str(node.address) for node in others if node.users[name] != first.users[name]]:
                yield f"the user {name} of {first.address} has other rules or passwords on {', '.join(differing)}"


def open_bus(sample: FleetSample) -> Iterator[str]:
    if names := [str(node.address) for node in sample.nodes if node.has_open_bus]:
        yield f"clients need a password, but every peer may use the cluster bus of {', '.join(names)}"


def unchecked(sample: FleetSample) -> Iterator[str]:
    for server in (*sample.nodes, *sample.sentinels):
        if server.is_out_of_reach:
            yield f"{server.address} accepts no connection from here, but other servers reach it"
        if server.refused:
            yield f"{server.address} refuses {', '.join(server.refused)}"


def _difference(name: str, nodes: Sequence[NodeSample]) -> Iterator[str]:
    by_value = defaultdict(list)
    for node in nodes:
        if name in node.settings:
            by_value[node.settings[name]].append(str(node.address))
    if len(by_value) > 1:
        usual, *others = sorted(by_value, key=lambda value: -len(by_value[value]))
        exceptions = "; ".join(f'"{value}" on {", ".join(by_value[value])}' for value in others)
        yield f'{name} is {exceptions}, but "{usual}" on {by_value[usual][0]}'


def _number(node: NodeSample, field: str) -> int:
    return int(node.info.get(field, 0))


# The table.


_CHECK_LINKS: Final = "Check the network and the passwords between them, and read their logs."


def _silent(servers: Iterable[ServerSample]) -> list[str]:
    """Return the servers that a start may help. One that refuses this tool, or that other servers reach, runs."""
    return [str(each.address) for each in servers if each.problem == NO_ANSWER and not _is_untrusted(each)]


def _all_run(sample: FleetSample) -> bool:
    """Return whether all nodes and voters run. A node leads neither to stopped sentinels nor to a stopped member."""
    is_cluster = any(node.cluster for node in sample.nodes)
    members = max((member_count(node.info) for node in sample.nodes), default=0)
    has_no_failover = any(node.view and "nofailover" in node.view.flags for node in sample.nodes)
    uses_sentinels = not _voting_nodes(sample) and (members or has_no_failover)
    are_found = bool(sample.sentinels) or (is_cluster and not uses_sentinels)
    return are_found and len(sample.nodes) >= members and not _silent((*sample.nodes, *sample.sentinels))


def _has_lost_node(sample: FleetSample) -> bool:
    """Return whether a node knows an owner of slots that no server of the sample is, as after the loss of a disk."""
    ids = {node.view.id for node in sample.nodes if node.view}
    return any(each.slots and each.id not in ids for node in sample.nodes for each in node.known)


def _advise_on_cluster_down(sample: FleetSample) -> str:
    bus = (
        "Check that the nodes reach each other's bus ports, and that they have the same cluster-secret, or without "
        "one the same password. A node logs each peer that it refuses."
    )
    if silent := _silent(sample.nodes):
        return f"Start the nodes that do not answer: {', '.join(silent)}. {bus}"
    if _has_lost_node(sample):
        return f"A node with slots is missing, or another runs at its address. Start it with its files. {bus}"
    return f"All nodes run. {bus}"


def _advise_on_waiting_shard(sample: FleetSample) -> str:
    first = f"All servers run. {_CHECK_LINKS}" if _all_run(sample) else "Start the missing member or voters."
    return f"{first} If all members are lost, FAILOVER ACCEPT-LOSS promotes another node."


def _advise_on_quorum(sample: FleetSample) -> str:
    first = "All voters run. Let" if _all_run(sample) else "Start the missing voters, let"
    last = "" if _voting_nodes(sample) else " All sentinels must monitor the same primary."
    return f"{first} them write their files, or restore the network and the passwords between them.{last}"


def _unless_replicas_run(advice: str) -> Callable[[FleetSample], str]:
    """Return an advice to start a replica, which gives way if each primary has one and none is missing."""

    def advise(sample: FleetSample) -> str:
        followed = {node.followed for node in sample.nodes}
        have_replicas = all(primary.address in followed or sample.replicas_of(primary) for primary in sample.owners)
        if _silent(sample.nodes) or not have_replicas:
            return advice
        return "Its replicas run. If this lasts, follow the advice about them, and read their logs."

    return advise


def _advise_on_refused_writes(sample: FleetSample) -> str:
    first = "Start or add replicas" if _silent(sample.nodes) else "Bring its replicas in sync, add further ones"
    return f"{first}, or lower min-replicas-to-write."


def _advise_on_missing_primary(sample: FleetSample) -> str:
    if all(len(node.known) == 1 and not node.slots for node in sample.nodes):
        return "This node has not joined a cluster. `trivet form` joins it, or says why not. Also check another node."
    if any(waits_for_data(sample)):
        return "Follow the advice of the rule waits-for-data."
    if _all_run(sample) and not _has_lost_node(sample):
        unowned = " If no node lists these slots, `redis-cli --cluster fix` assigns them."
        is_cluster = any(node.cluster for node in sample.nodes)
        return f"All servers run. {_CHECK_LINKS}{unowned if is_cluster else ''}"
    if _voting_nodes(sample):
        return (
            "A member takes over as soon as most of the nodes that vote run. Start the missing nodes. If they are gone "
            "for good, send FAILOVER ACCEPT-LOSS to one replica of each lost primary, if possible one with "
            f"sync_is_member:1.{_how_to_give_up(sample)}"
        )
    if any(member_count(node.info) for node in sample.nodes):
        return (
            "A member takes over as soon as most sentinels run. Start the missing servers. If their hosts are gone for "
            f"good, replace these, and check again.{_how_to_give_up(sample)}"
        )
    return (
        "Start the primary. If it is lost, promote a replica: CLUSTER FAILOVER FORCE, CLUSTER FAILOVER TAKEOVER if "
        "half of the primaries are lost, or REPLICAOF NO ONE without a cluster. "
        f"If its log says `Busy for`, wait, or send SENTINEL FAILOVER or CLUSTER FAILOVER.{_how_to_give_up(sample)}"
    )


_DIVERGED_ADVICE: Final = (
    "A replica that waits for REPLICAOF and its primary have different data, and both serve them. If those of the "
    "primary are right, send that command: the replica then follows, and sets its own data aside in a file."
)


def _advise_on_wait(sample: FleetSample) -> str:
    diverged = sum("waiting_replica" in node.info for node in sample.nodes)
    if diverged >= len(list(waits_for_data(sample))):
        return _DIVERGED_ADVICE
    text = (
        "Start the missing node with its files, and no write is lost. Accept the loss only if they are gone for good."
    )
    if any(member_count(node.info) and not node.cluster for node in sample.nodes):
        # A sentinel finds a replica that is no member only through a primary that serves.
        text += (
            " Most sentinels must know the node that accepts it. If SENTINEL REPLICAS of a new one lacks that node, "
            "stop the sentinel, add `sentinel known-replica NAME HOST PORT` to its file, and start it."
        )
    return text + _how_to_give_up(sample) + (f" {_DIVERGED_ADVICE}" if diverged else "")


def _may_recover_data(sample: FleetSample) -> bool:
    """Return whether a node runs that may have data which are not served yet."""
    primaries = {node.view.id for node in sample.nodes if node.view and node.is_primary}
    for node in (node for node in sample.nodes if node.problem != NO_ANSWER):
        if node.view is None or node.info.get("loading") == "1":
            return True
        if not node.is_primary and node.view.primary_id not in primaries:
            return True
    # An idle primary does not notice that its voters are gone.
    decidable = {record["id"] for _, record in _best_records(sample).values() if _has_majority(record)}
    with_sentinels = [node.info for node in sample.owners if member_count(node.info) and not has_node_voters(node.info)]
    needed = {info.get("sync_record_id") for info in with_sentinels}
    return any(waiting(sample)) or not needed <= decidable


def _how_to_give_up(sample: FleetSample) -> str:
    """Return a further sentence if no node of some shard of a cluster answers, and all other shards are repaired."""
    entry = next((node for node in sample.owners if node.view), None)
    if entry is None or _may_recover_data(sample):
        return ""
    # The entry may not have heard of a failover yet, so the owners' own claims decide.
    claimed = _claims(sample).keys()
    reached = {node.primary_id or node.id for node in entry.known if node.is_usable and "fail?" not in node.flags}
    silent = (node for node in entry.known if node.slots and node.id not in reached)
    lost = next((node for node in silent if claimed.isdisjoint(node.owned_slots())), None)
    if lost is None:
        return ""
    return (
        f" No node with the slots {slots_text(lost.owned_slots())} answers. If all their files are lost, "
        f"`trivet cluster give-up-shard {lost.id[:8]} {shlex.quote(str(entry.address))}` gives these slots, empty, to "
        "the other primaries. To keep the number of shards, add `--to` for each new node, as `trivet form` prints it."
    )


def _advise_on_silent_server(sample: FleetSample) -> str:
    if not _silent(server for _, server in sample.servers):
        return "It runs, but this check cannot use it. Give all servers the same login and a valid certificate."
    text = "Read its log, and start it."
    if any(node.cluster for node in sample.nodes):
        text += " `trivet cluster remove-node` removes a lost node, once the others regard it as failed."
    # After a reset, a sentinel finds the replicas only through their primary.
    if sample.sentinels and not any(no_primary(sample)) and not any(no_quorum(sample)):
        text += " If no server will replace it, send SENTINEL RESET NAME to one sentinel after the other."
    return text


_RENEW: Final = (
    "Replace its files with renewed ones. Trivet loads them by itself, unless tls-auto-reload-interval is 0. "
    "Otherwise send CONFIG SET tls-cert-file, or restart the server."
)

RULES: Final = (
    Rule("lost-majority", CRITICAL, lost_majority, lost_majority_advice),
    Rule("waits-for-data", CRITICAL, waits_for_data, _advise_on_wait),
    Rule("no-primary", CRITICAL, no_primary, _advise_on_missing_primary, needs_all_nodes=True),
    Rule("cluster-down", CRITICAL, cluster_down, _advise_on_cluster_down),
    Rule(
        "slot-conflict",
        CRITICAL,
        slot_conflict,
        "Restore the network between these nodes. The older claim then loses its writes.",
    ),
    Rule(
        "cannot-vote",
        CRITICAL,
        cannot_vote,
        "Send these nodes `ACL SETUSER NAME +replconf` for the sentinels' auth-user, then `CONFIG REWRITE`, or with an "
        "aclfile `ACL SAVE`. Without a majority of votes, the failure of any member stops its shard.",
    ),
    Rule("sync-waiting", CRITICAL, waiting, _advise_on_waiting_shard),
    Rule("no-quorum", CRITICAL, no_quorum, _advise_on_quorum, needs_all_nodes=True),
    Rule("disk", CRITICAL, disk, "Read the node's log. Free or repair its disk, then send BGSAVE or BGREWRITEAOF."),
    Rule("writes-refused", CRITICAL, writes_refused, _advise_on_refused_writes),
    Rule("sentinel-disk", CRITICAL, sentinel_disk, "Read the sentinel's log. Free or repair its disk."),
    Rule("copies-differ", CRITICAL, differ, differ_advice),
    Rule("certificate-urgent", CRITICAL, certificate_urgent, _RENEW),
    Rule("replaced-data", WARNING, replaced_data, SET_ASIDE_ADVICE),
    Rule("server-down", WARNING, server_down, _advise_on_silent_server),
    Rule("loading", WARNING, loading, "Wait, because a restart would begin anew. Clients wait, or get LOADING."),
    Rule(
        "no-replica",
        WARNING,
        no_replica,
        _unless_replicas_run(
            "Start its replica, or add one: `trivet cluster add-node --replica-of`, or REPLICAOF without a cluster."
        ),
        needs_all_nodes=True,
    ),
    Rule(
        "sync-starting",
        WARNING,
        not_begun,
        "Run three sentinels of Trivet that reach the node, or three nodes of a cluster with "
        "cluster-replica-no-failover no. Otherwise set replication-mode async.",
    ),
    Rule(
        "one-copy",
        WARNING,
        one_copy,
        _unless_replicas_run("Start or add a replica. Until then, a failure of this node stops its shard."),
    ),
    Rule(
        "no-member",
        WARNING,
        no_member,
        "If it lasts, give the replica appendonly yes and replication-mode sync, and check that most voters run.",
    ),
    Rule(
        "slow-member",
        WARNING,
        slow_member,
        "Check the replica's CPU time, disk and network. If it stays slow, replace it by another one.",
    ),
    Rule("old-release", WARNING, old_release, "Upgrade it before you start a newer server beside it."),
    Rule("lost-voter", WARNING, lost_voter, lost_voter_advice),
    Rule(
        "no-failover",
        WARNING,
        no_failover,
        "Give a replica a replica-priority above 0. Run three sentinels, or a cluster with cluster-replica-no-failover "
        "no and three nodes. An asynchronous cluster needs three primaries.",
        needs_all_nodes=True,
    ),
    Rule(
        "no-link",
        WARNING,
        no_link,
        "If it lasts, check the network and the passwords between these servers. A failover may need this link.",
    ),
    Rule("not-in-sync", WARNING, not_in_sync, "If it lasts, read the replica's log. Check the network and masterauth."),
    Rule("lag", WARNING, lag, "Check the replica's CPU time, disk and network. A failover would lose what it lacks."),
    Rule(
        "clocks",
        WARNING,
        clocks,
        "Synchronize the clocks of the hosts. After a failover, keys would expire too early or too late.",
    ),
    Rule("certificate", WARNING, certificate, _RENEW),
    Rule(
        "open-slots",
        WARNING,
        open_slots,
        "If no tool is moving them, `trivet cluster rebalance` completes the move.",
    ),
    Rule("memory", WARNING, memory, "Give it more memory, delete keys, or add a shard with `trivet cluster add-node`."),
    Rule("settings", WARNING, settings, "Choose one value, and set it with CONFIG SET and in the configuration files."),
    Rule(
        "users",
        WARNING,
        users,
        "After a failover, clients would have other rights. ACL LIST shows the rules on a node that is right. With "
        "synchronous replication, send it `ACL SHARE`. Otherwise send the others `ACL SETUSER NAME reset RULES` or "
        "`ACL DELUSER NAME`, then `CONFIG REWRITE`, or with an aclfile `ACL SAVE`.",
    ),
    Rule("no-persistence", WARNING, no_persistence, "Set appendonly yes, unless a restart may lose all keys."),
    Rule(
        "short-history",
        WARNING,
        short_history,
        "Raise aof-history-max-size or free the disk, as the node's log says, and the history grows again. "
        "If a shorter one is enough, lower aof-history-seconds.",
    ),
    Rule(
        "open-bus",
        WARNING,
        open_bus,
        "Set cluster-secret-required yes once all nodes are upgraded, or set tls-cluster yes and tls-allow-plain no.",
    ),
    Rule("one-host", WARNING, one_host, one_host_advice, needs_all_nodes=True),
    Rule("one-zone", WARNING, one_zone, one_zone_advice, needs_all_nodes=True),
    Rule(
        "voters-on-one-host",
        WARNING,
        voters_on_one_host,
        "Spread the voters over at least three hosts.",
        needs_all_nodes=True,
    ),
    Rule(
        "not-compared",
        WARNING,
        not_compared,
        "These data may differ. Remove the cause, and check again. Data that change all the time need a greater "
        "--pause-ms, or a quieter hour.",
    ),
    Rule(
        "unchecked",
        WARNING,
        unchecked,
        "Permit refused commands to the user. For a server out of reach, run this in its network, or give it an "
        "external-endpoint. Until then, some rules cannot work.",
    ),
)
