"""The cluster bus as a way to the voters: which nodes a node asks for their votes, and how the messages travel.

A node sends requests over the link that it has opened, and gets the reports back over the same link. It asks:

    its voters, and the other nodes of its shard      always, if the voters are nodes
    the nodes that it wants as voters                 on a primary, and while the shard has no members
    all nodes                                         on a primary that begins the mode. If it has lost its state file,
                                                      it learns in this way that its shard has a configuration

A node that has not answered for some time is absent, and so is not wanted as a voter.
"""

from typing import Final

from trivet_node.cluster import messages, sending, versions
from trivet_node.cluster.membership import connect
from trivet_node.cluster.nodes import NEVER, NO_ADDRESS, ClusterNode, same_shard
from trivet_node.cluster.options import IN_SYNC, ClusterOptions
from trivet_node.cluster.state import ClusterState
from trivet_node.config.in_sync import sync_conflict
from trivet_node.server import cluster
from trivet_node.server.state import Server
from trivet_node.server.synchronous.machine.electorate import Candidate, Rank, choose
from trivet_wire.addresses import host_and_port
from trivet_wire.places import HOST_ID, ZONE, place_of
from trivet_wire.record.messages import VOTERS_MIN, Report, Request, UsersMessage, encode, member_nodes, voter_id
from trivet_wire.silence import NO_LIMIT_MS

_DOWN_AFTER_MS: Final = 2000
_DEFAULT_NODE_TIMEOUT_MS: Final = ClusterOptions().node_timeout_ms


def limits(server: Server) -> tuple[int, bool]:
    """Return down-after for nodes as voters, and whether a vanished host gets a shorter limit.

    The node timeout is long because a needless asynchronous failover loses writes. It holds if a user has raised it.
    The isolation timeout is a node's name for a fixed down-after of sentinels, so it always holds.
    """
    if server.cluster is None:
        return 0, True
    options = server.cluster.state.options
    timeout_ms = options.isolation_timeout_ms or options.node_timeout_ms
    is_fixed = options.isolation_timeout_ms != 0 or timeout_ms > _DEFAULT_NODE_TIMEOUT_MS
    return (timeout_ms, False) if is_fixed else (min(timeout_ms, _DOWN_AFTER_MS), True)


def obstacle(server: Server) -> str:
    """Return why the nodes of this node's cluster may not become the voters of its shard; empty if they may."""
    assert server.cluster is not None
    if server.config.cluster_replica_no_failover:
        return "cluster-replica-no-failover leaves failovers to sentinels"
    return "" if has_enough_nodes(server.cluster.state) else f"the cluster has fewer than {VOTERS_MIN} nodes"


def has_enough_nodes(state: ClusterState) -> bool:
    return 1 + len(state.other_nodes()) >= VOTERS_MIN


def is_older(node: ClusterNode) -> bool:
    """Return whether a node is known to run a release that cannot vote."""
    return node.kinds is not None and not versions.understands(node, messages.RECORD)


def ask_voters(server: Server, state: ClusterState, now_ms: int) -> list[int]:
    """Choose the nodes whose reports this node needs, and ask those that have sent none. Return their links."""
    absences = server.synchronous.absences
    nodes = _needed_nodes(server, state, now_ms)
    missing = _without_report(server, nodes)
    absences.note_missing([node.id for node in missing], now_ms)
    for node in missing:
        if versions.understands(node, messages.RECORD) and absences.may_ask(node.id, now_ms):
            server.synchronous.voting.ask(-node.link)
    return [-node.link for node in nodes if node.link]


def _without_report(server: Server, nodes: list[ClusterNode]) -> list[ClusterNode]:
    reporting = server.synchronous.voting.reporting_links()
    return [node for node in nodes if not node.link or -node.link not in reporting]


