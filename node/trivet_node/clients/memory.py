"""The memory of clients: of one for CLIENT LIST and maxmemory-clients, and of all for maxmemory.

Only a client that has sent or received something can hold more than before. So only these active clients are measured,
and idle connections cost no time. A client stays active until a tick finds its buffers empty.

To measure all active clients before each command would be slow. So the sum rises only when they are measured, which
each tick does. It falls at once: before the server evicts a key or refuses a write, it measures again the clients that
held much. A reply counts only after the socket has refused it, so a client that reads promptly costs no keys.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import CLOSE_NOW, PENDING, PRIMARY, REPLICA, UNFINISHED, Client

# The objects of an idle connection.
CONNECTION_BYTES: Final = 2048
# The approximate memory of Python's objects for a queued command without its arguments, for an argument without its
# bytes, and for a subscription or a watched key.
_COMMAND_BYTES: Final = 100
_ARGUMENT_BYTES: Final = 40
_NAME_BYTES: Final = 300
# Clients that hold less, such as most subscribers, are measured only with all active ones.
_HOLDER_MIN_BYTES: Final = 4096
# More holders than this are measured only once in a millisecond.
_FEW_HOLDERS: Final = 16


def memory_bytes(client: Client) -> int:
    """Return the memory that a client uses: output, unread requests, queued commands, subscriptions, watched keys."""
    buffers = client.parser.buffered() + int(client.unsent_bytes) + len(client.reply)
    names = len(client.channels) + len(client.patterns) + len(client.shard_channels) + len(client.watch.keys)
    buffers += 0 if client.numbering is None else int(client.numbering.kept_bytes)
    return buffers + queue_bytes(client) + names * _NAME_BYTES


def queue_bytes(client: Client) -> int:
    """Return the memory of the commands that a transaction has queued."""
    return client.queued_bytes + len(client.queued) * _COMMAND_BYTES + client.queued_arguments * _ARGUMENT_BYTES


def _held_bytes(client: Client) -> i64:
    return 0 if client.flags & (CLOSE_NOW | PRIMARY | REPLICA) != 0 else memory_bytes(client) - len(client.reply)


@final
class ClientMemory:
    """What all normal and subscribed clients hold beyond CONNECTION_BYTES."""

    def __init__(self) -> None:
        self.held_bytes: i64 = 0
        # From the last measure_active(): the largest buffers of any client, and the sum of the replies that the shell
        # has not taken yet.
        self.largest_input_bytes: i64 = 0
        self.largest_output_bytes: i64 = 0
        self.reply_bytes: i64 = 0
        # The active clients, with the links of replication. Those that were removed stay until the next tick.
        self.active: list[Client] = []
        # The clients that held much, by their IDs.
        self._holders: dict[int, Client] = {}
        self._measured_ms: i64 = 0

    def activate(self, client: Client) -> None:
        """Note that a client gets input or output."""
        if not client.is_active:
            client.is_active = True
            self.active.append(client)

    def remove(self, client: Client) -> None:
        """Stop counting a client whose connection is closed."""
        client.flags |= CLOSE_NOW
        self._measure(client)

    def measure_active(self) -> None:
        self.largest_input_bytes = self.largest_output_bytes = self.reply_bytes = 0
        for client in self.active:
            self._measure(client)
            if client.flags & CLOSE_NOW == 0:
                self.largest_input_bytes = max(self.largest_input_bytes, i64(client.parser.buffered()))
                self.largest_output_bytes = max(self.largest_output_bytes, client.unsent_bytes)
                self.reply_bytes += len(client.reply)

    def drop_idle(self) -> None:
        """Measure the active clients, and keep only those with input or output. No request may be running."""
        self.measure_active()
        for client in self.active:
            client.is_active = client.flags & CLOSE_NOW == 0 and _has_traffic(client)
        self.active = [client for client in self.active if client.is_active]

    def measure_holders(self, now_ms: i64) -> None:
        """Stop counting what clients have released since measure_active()."""
        if not self._holders or (len(self._holders) > _FEW_HOLDERS and now_ms == self._measured_ms):
            return
        self._measured_ms = now_ms
        for client in list(self._holders.values()):
            self._measure(client)

    def _measure(self, client: Client) -> None:
        size = _held_bytes(client)
        if size == client.counted_bytes:
            return
        self.held_bytes += size - client.counted_bytes
        client.counted_bytes = size
        if size >= _HOLDER_MIN_BYTES:
            self._holders[client.id] = client
        else:
            self._holders.pop(client.id, None)


def _has_traffic(client: Client) -> bool:
    has_output = client.unsent_bytes != 0 or len(client.reply) != 0 or len(client.released) != 0
    return has_output or client.parser.buffered() != 0 or client.flags & (PENDING | PRIMARY | REPLICA | UNFINISHED) != 0
