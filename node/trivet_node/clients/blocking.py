"""Clients that are blocked in a command such as BLPOP or WAIT.

A handler that cannot reply yet passes a `Wait` to `block()`. The engine then runs no further requests of that client.
The code that later has the reply appends it and calls `release()`; after the timeout, `tick()` does both. Released
clients are in `released`: the engine runs the requests that they have sent in the meantime.

Each key has a queue for each demand, such as an element of a list or an entry for one consumer group. If the key cannot
serve the first client of a queue, it cannot serve the others. So a write visits only the clients that it serves, and
one more of each queue. Timeouts are sorted, so a tick visits only the waits that end. (Redis: blocked.c, timeout.c.)
"""

from collections import OrderedDict, deque
from collections.abc import Iterator
from heapq import heapify, heappop, heappush
from typing import Any, Final, final

from mypy_extensions import i64, mypyc_attr

from trivet_node.clients.client import BLOCKED, SILENT, Client
from trivet_node.keyspace.keyspace import Database
from trivet_node.values.id_map import IdMap
from trivet_wire.slots import key_slot

FOREVER: Final = 0
_SERIAL_BITS: Final = 60


@mypyc_attr(allow_interpreted_subclasses=True)
class Wait:
    """One blocked client. The wait ends at `timeout_at_ms`, monotonic milliseconds, or never if that is FOREVER."""

    # Whether CLIENT UNBLOCK and a change of the role may end the wait.
    can_be_unblocked: bool = True

    def __init__(self, client: Client, timeout_at_ms: int) -> None:
        self.client: Client = client
        self.timeout_at_ms: int = timeout_at_ms
        # Whether CLIENT REPLY SKIP applies to the blocked request.
        self.skips_reply: bool = False
        # The blocked request, and how long it ran before it blocked.
        self.arguments: list[bytes] = []
        self.duration_us: i64 = 0
        # Later waits have higher numbers.
        self.serial: int = 0

    def time_out(self) -> None:
        """Append the timeout reply."""
        raise NotImplementedError


@mypyc_attr(allow_interpreted_subclasses=True)
class KeyWait(Wait):
    """A client that is blocked until one of some keys can serve it."""

    # Whether the wait also ends when a key is deleted or gets a value of another type.
    unblocks_on_deletion: bool = False
    # Whether a key can come to serve the client without a change; see is_due().
    depends_on_time: bool = False

    def __init__(self, client: Client, timeout_at_ms: int, database: Database, keys: list[bytes]) -> None:
        super().__init__(client, timeout_at_ms)
        self.database: Database = database
        self.keys: list[bytes] = list(dict.fromkeys(keys))

    def demand(self, key: bytes) -> object:
        """Return what the client needs from a key, as a hashable value that stays the same during the wait.

        If serve() returns False for a wait, it is not called for later waits with an equal demand.
        """
        return type(self)

    def is_due(self, key: bytes) -> bool:
        """Return whether the value of a key can serve the client by now. Only called if `depends_on_time`."""
        raise NotImplementedError

    # `server` is Any because state.py, which defines Server, imports this module.
    def serve(self, server: Any, key: bytes, value: object) -> bool:
        """Try to serve the client from `key`. Return whether it was served.

        `value` is the key's value, None if the key does not exist. An implementation works like a command handler: it
        appends the reply, changes the key, propagates the change and notifies.
        """
        raise NotImplementedError


@final
class _Queue:
    """The waits for one key that have the same demand, by the IDs of their clients."""

    def __init__(self, key: bytes) -> None:
        self.key: bytes = key
        # A plain dict would search its first entry among all that were deleted before it.
        self.waits: OrderedDict[int, KeyWait] = OrderedDict()

    def first(self) -> KeyWait:
        return self.waits[next(iter(self.waits))]