def _needed_nodes(server: Server, state: ClusterState, now_ms: int) -> list[ClusterNode]:
    voting, myself = server.synchronous.voting, state.myself
    decided = voting.decided()
    voting.want_nodes((), "")
    if not _uses_bus(server, state):
        return []
    others = [node for node in state.other_nodes() if not is_older(node)]
    needed = {voter_id(name) for name in (decided.voters if decided is not None else ())}
    if _chooses_voters(server, state, [node for node in others if node.id in needed]):
        absent = server.synchronous.absences.absent(now_ms)
        present = [node for node in others if not node.is_failing() and node.id not in absent]
        wanted = choose(myself.shard_id, tuple(_candidate(state, node, needed) for node in (myself, *present)))
        begins = not member_nodes(decided) and myself.is_primary() and server.config.replication_mode == "sync"
        voting.want_nodes(wanted, _first_obstacle(server, state, present) if begins else "", _majority(state))
        needed |= {*wanted, *absent, *(node.id for node in others if begins)}
    return [node for node in others if node.id in needed or same_shard(node, myself)]


def _uses_bus(server: Server, state: ClusterState) -> bool:
    voting, mode = server.synchronous.voting, server.config.replication_mode
    if member_nodes(voting.decided()):
        return voting.has_node_voters() or voting.lacks_voters()
    if mode == "async" or sync_conflict(server.config) or obstacle(server):
        return False
    return mode == "sync" or bool(state.shard_of(state.myself))


def _chooses_voters(server: Server, state: ClusterState, voters: list[ClusterNode]) -> bool:
    machine, voting = server.synchronous, server.synchronous.voting
    if not member_nodes(voting.decided()):
        return True
    if not voting.has_node_voters():
        return state.myself.is_primary() and not obstacle(server) and machine.has_compared()
    # New voters lack the watermark. So after a start, this node waits for those that are only down.
    return state.myself.is_primary() and (machine.has_compared() or not _without_report(server, voters))


def _majority(state: ClusterState) -> int:
    return (1 + len(state.other_nodes())) // 2 + 1


def _first_obstacle(server: Server, state: ClusterState, present: list[ClusterNode]) -> str:
    if _without_report(server, present) or 1 + len(present) < _majority(state):
        return "it needs the votes of most nodes, and of all that work"
    members = [node for node in state.other_nodes() if IN_SYNC in node.metadata and same_shard(node, state.myself)]
    for node in _without_report(server, members) if server.synchronous.voting.decided() is None else ():
        address = host_and_port(node.host, node.port)
        return f"{address} may have the data of this shard. If it is gone for good: CLUSTER FORGET {node.id}"
    return "the other nodes have not confirmed this primary" if state.unconfirmed_since_ms != NEVER else ""


def _candidate(state: ClusterState, node: ClusterNode, voters: set[str]) -> Candidate:
    if node.is_primary():
        rank = Rank.PRIMARY if node.slots else Rank.WITHOUT_SLOTS
    else:
        rank = Rank.OWN_REPLICA if same_shard(node, state.myself) else Rank.OTHER_REPLICA
    place = place_of(node.host, node.metadata.get(HOST_ID, ""), node.metadata.get(ZONE, ""))
    return Candidate(node.id, place, Rank.MYSELF if node is state.myself else rank, node.id in voters)


def send(server: Server, link: int, shard_id: str, message: Request | Report | UsersMessage) -> None:
    assert server.cluster is not None
    state, parts = server.cluster.state, [shard_id.encode(), encode(message).encode()]
    data = messages.encode_message(messages.RECORD, sending.short_header(state), parts)
    sending.send(state, link, messages.RECORD, data)
    cluster.send_now(server)


def check_primary(server: Server, primary_id: str, now_ms: int) -> int:
    """Have a primary pinged. Return for how long it has owed this node an answer."""
    assert server.cluster is not None
    state = server.cluster.state
    primary = state.nodes.get(primary_id)
    if primary is state.myself:
        return 0
    if primary is None or primary.flags & NO_ADDRESS != 0:
        return NO_LIMIT_MS
    state.now_ms = max(state.now_ms, now_ms)
    if primary.link:
        sending.ping_idle(state, [primary])
    else:
        connect(state, primary)
    cluster.send_now(server)
    if primary.refuses_connections:
        return NO_LIMIT_MS
    return 0 if primary.ping_sent_ms == NEVER else now_ms - max(primary.ping_sent_ms, primary.data_received_ms)
