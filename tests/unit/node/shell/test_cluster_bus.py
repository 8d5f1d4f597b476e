"""The cluster bus over real sockets, without the other parts of a node."""

import socket
from pathlib import Path

import trio

from tests.support.cluster_node import OTHER_ID, TestClusterNode
from trivet_node.shell.cluster_bus import ClusterBus
from trivet_node.shell.duty_tasks import BusTasks
from trivet_node.shell.tls import NodeTls
from trivet_wire.connection import encode_request
from trivet_wire.host.file_lock import FileLock
from trivet_wire.process.files import DISK
from trivet_wire.process.host import SystemHost

_HEADER = f"id={OTHER_ID} flags=master port=7002 bus=17002 epoch=1 current=1 offset=0 recent=1"


async def test_subscribers_are_written_to_as_soon_as_a_message_has_come_over_the_bus(tmp_path: Path) -> None:
    node = TestClusterNode()
    listener = node.connect()
    listener.send_request("SUBSCRIBE", "news")
    written: list[bytes] = []
    came = trio.Event()

    def flush() -> None:
        data = listener.read_bytes()
        if data:
            written.append(data)
            came.set()

    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket() as peer:
        listening.setblocking(False)
        async with trio.open_nursery() as nursery:
            tls = NodeTls(node.server.config)
            nodes_conf = FileLock(DISK, tmp_path / "nodes.conf", create=True)
            host = SystemHost()
            bus = ClusterBus(host, node.server, [listening], tls, flush, nodes_conf=nodes_conf)
            nursery.start_soon(BusTasks(host, bus, node.server.config, tls).run)
            peer.connect(listening.getsockname())
            peer.sendall(b"".join(encode_request(["PUBLISH", _HEADER, "news", text]) for text in ("one", "two")))
            with trio.fail_after(20):
                await came.wait()
            nursery.cancel_scope.cancel()
    nodes_conf.close()
    assert b"".join(written) == b"".join(encode_request(["message", "news", text]) for text in ("one", "two"))
