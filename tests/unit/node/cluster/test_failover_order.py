"""The messages of a failover come over different links, so in any order. No order makes a node answer CLUSTERDOWN."""

from random import Random

import pytest

from trivet_node.cluster import messages, sending
from trivet_node.cluster.claims.ownership import become_primary
from trivet_node.cluster.effects import Received, Send, Tick
from trivet_node.cluster.machine import ClusterMachine
from trivet_node.cluster.nodes import PRIMARY, ClusterNode
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.slots import ALL_SLOTS, range_of_slots
from trivet_node.cluster.state import new_state
from trivet_wire.requests import RequestParser

OLD, NEW, SIBLING, THIRD = IDS = [letter * 40 for letter in "abcd"]
SLOTS = range_of_slots(0, 99)
EPOCH = 3


class Node:
    """The machine of one of four nodes. OLD and THIRD are primaries, NEW and SIBLING replicate OLD."""

    def __init__(self, node_id: str) -> None:
        self.state = state = new_state(ClusterOptions(), Random(0), node_id, "")
        for each in IDS:
            node = state.nodes.setdefault(each, ClusterNode(each, PRIMARY))
            node.host, node.port, node.bus_port = "127.0.0.1", 7000 + IDS.index(each), 17000 + IDS.index(each)
            node.shard_id = THIRD if each == THIRD else OLD
        state.options.port, state.options.bus_port = state.myself.port, state.myself.bus_port
        for replica in (NEW, SIBLING):
            state.make_replica(state.nodes[replica], OLD)
        for epoch, (owner, slots) in enumerate([(OLD, SLOTS), (THIRD, ALL_SLOTS & ~SLOTS)], 1):
            state.table.assign(slots, state.nodes[owner])
            state.nodes[owner].config_epoch = state.current_epoch = epoch
        self.machine = ClusterMachine(state)
        self.machine.step(Tick(), 1000)

    def heartbeat(self) -> bytes:
        return sending.encode_heartbeat(self.state, messages.PONG, [])

    def hear(self, link: int, data: bytes) -> list[Send]:
        """Receive a message on an incoming link, check that the node still serves, and return what it sends."""
        effects = self.machine.step(Received(-link, parse(data), "127.0.0.1", "127.0.0.1"), 1000)
        assert self.state.healthy
        return [effect for effect in effects if isinstance(effect, Send)]

    def owner(self) -> str:
        owner = self.state.table.owners[0]
        return "" if owner is None else owner.id


def parse(data: bytes) -> list[bytes]:
    parser = RequestParser()
    parser.feed(data)
    return parser.next()


def fail_over() -> dict[str, bytes]:
    """Return the heartbeats of NEW as a candidate and as the winner, and that of OLD as its replica."""
    old, new = Node(OLD), Node(NEW)
    new.state.current_epoch = EPOCH
    candidate = new.heartbeat()
    become_primary(new.state, EPOCH)
    old.hear(1, new.heartbeat())
    return {"candidate": candidate, "claim": new.heartbeat(), "demotion": old.heartbeat()}


@pytest.mark.parametrize("observer", [THIRD, SIBLING], ids=["third", "sibling"])
@pytest.mark.parametrize("order", ["demotion claim", "claim candidate demotion", "demotion candidate claim"])
def test_other_nodes_serve_in_any_order(observer: str, order: str) -> None:
    node, heartbeats = Node(observer), fail_over()
    for link, name in enumerate(order.split(), 1):
        node.hear(link, heartbeats[name])
        assert node.owner() == NEW
    assert node.state.table.unclaimed == 0
    assert node.state.myself.primary_id == (NEW if observer == SIBLING else "")


def test_the_old_primary_ignores_a_late_heartbeat_of_the_candidate() -> None:
    old, heartbeats = Node(OLD), fail_over()
    old.hear(1, heartbeats["claim"])
    old.hear(2, heartbeats["candidate"])
    assert old.owner() == NEW


def test_the_old_primary_passes_the_claim_on_before_its_new_role() -> None:
    old = Node(OLD)
    old.hear(2, Node(THIRD).heartbeat())
    first = next(send for send in old.hear(1, fail_over()["claim"]) if send.link == -2)
    message = messages.decode_message(parse(first.data), {})
    assert message.kind == messages.UPDATE
    assert [(each.id, each.config_epoch, each.slots) for each in message.records] == [(NEW, EPOCH, SLOTS)]


def test_late_heartbeats_do_not_make_a_primary_idle_again():
    primary, voter = Node(OLD), Node(THIRD)
    myself, seen = primary.state.myself, voter.state.nodes[OLD]
    myself.offset, myself.idle_at = 100, "first:100"
    late = primary.heartbeat()
    myself.offset, myself.idle_at = 130, ""
    for data in (primary.heartbeat(), late, late):
        voter.hear(1, data)
    assert seen.idle_at == ""
    # After a restart with older data, a lower offset is the truth.
    myself.history_id, myself.offset, myself.idle_at = "second", 50, "second:50"
    voter.hear(1, primary.heartbeat())
    assert seen.idle_at == "second:50"
