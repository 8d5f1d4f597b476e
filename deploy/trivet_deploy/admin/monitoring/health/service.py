"""Rules about servers that do not answer, and slots without exactly one owner."""

from collections import Counter
from collections.abc import Iterator

from trivet_deploy.admin.cluster.plan import slots_text
from trivet_deploy.admin.monitoring.samples import FleetSample
from trivet_deploy.admin.queries import replaced_files
from trivet_deploy.admin.queries.waits import distinct, waits_of_node, waits_of_sentinel
from trivet_wire.slots import SLOT_COUNT


def server_down(sample: FleetSample) -> Iterator[str]:
    for kind, server in sample.servers:
        if server.problem and not server.is_out_of_reach:
            yield f"{kind} {server.address}: {server.problem}"


def waits_for_data(sample: FleetSample) -> Iterator[str]:
    of_sentinels = [wait for each in sample.sentinels for wait in waits_of_sentinel(each.address, each.groups)]
    of_nodes = [wait for node in sample.nodes for wait in waits_of_node(node.address, node.info)]
    yield from map(str, distinct(of_sentinels + of_nodes))


def replaced_data(sample: FleetSample) -> Iterator[str]:
    for node in sample.nodes:
        yield from replaced_files.warnings(node.address, node.info)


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
    if names := [str(node.address) for node in sample.nodes if node.cluster.get("cluster_state") == "fail"]:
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
