"""Invented samples of a cluster, for the tests of `trivet top` and the live page."""

from attrs import evolve

from trivet_deploy.model.cluster_nodes import NodeView
from trivet_deploy.model.sample import FleetSample, NodeSample, SentinelSample
from trivet_wire.addresses import Address


def node(number, shard, shards, *, is_primary, host="127.0.0.1", calls=None, **info):
    """`calls` has a count for each command. Each call took 10 µs. `{}` in the host is the number of the node."""
    address, calls = Address(host.format(number), 7000 + number), calls or {}
    slots = (f"{16384 * shard // shards}-{16384 * (shard + 1) // shards - 1}",) if is_primary else ()
    view = NodeView(str(number), address, 0, frozenset(["myself"]), "", 1, slots)
    fields = {
        "run_id": str(number),
        "role": "master" if is_primary else "slave",
        "master_replid": str(shard),
        "master_repl_offset": "1234567",
        "used_memory": "123456789",
        "db0": "keys=1234567,expires=0",
        "keyspace_hits": str(calls.get("get", 0)),
        "keyspace_misses": "0",
        "total_commands_processed": str(sum(calls.values())),
        **{f"cmdstat_{name}": f"calls={count},usec={10 * count}" for name, count in calls.items()},
    }
    if not is_primary:
        fields |= {"master_link_status": "up", "slave_repl_offset": "1000000", "master_host": "a", "master_port": "1"}
    cluster = {"cluster_state": "ok", "cluster_size": str(shards)}
    durations = {name: [(16, count)] for name, count in calls.items()}
    slot_count = 16384 * (shard + 1) // shards - 16384 * shard // shards if is_primary else 0
    return NodeSample(address, fields | info, cluster=cluster, slots=slot_count, view=view, durations=durations)


def fleet(time_s, shards=3, host="127.0.0.1", **options):
    """Return the primaries, a replica for each, and three sentinels."""
    nodes = [node(n, n % shards, shards, is_primary=n < shards, host=host, **options) for n in range(2 * shards)]
    groups = [{"name": "shard", "quorum": "2", "flags": "master"}]
    sentinels = [SentinelSample(Address(host.format(f"s{n}"), 26379 + n), groups=groups) for n in range(3)]
    return FleetSample(time_s, nodes, sentinels)


def changed(sample, *nodes):
    """Return the sample with these nodes in place of those with the same addresses."""
    return evolve(sample, nodes=list({each.address: each for each in (*sample.nodes, *nodes)}.values()))


def without(sample, *numbers):
    """Return the sample in which these nodes do not answer."""
    return changed(sample, *(NodeSample(sample.nodes[number].address, problem="no answer") for number in numbers))
