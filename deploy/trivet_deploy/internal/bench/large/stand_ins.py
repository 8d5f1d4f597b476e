"""Stand-ins for the nodes of a cluster. They answer on the bus as idle nodes do, and talk to no other stand-in.

Of two nodes only one needs to ping. So a node among stand-ins has as many messages as in a whole cluster.
"""

import contextlib
from random import Random
from typing import Final

from trivet_deploy.servers.simulated_host.machine import Machine, World
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_node.cluster import messages
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.sending import GOSSIP_SAMPLE
from trivet_node.cluster.state import ClusterState
from trivet_wire.host.streams import Stream, accept_streams
from trivet_wire.requests import RequestParser

_RECEIVE_BYTES: Final = 65536


class StandIn(Machine):
    """Plays `node` of the cluster that `state` describes. `gossip` has the records of all nodes."""

    def __init__(self, world: World, node: ClusterNode, state: ClusterState, gossip: list[bytes]) -> None:
        super().__init__(world, f"stand-in {node.host}", node.host)
        self._bus_port = node.bus_port
        self._header = messages.encode_header(node, "", state.shard_primary(node) or node, state.current_epoch)
        self._gossip = gossip
        self._choice = Random(node.id)

    async def main(self, host: SimulatedHost) -> None:
        (listener,) = host.listen((), self._bus_port, 0)
        async with host.open_nursery() as nursery:
            await accept_streams(host, listener, nursery, self._answer)

    async def _answer(self, stream: Stream) -> None:
        parser = RequestParser()
        with contextlib.suppress(OSError):
            while data := await stream.receive_some(_RECEIVE_BYTES):
                parser.feed(data)
                while (message := parser.next()) is not None:
                    kind = message[0].decode().lower()
                    if kind == messages.PING:
                        about = self._choice.sample(self._gossip, GOSSIP_SAMPLE)
                        await stream.send_all(messages.encode_message(messages.PONG, self._header, about))
                    elif kind == messages.CLAIM_REQUEST:
                        await stream.send_all(messages.encode_message(messages.CLAIM_ACK, self._header, message[2:]))
