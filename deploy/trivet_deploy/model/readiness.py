"""Whether servers have taken their roles, and agree about them. Tools wait for that after a start, or before a change.

A function whose name ends in `problem` returns why that is not so, or an empty text. A text about one server follows
its name. Counts have the form `7 of 30 nodes`, by which the forming of a cluster recognizes progress.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from trivet_deploy.model.cluster_nodes import NodeView, own_view, roles, slot_owners
from trivet_deploy.model.info import SENTINELS_MIN, VOTING_NODES_MIN, pairs, primary_of, sync_problem
from trivet_deploy.model.sample import FleetSample, NodeSample, ServerSample
from trivet_wire.connection import Reply

CLUSTER_DOWN: Final = "cluster down"


def outage(node: NodeSample) -> str:
    """Return in a few words why a node that answers does not do its part, or an empty text."""
    if node.info.get("loading") == "1":
        return "loading"
    return CLUSTER_DOWN if node.is_cluster_down else "not in sync" if node.lacks_link else ""


def node_problem(node: NodeSample, *, members: int = 0, replicas: int = 0, primary_port: int | None = None) -> str:
    """The node must serve or replicate, know `members` nodes of its cluster, and as a primary have `replicas`."""
    if node.waits:
        return str(node.waits[0])
    known = int(node.cluster.get("cluster_known_nodes", 0))
    if known < members:
        return f"cluster_state:{node.cluster.get('cluster_state')}, knows {known} of {members} nodes"
    if reason := outage(node):
        return "regards the cluster as down" if reason == CLUSTER_DOWN else f"is {reason}"
    if primary_port not in (None, (node.followed or node.address).port):
        return "does not follow the primary yet"
    if node.is_primary and (count := int(node.info.get("connected_slaves", 0))) < replicas:
        return f"is a primary with {count} of {replicas} replicas"
    return ""


def member_problem(node: NodeSample) -> str:
    """With synchronous replication, the node must be a member. A primary without slots has no members yet."""
    return "" if node.is_primary and node.slots == 0 else sync_problem(node.info)


def proxy_problem(proxy: ServerSample, primary_port: int | None = None) -> str:
    if not (primary := primary_of(proxy.info)):
        return "knows no primary"
    return "" if primary_port is None or primary.endswith(f":{primary_port}") else "does not follow the primary yet"


def sentinel_problem(masters: Sequence[Reply], shards: int, replicas: int, sentinels: int) -> str:
    """Return why a sentinel is not ready, according to its reply to SENTINEL MASTERS, or an empty text.

    It must know this many shards, each with this many replicas, and all sentinels. No primary may be down.
    """
    known = [pairs(each) for each in masters]
    if len(known) < shards:
        return f"knows {len(known)} of {shards} shards"
    problems = [problem for shard in known if (problem := _shard_problem(shard, replicas, sentinels))]
    if problems and len(known) > 1:
        return f"{problems[0]}; {len(known) - len(problems)} of {len(known)} are ready"
    return "".join(problems)


def _shard_problem(shard: dict[str, str], replicas: int, sentinels: int) -> str:
    if "down" in shard["flags"]:
        return f"regards the primary of shard {shard['name']} as down"
    known_replicas, others = int(shard["num-slaves"]), int(shard["num-other-sentinels"])
    if known_replicas < replicas or others < sentinels - 1:
        return f"knows {known_replicas} replicas and {others} other sentinels of shard {shard['name']}"
    return ""


def voter_problem(records: Iterable[Mapping[str, str]], sentinels: int) -> str:
    """With synchronous replication, any one of `sentinels` must be able to fail. `records` come from one of them."""
    for record in records:
        if record.get("voter-kind") == "nodes":
            if record["members"] and sentinels >= SENTINELS_MIN:
                return f"waits until the nodes of {record['name']} hand their votes over to the sentinels"
            continue
        usable, missing = (len(record[f"{kind}-voters"].split()) for kind in ("usable", "missing"))
        if record["members"] and usable < sentinels and usable - 1 <= missing + 1:
            return (
                f"reaches {usable} of {usable + missing} voters of {record['name']}, so a further failure would stop "
                "failovers. If a sentinel has lost its file, `trivet cluster check` shows how to give it a vote"
            )
    return ""


def node_voters_problem(nodes: Sequence[NodeSample]) -> str:
    """Return why these nodes cannot vote in the place of sentinels, or an empty text. They need INFO server."""
    if not all(node.view for node in nodes):
        return "these nodes are no cluster"
    if (count := max((len(node.known) for node in nodes), default=0)) < VOTING_NODES_MIN:
        return f"this cluster has only {count} node{'s' * (count != 1)}"
    for node in nodes:
        if node.view and "nofailover" in node.view.flags:
            return f"{node.address} has cluster-replica-no-failover yes"
        if node.info.get("trivet_version", "").startswith("0.11."):
            return f"{node.address} runs Trivet 0.11, which cannot vote"
    return ""


def owner_problem(known: Sequence[NodeView]) -> str:
    """No node with slots may have failed."""
    if failed := [node for node in known if node.slots and not node.is_usable]:
        return (
            f"{failed[0].name} has failed, and owns slots. Start it again. If it is lost for good, start all its "
            "replicas, and follow the advice of `trivet cluster check`. "
            "If all its copies are lost: `trivet cluster give-up-shard`"
        )
    return ""


def slots_problem(known: Sequence[NodeView], primaries: Iterable[NodeSample]) -> str:
    """Each slot must have an owner among `known`, and `primaries` must name the same owners."""
    owners, names = slot_owners(known), {"": "no node"} | {node.id: node.name for node in known}
    for primary in primaries:
        if (others := slot_owners(primary.known)) != owners:
            slot = next(slot for slot, owner in enumerate(owners) if owner != others[slot])
            return (
                f"the nodes do not agree who owns slot {slot}: {primary.address} says "
                f"{names.get(others[slot], others[slot])}, another says {names[owners[slot]]}"
            )
    if "" in owners:
        return (
            f"{owners.count('')} slots have no owner, the first is {owners.index('')}. "
            f"`redis-cli --cluster fix {own_view(known).address}` assigns them"
        )
    return ""


def views_problem(nodes: Iterable[NodeSample], *, needs_replicas: bool = False) -> str:
    """The nodes of a cluster must agree about all roles, and regard no node as failed or loading."""
    first: Sequence[NodeView] = ()
    is_agreed = True
    for node in nodes:
        if node.known == first:
            continue
        if failed := [other.name for other in node.known if other.is_member and not other.is_usable]:
            return f"{node.address} regards {', '.join(failed)} as failed"
        if loading := [other.name for other in node.known if "loading" in other.flags]:
            # Clients do not use such a replica, or wait for it.
            return f"{node.address} regards {', '.join(loading)} as loading"
        is_agreed = is_agreed and (not first or roles(first) == roles(node.known))
        first = first or node.known
    if not is_agreed:
        return "the nodes disagree about their roles"
    followed = {node.primary_id for node in first}
    alone = [node for node in first if not node.primary_id and node.id not in followed]
    return f"{alone[0].name} has no replica" if needs_replicas and alone else ""


def disagreements(sample: FleetSample) -> Iterator[str]:
    """Yield what shows that a failover is under way, or that an announced address leads to another system."""
    if len(sample.owners) > 1 and not all(primary.view for primary in sample.owners):
        names = " and ".join(str(primary.address) for primary in sample.owners)
        yield f"{names} are primaries of no common cluster; if that is intended, name the one to drill"
    for node in sample.nodes:
        if sample.primary_of(node) is None:
            yield f"{node.address} follows none of these primaries"
    if problem := views_problem(sample.nodes):
        yield problem
    replicas = {primary.info["run_id"]: len(sample.replicas_of(primary)) for primary in sample.owners}
    for sentinel in sample.sentinels:
        groups = sample.groups_of(sentinel)
        if len(groups) < len(sample.owners):
            yield f"sentinel {sentinel.address} does not know all current primaries"
        for group in groups:
            if group["flags"] != "master":
                yield f"sentinel {sentinel.address} reports {group['flags']} for {group['name']}"
            elif int(group["num-slaves"]) < replicas[group["runid"]]:
                yield f"sentinel {sentinel.address} does not know all replicas of {group['name']} yet"
