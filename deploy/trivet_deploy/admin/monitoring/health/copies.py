"""Rules about replicas: whether the data has a second, recent copy on another host."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

from rich.filesize import decimal

from trivet_deploy.admin.monitoring.samples import CLOCK_TOLERANCE_S, FleetSample
from trivet_deploy.tables import key_text
from trivet_wire.units import US_PER_S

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
        if not sample.replicas_of(primary):
            yield f"primary {primary.address} has no replica that is in sync"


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
    for node in sample.nodes:
        if "master_link_error" in node.info:
            yield f"replica {node.address} has stopped: {node.info['master_link_error']}"
        elif node.info.get("master_sync_in_progress") == "1":
            yield f"replica {node.address} is still copying the data of its primary"
        elif node.info.get("master_link_status") == "down":
            yield f"replica {node.address} has no link to {node.info['master_host']}:{node.info['master_port']}"


def lag(sample: FleetSample) -> Iterator[str]:
    for primary in sample.owners:
        for replica in sample.replicas_of(primary):
            if (behind := sample.lag_bytes(replica) or 0) > _LAG_MAX_BYTES:
                yield f"replica {replica.address} is {decimal(behind)} behind {primary.address}"
        for link in primary.numbered("slave").values():
            if link["state"] == "online" and int(link["lag"]) > _LAG_MAX_S:
                yield f"replica {link['ip']}:{link['port']} has acknowledged nothing for {link['lag']} s"
