"""Finds the nodes that have joined or left a cluster since `trivet up` has formed it.

The nodes' own files (nodes.conf) decide. So it does not matter which tool has made the change, or whether nodes run.

A removed node and one that has lost its files are both empty. The difference is that the others still know the
predecessor of the second one: at its address, or without an address after the empty node has answered there.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

import attrs

from trivet_deploy.model.cluster_nodes import NodeView, own_view, parse_line
from trivet_deploy.servers.launcher import state as state_file
from trivet_deploy.servers.launcher.folders import nodes_conf_path
from trivet_deploy.servers.launcher.plan import AddedNode, ClusterPlan, NodePlan
from trivet_deploy.servers.launcher.state import ClusterState
from trivet_wire.addresses import Address

# In a cluster with TLS, the address in the file has the port for TLS.
_PLAIN_PORT = re.compile(r",plain-port=([1-9]\d*)")


def load(folder: Path) -> ClusterState | None:
    """Return what state.load() returns, with the present members in its plan."""
    state = state_file.load(folder)
    if state is None or not state.formed or not state.plan.shape.is_cluster:
        return state
    running = state.running()
    saved = {node: _read(folder, node, state.plan) for node in state.plan.own_nodes}
    newest_first = sorted(saved, key=lambda node: (node.name in running, saved[node][0]), reverse=True)
    views = {node: view for node in newest_first if (view := saved[node][1])}
    return attrs.evolve(state, plan=with_members(state.plan, views))


def with_members(plan: ClusterPlan, views: Mapping[NodePlan, Sequence[NodeView]]) -> ClusterPlan:
    """Return the plan with the members that its nodes know. The newest of the `views` comes first."""
    joined = {node: view for node, view in views.items() if any(each.slots for each in view)}
    if not joined:
        return plan
    known = _trusted_view(joined.values())
    ids = {node: own_view(view).id for node, view in views.items()}

    def is_entry_of(entry: NodeView, node: NodePlan) -> bool:
        has_address = entry.address.port == node.port and plan.is_own_host(entry.address.host)
        return entry.id == ids.get(node) or (has_address and node in plan.nodes)

    def is_member(node: NodePlan) -> bool:
        may_be_lost = node in plan.nodes and node not in joined
        return any(is_entry_of(entry, node) or (may_be_lost and not entry.address.port) for entry in known)

    members = tuple(filter(is_member, plan.own_nodes))
    others = [entry for entry in known if entry.address.port and not any(is_entry_of(entry, node) for node in members)]
    return attrs.evolve(
        plan,
        nodes=members,
        removed=tuple(node for node in plan.own_nodes if node not in members),
        added=tuple(
            AddedNode(str(entry.address), entry.address.port, entry.address.host, entry.id, bool(entry.slots))
            for entry in sorted(others, key=lambda entry: entry.address)
        ),
    )


def _trusted_view(views: Collection[Sequence[NodeView]]) -> Sequence[NodeView]:
    """Return the first view of a node that most others know. A node that was removed while down knows the others."""
    mentions = [entry.id for view in views for entry in view]
    return max(views, key=lambda view: mentions.count(own_view(view).id))


def _read(folder: Path, node: NodePlan, plan: ClusterPlan) -> tuple[int, list[NodeView]]:
    """Return when a node has saved its view, and the view. It is empty if the file is missing or not valid."""
    try:
        path = nodes_conf_path(folder, node, plan)
        # An earlier release has appended each save to the file. Each ends with a line of variables.
        lines = re.split(r"(?m)^vars .*\n", path.read_text())[-2].splitlines()
        view = [_entry(line, node.address) for line in lines if line]
        return path.stat().st_mtime_ns, view if any(entry.is_myself for entry in view) else []
    except (OSError, ValueError, IndexError):
        return 0, []


def _entry(line: str, reader: Address) -> NodeView:
    entry = parse_line(line, reader)
    if entry.address.port and (plain := _PLAIN_PORT.search(line)):
        return attrs.evolve(entry, address=Address(entry.address.host, int(plain[1])))
    return entry
