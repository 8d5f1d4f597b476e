"""Nodes of one machine can know each other by loopback addresses, and gossip them to other machines."""

import pytest

from tests.support.cluster_machines import MachineCluster
from trivet_node.cluster import messages, sending
from trivet_node.cluster.effects import Received
from trivet_wire.requests import RequestParser


@pytest.mark.parametrize(("source", "meant"), [("10.0.0.1", "10.0.0.1"), ("127.0.0.1", "127.0.1.1")])
def test_a_loopback_address_means_the_machine_of_the_sender(source, meant):
    cluster = MachineCluster(2)
    sender, neighbour = cluster.nodes
    receiver, entry = cluster.add(), cluster.view(sender, neighbour)
    entry.host = "127.0.1.1"
    parser = RequestParser()
    parser.feed(sending.encode_heartbeat(sender.state, messages.MEET, sending.known_nodes(sender.state)))
    receiver.machine.step(Received(-1, parser.next(), source, receiver.host), cluster.now_ms)
    assert cluster.view(receiver, neighbour).host == meant
