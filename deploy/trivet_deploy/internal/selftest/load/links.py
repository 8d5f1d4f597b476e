"""The clients' connections. A request does not wait for earlier ones: it takes a free connection or opens one."""

import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from typing import Final, cast

from trivet_deploy.servers.simulated_host.clients import ClientMachine
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_deploy.servers.simulated_host.sockets import Socket
from trivet_node.replication.replicas import ONLINE
from trivet_wire.connection import Argument, Connection, ErrorReply, Reply, encode_request
from trivet_wire.host.sockets import READABLE
from trivet_wire.host.streams import Stream
from trivet_wire.reply_reader import INCOMPLETE, reply_reader

ABORTED: Final = "a watched key has changed"
# In a stream, these only repeat the value of an earlier write: a deletion, a receipt (PING), or a key that moves.
_REPEATING: Final = frozenset([b"DEL", b"UNLINK", b"HDEL", b"PING", b"RESTORE", b"RESTORE-ASKING", b"CLUSTER"])

Request = Sequence[Argument]


class Link:
    """While `is_asking`, each command or transaction follows an ASKING, as after an ASK."""

    def __init__(self, machine: ClientMachine, node: SimulatedNode, stream: Stream) -> None:
        self.machine = machine
        self.is_asking = False
        # The value of the write that is under way, if there is one.
        self.value = b""
        self.use_stream(node, stream)

    def use_stream(self, node: SimulatedNode, stream: Stream) -> None:
        self.node = node
        self.socket = cast(Socket, stream.sock)
        self._connection = Connection(stream)
        self.socket.other.send_watcher = self._check_stream
        self._note_followers()

    def _note_followers(self) -> None:
        replicas = self.node.server.replication.replicas.in_state(ONLINE) if self.value and self.node.is_ready else []
        self._followers = [replica for replica in replicas if replica.acknowledged]

    def _check_stream(self) -> None:
        """The node is about to reply. If its process ends right after that, its replicas must get the write."""
        replication, value = self.node.server.replication, self.value + b","
        for replica in replication.replicas.connected if self.value else ():
            if self.node.server.held_replies.is_on and replica not in self._followers:
                # Its stream has begun while the reply waited for the members, which alone can take over.
                continue
            unsent = replica.client.reply.take()
            replica.client.reply.raw(unsent)
            if value in unsent and _has_write(unsent, value):
                text = f"{self.node} has not sent {self.value.decode()} to {replica.name()}"
                self.node.world.fail(BrokenRule(f"reply before the stream: {text}"))

    async def exchange(self, requests: Sequence[Request], replies: int) -> list[Reply]:
        """Send a pipeline, and return this number of replies. Raises OSError."""
        self._note_followers()
        await self._connection.send(b"".join(map(encode_request, requests)))
        return [await self._connection.receive() for _ in range(replies)]

    async def call(self, *requests: Request) -> Reply:
        """Send a command, or several in a transaction, and return the last one's reply. Raises the first ErrorReply."""
        if is_transaction := len(requests) > 1:
            requests = (["MULTI"], *requests, ["EXEC"])
        if self.is_asking:
            requests = (["ASKING"], *requests)
        replies = await self.exchange(requests, len(requests))
        for reply in replies[self.is_asking :]:
            if isinstance(reply, ErrorReply):
                raise reply
        if is_transaction and replies[-1] is None:
            raise ErrorReply(ABORTED)
        return replies[-1][-1] if is_transaction else replies[-1]


def _has_write(stream: bytes, value: bytes) -> bool:
    """Return whether a part of a replication stream has the write of a value."""
    reader = reply_reader()
    reader.feed(stream)
    commands = [each for each in iter(reader.gets, INCOMPLETE) if isinstance(each, list)]
    return any(value in word for name, *words in commands if name.upper() not in _REPEATING for word in words)


class Links:
    def __init__(self, machine: ClientMachine) -> None:
        self.machine = machine
        self._free: dict[SimulatedNode, list[Link]] = defaultdict(list)

    async def open_stream(self, node: SimulatedNode) -> Stream:
        """Raises OSError."""
        return await self.machine.open_stream(node.address, node.port)

    async def connect(self, node: SimulatedNode) -> Link:
        """Raises OSError."""
        return Link(self.machine, node, await self.open_stream(node))

    @contextlib.asynccontextmanager
    async def borrow(self, node: SimulatedNode) -> AsyncIterator[Link]:
        """A new connection asks for the ROLE first. Any exception closes the connection. Raises OSError."""
        free = self._free[node]
        while free and not self._is_usable(free[-1]):
            free.pop().socket.close()
        is_new = not free
        link = await self.connect(node) if is_new else free.pop()
        link.is_asking, link.value = False, b""
        try:
            if is_new:
                await self._greet(link)
            yield link
        except BaseException:
            link.socket.close()
            raise
        self._free[link.node].append(link)

    async def _greet(self, link: Link) -> None:
        [role] = await link.exchange([["ROLE"]], 1)
        if not isinstance(role, list) or role[0] != b"master":
            raise ConnectionError("no primary")

    def _is_usable(self, link: Link) -> bool:
        return not link.socket.events() & READABLE