@final
class BlockedClients:
    """All blocked clients of a node."""

    def __init__(self) -> None:
        self.released: deque[Client] = deque()
        self._serial: int = 0
        # By the IDs of their clients: all waits, and those that are not for keys.
        self._waits: dict[int, Wait] = {}
        self._keyless: dict[int, Wait] = {}
        # The waits with a timeout, by _ticket().
        self._timeouts: IdMap = IdMap()
        # By database index and key, the queues by their demands. No queue is empty.
        self._queues: dict[tuple[int, bytes], dict[object, _Queue]] = {}
        # By database index and key, the number of waits that its deletion ends.
        self._deletion_waits: dict[tuple[int, bytes], int] = {}
        self._time_dependent: dict[_Queue, None] = {}
        # The waits for keys that are not known to be in `_served_slots`.
        self._maybe_unserved: dict[int, KeyWait] = {}
        self._served_slots: bytes = b""

    def __len__(self) -> int:
        """Return the number of blocked clients."""
        return len(self._waits)

    def key_count(self) -> int:
        """Return the number of keys that clients wait for."""
        return len(self._queues)

    def deletion_key_count(self) -> int:
        """Return the number of keys whose deletion would unblock a client."""
        return len(self._deletion_waits)

    def timeout_count(self) -> int:
        """Return the number of waits that have a timeout."""
        return len(self._timeouts)

    def block(self, wait: Wait) -> None:
        """Block a client. The command handler must not append a reply."""
        self._add_wait(wait)
        self._keyless[wait.client.id] = wait

    def block_on_keys(self, wait: KeyWait) -> None:
        """Block a client until one of its keys can serve it. The command handler must not append a reply."""
        self._add_wait(wait)
        self._maybe_unserved[wait.client.id] = wait
        for key in wait.keys:
            queues = self._queues.setdefault((wait.database.index, key), {})
            if not queues:
                wait.database.await_key(key)
            demand = wait.demand(key)
            queue = queues.get(demand)
            if queue is None:
                queue = queues[demand] = _Queue(key)
                if wait.depends_on_time:
                    self._time_dependent[queue] = None
            queue.waits[wait.client.id] = wait
            self._count_deletion_wait(wait, key, 1)

    def turns(self, database: Database, key: bytes) -> Iterator[KeyWait]:
        """Yield the waits for a ready key, oldest first. If the caller does not end a wait, skip those behind it."""
        queues = self._queues.get((database.index, key))
        if queues is None:
            return
        # A change from now on makes the key ready again.
        database.await_key(key)
        firsts = [_turn(queue) for queue in queues.values()]
        heapify(firsts)
        while firsts:
            _, wait, queue = heappop(firsts)
            if wait.client.id in queue.waits:
                yield wait
            if queue.waits and wait.client.id not in queue.waits:
                heappush(firsts, _turn(queue))

    def mark_due_keys(self) -> None:
        """Mark the keys as ready that can serve a client only because time has passed."""
        for queue in self._time_dependent:
            wait = queue.first()
            if wait.is_due(queue.key):
                wait.database.mark_ready(queue.key)

    def waits_outside(self, served_slots: bytes) -> list[KeyWait]:
        """Return the waits for keys whose slot is 0 in `served_slots`. Other waits are visited once for each change."""
        if served_slots != self._served_slots:
            self._maybe_unserved = {number: wait for number, wait in self._waits.items() if isinstance(wait, KeyWait)}
        self._served_slots = served_slots
        outside = [wait for wait in self._maybe_unserved.values() if served_slots[key_slot(wait.keys[0])] == 0]
        self._maybe_unserved = {wait.client.id: wait for wait in outside}
        return outside

    def waits(self) -> list[Wait]:
        """Return all waits, oldest first."""
        return list(self._waits.values())

    def keyless_waits(self) -> list[Wait]:
        """Return the waits that are not for keys, oldest first."""
        return list(self._keyless.values())

    def skip_reply(self, client: Client) -> None:
        """Send no reply when the client's wait ends. Do nothing if the client is not blocked."""
        wait = self._waits.get(client.id)
        if wait is not None:
            wait.skips_reply = True

    def wait_of(self, client_id: int) -> Wait | None:
        """Return the client's wait, None if the client is not blocked."""
        return self._waits.get(client_id)

    def release(self, wait: Wait, size: i64) -> None:
        """Unblock a client whose reply was appended.

        `size` is the length of the reply buffer before that reply. The reply is removed if the client wants none.
        """
        client = wait.client
        if wait.skips_reply or client.flags & SILENT != 0:
            client.reply.truncate(size)
            if isinstance(wait, KeyWait):
                client.omit_reply()
        if client.numbering is not None and client.numbering.is_waiting:
            client.numbering.end_wait(client.reply, size)
        self._remove_wait(client)
        client.flags &= ~BLOCKED
        self.released.append(client)

    def forget(self, client: Client) -> None:
        """Remove the wait of a client that is being closed."""
        self._remove_wait(client)

    def tick(self, now_ms: int) -> None:
        """Unblock the clients whose timeout has passed."""
        timeouts = self._timeouts
        while timeouts.size != 0 and timeouts.first_key() >> _SERIAL_BITS <= now_ms:
            wait = timeouts.first_value()
            assert isinstance(wait, Wait)
            size: i64 = len(wait.client.reply)
            wait.time_out()
            self.release(wait, size)

    def set_timeout(self, wait: Wait, timeout_at_ms: int) -> None:
        """Change the timeout of a blocked client, which keeps its place among the others."""
        if wait.timeout_at_ms != FOREVER:
            self._timeouts.pop(_ticket(wait))
        wait.timeout_at_ms = timeout_at_ms
        if timeout_at_ms != FOREVER:
            self._timeouts.put(_ticket(wait), wait)

    def shorten_timeouts(self, skipped_ms: int) -> None:
        self._timeouts = IdMap()
        for wait in self._waits.values():
            if wait.timeout_at_ms != FOREVER:
                wait.timeout_at_ms = max(FOREVER + 1, wait.timeout_at_ms - skipped_ms)
                self._timeouts.put(_ticket(wait), wait)

    def _add_wait(self, wait: Wait) -> None:
        self._remove_wait(wait.client)
        self._serial += 1
        wait.serial = self._serial
        wait.client.flags |= BLOCKED
        self._waits[wait.client.id] = wait
        if wait.timeout_at_ms != FOREVER:
            self._timeouts.put(_ticket(wait), wait)

    def _remove_wait(self, client: Client) -> None:
        if client.id not in self._waits:
            return
        wait = self._waits.pop(client.id)
        if wait.timeout_at_ms != FOREVER:
            self._timeouts.pop(_ticket(wait))
        if isinstance(wait, KeyWait):
            self._maybe_unserved.pop(client.id, None)
            for key in wait.keys:
                self._leave_queue(wait, key)
        else:
            del self._keyless[client.id]

    def _count_deletion_wait(self, wait: KeyWait, key: bytes, change: int) -> None:
        if wait.unblocks_on_deletion:
            place = (wait.database.index, key)
            count = self._deletion_waits.pop(place, 0) + change
            if count != 0:
                self._deletion_waits[place] = count

    def _leave_queue(self, wait: KeyWait, key: bytes) -> None:
        self._count_deletion_wait(wait, key, -1)
        queues = self._queues[(wait.database.index, key)]
        demand = wait.demand(key)
        queue = queues[demand]
        del queue.waits[wait.client.id]
        if queue.waits:
            return
        del queues[demand]
        self._time_dependent.pop(queue, None)
        if not queues:
            del self._queues[(wait.database.index, key)]
            wait.database.stop_waiting_for(key)


def _ticket(wait: Wait) -> int:
    """Return a number that sorts waits by their timeouts, and is different for each."""
    return wait.timeout_at_ms << _SERIAL_BITS | wait.serial


def _turn(queue: _Queue) -> tuple[int, KeyWait, _Queue]:
    wait = queue.first()
    return wait.serial, wait, queue
