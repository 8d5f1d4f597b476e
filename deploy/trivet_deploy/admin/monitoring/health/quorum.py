"""Rules about the next failover. It needs a replica that may take over, and the votes of sentinels or primaries."""

from collections import Counter
from collections.abc import Iterator, Sequence

from trivet_deploy.admin.monitoring.samples import FleetSample, NodeSample, Sample
from trivet_deploy.admin.queries.disks import can_write
from trivet_deploy.admin.queries.sync_view import member_count


def no_quorum(sample: FleetSample) -> Iterator[str]:
    answering, needed = _voters(sample)
    if len(answering) < needed:
        yield f"a failover needs the votes of {needed} {_voter_kind(sample)}, and can get {len(answering)}"
        return
    # Sentinels that have all stopped cannot be found through a node.
    replicas = [node.view for node in sample.nodes if node.view and not node.is_primary]
    if not sample.sentinels and any(member_count(node.info) for node in sample.nodes):
        yield "synchronous replication needs sentinels to replace or drop a member, and none was found"
    elif replicas and not sample.sentinels and all("nofailover" in view.flags for view in replicas):
        yield "all replicas leave failovers to sentinels, and none was found"
    for sentinel in sample.sentinels:
        if sentinel.without_quorum:
            yield f"sentinel {sentinel.address} reaches too few others for {', '.join(sentinel.without_quorum)}"


def lost_voter(sample: FleetSample) -> Iterator[str]:
    # A voter that is only down has no successor, and server_down() reports it.
    found = {
        f"the voter {record['missing-voters']} is missing, and the sentinel {record['non-voters']} has no vote"
        for sentinel in sample.sentinels
        for record in sentinel.records
        if all(record.get(field) for field in ("members", "missing-voters", "non-voters"))
    }
    yield from sorted(found)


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
    answering, needed = _voters(sample)
    # Other rules report a missing quorum, and a single host.
    if len(answering) < needed or len({node.host for node in sample.nodes}) == 1:
        return
    if any(voter.is_out_of_reach for voter in answering):
        return
    for host, count in Counter(voter.host for voter in answering).items():
        if len(answering) - count < needed:
            yield f"without host {host}, too few {_voter_kind(sample)} remain for a failover"


def _obstacle(sample: FleetSample, replica: NodeSample) -> str:
    """Return why a replica would not take over if its primary failed, or an empty text."""
    if sample.sentinels:
        return "replica-priority is 0" if replica.info.get("slave_priority") == "0" else ""
    if not replica.cluster or (replica.view and "nofailover" in replica.view.flags):
        return "only sentinels can start a failover, and none was found"
    answering, needed = _voters(sample)
    return "the other primaries are no majority" if len(answering) <= needed else ""


def _voters(sample: FleetSample) -> tuple[Sequence[Sample], int]:
    """Return the voters that answer and can save a vote, and how many votes a failover needs."""
    if sample.sentinels:
        quorums = [int(group["quorum"]) for sentinel in sample.sentinels for group in sentinel.groups]
        alive = [
            each for each in sample.sentinels if each.is_out_of_reach or (not each.problem and can_write(each.info))
        ]
        return alive, max([len(sample.sentinels) // 2 + 1, *quorums])
    size = max((int(node.cluster.get("cluster_size", 0)) for node in sample.nodes), default=0)
    return (sample.owners, size // 2 + 1) if size else ([], 0)


def _voter_kind(sample: FleetSample) -> str:
    return "sentinels" if sample.sentinels else "primaries"
