"""The source's side of a slot migration: the next request to the target, and the meaning of each reply.

    connected(), next_request(), handle_reply()   the replies decide about the next request
    snapshot_started(), snapshot_sent()           the keys, which the shell sends in between
    cancel(), fail(), connection_lost()           the end before the slots have moved

    state                 request
    sending-auth-command  AUTH
    sending-establish...  ESTABLISH   the target checks the slots
    snapshotting          PART, KEYS  from the shell
    replicating           APPLY       the writes since the snapshot
                          SYNC        the target answers when its replicas have everything
    waiting-to-pause      APPLY       until little is left
    failover-paused       APPLY, SYNC if necessary
                          PREPARE     the target reserves an epoch. Since the pause, no command runs on the slots.
    failover-granted      CLAIM       the target becomes the owner
                          OUTCOME     with synchronous replication, if the reply is missing: has it?

If a pause takes too long, the source ends it, and tries again later. The message of the migration says why.
After _PAUSES_MAX attempts, the migration fails with that reason.
"""

from typing import Final, final

from trivet_node.cluster.nodes import NEVER
from trivet_node.cluster.slot_migration import CANCELLED, FAILED, SUCCESS, Migration
from trivet_node.cluster.slots import slot_flags
from trivet_node.command import Command, look_up
from trivet_wire.replies import encode_command
from trivet_wire.requests import ANY_BULK_LEN, RequestParser
from trivet_wire.server_secret import is_secret_login
from trivet_wire.slots import key_slot

CONNECTING: Final = "connecting"
SENDS_AUTH: Final = "sending-auth-command"
READS_AUTH: Final = "reading-auth-response"
SENDS_ESTABLISH: Final = "sending-establish-command"
READS_ESTABLISH: Final = "reading-establish-response"
WAITS_FOR_SNAPSHOT: Final = "waiting-to-snapshot"
SNAPSHOT: Final = "snapshotting"
REPLICATING: Final = "replicating"
WAITS_TO_PAUSE: Final = "waiting-to-pause"
PAUSED: Final = "failover-paused"
GRANTED: Final = "failover-granted"

# The size of one APPLY. When this much is left, the source pauses.
_BATCH_BYTES: Final = 64 * 1024
# The first pause may take this time. Each further one may take twice as long as the one before, up to the maximum.
_PAUSE_MS: Final = 50
_PAUSE_MAX_MS: Final = 1000
_PAUSE_AGAIN_MS: Final = 500
_PAUSES_UNTIL_WARNING: Final = 4
# Each pause delays clients. After so many, which takes over a minute, the cause is not a passing one.
_PAUSES_MAX: Final = 20
# How often an idle connection shows that the source is alive.
_ALIVE_EVERY_MS: Final = 1000
# Commands without keys that change the keys of all slots.
_CHANGES_ALL: Final = frozenset(["flushall", "flushdb", "debug"])


@final
class SlotStream:
    """The part of the replication stream that concerns some slots: whole commands that wait to be sent."""

    def __init__(self, slots: bytes, table: dict[bytes, Command]) -> None:
        self.waiting_bytes: int = 0
        # The command that has changed keys of all slots, or an empty string.
        self.changed_all: str = ""
        self._slots: bytes = slots
        self._table: dict[bytes, Command] = table
        self._waiting: list[bytes] = []
        # The databases that the replication stream and this one have selected.
        self._database: bytes = b"0"
        self._selected: bytes = b""

    def feed(self, data: bytes) -> None:
        """Add a part of the replication stream that consists of whole commands.

        MULTI and EXEC are left out: no client reads the keys of the target before all commands have run.
        """
        parser = RequestParser(bulk_max=ANY_BULK_LEN)
        parser.feed(data)
        arguments = parser.next()
        while arguments is not None:
            command = look_up(self._table, arguments)
            if command is not None:
                self._add(command, arguments, parser)
            arguments = parser.next()

    def _add(self, command: Command, arguments: list[bytes], parser: RequestParser) -> None:
        if command.name == "select":
            self._database = arguments[1]
            return
        if command.name in _CHANGES_ALL:
            self.changed_all = command.name
            return
        keys = command.keys(arguments) if command.has_keys() else []
        if keys and self._slots[key_slot(keys[0])] != 0:
            if self._selected != self._database:
                self._selected = self._database
                self._append(encode_command([b"SELECT", self._database]))
            self._append(parser.raw())

    def _append(self, encoded: bytes) -> None:
        self._waiting.append(encoded)
        self.waiting_bytes += len(encoded)

    def take(self) -> bytes:
        """Remove and return the next commands, about _BATCH_BYTES."""
        size = count = 0
        while count < len(self._waiting) and size < _BATCH_BYTES:
            size += len(self._waiting[count])
            count += 1
        batch = b"".join(self._waiting[:count])
        del self._waiting[:count]
        self.waiting_bytes -= size
        return batch


@final
class Export:
    """One export. Times are monotonic milliseconds."""

    def __init__(self, migration: Migration, logins: list[list[bytes]], table: dict[bytes, Command]) -> None:
        self.migration: Migration = migration
        self.flags: bytes = slot_flags(migration.slots)
        self.stream: SlotStream = SlotStream(self.flags, table)
        # The epoch that the target has reserved, 0 if none.
        self.epoch: int = 0
        # Since when no command runs on the slots, and when the target was permitted to claim them.
        self.paused_ms: int = NEVER
        self.granted_ms: int = NEVER
        # When the other nodes were asked whether the target has done so: monotonic time.
        self.asked_ms: int = NEVER
        # With synchronous replication: whether the members lack the offer of the slots (slot_ledger.py), and whether
        # this export only asks for the outcome of an earlier one.
        self.waits_for_members: bool = False
        self.is_inquiry: bool = False
        # How many pauses have ended without the claim, and what the operator is told about the latest one.
        self._failed_pauses: int = 0
        self._retry_message: str = ""
        self._warns_at_pauses: int = _PAUSES_UNTIL_WARNING
        # The AUTH requests that the target has not refused yet.
        self._logins: list[list[bytes]] = logins
        # The requests whose replies have not arrived.
        self._awaited: list[bytes] = []
        # Whether the target's replicas have everything that was sent.
        self._is_synced: bool = False
        self._pause_limit_ms: int = _PAUSE_MS
        self._pause_again_ms: int = 0
        self._last_request_ms: int = 0
        migration.is_export = True
        migration.state = CONNECTING

    @property
    def state(self) -> str:
        return self.migration.state

    def is_over(self) -> bool:
        return self.migration.is_over()

    def holds_slots(self) -> bool:
        """Return whether no command may run on the slots."""
        return self.state in (PAUSED, GRANTED)

    def records_writes(self) -> bool:
        """Return whether the stream must contain all writes from now on."""
        return self.state in (SNAPSHOT, REPLICATING, WAITS_TO_PAUSE, PAUSED)

    def become_inquiry(self, now_ms: int) -> None:
        self.is_inquiry = True
        self.paused_ms = now_ms
        self.granted_ms = now_ms
        self.migration.change_state(GRANTED, now_ms)

    def connected(self, now_ms: int) -> None:
        if not self.is_inquiry:
            self.migration.change_state(SENDS_AUTH if self._logins else SENDS_ESTABLISH, now_ms)

    def snapshot_started(self, now_ms: int) -> None:
        self.migration.change_state(SNAPSHOT, now_ms)

    def snapshot_sent(self, now_ms: int) -> None:
        self.migration.acknowledged_ms = now_ms
        self.migration.change_state(REPLICATING, now_ms)

    def next_request(self, now_ms: int, may_pause: bool) -> bytes:
        """Return the next request, encoded, or several. Return nothing if there is none now; then ask again soon.

        This can begin the pause, if `may_pause` permits that.
        """
        if self._awaited or self.is_over():
            return b""
        if self.is_inquiry:
            return self._inquire(now_ms)
        if self.state == WAITS_TO_PAUSE and self._can_pause(now_ms, may_pause):
            self.paused_ms = now_ms
            self.migration.change_state(PAUSED, now_ms, self._retry_message)
        request = self._choose_request(now_ms)
        if not request and now_ms - self._last_request_ms >= _ALIVE_EVERY_MS and self.state != CONNECTING:
            request = self._request(b"ACK", [])
        if request:
            self._last_request_ms = now_ms
        return request

    def drop_outdated_epoch(self, config_epoch: int) -> None:
        """Let the target reserve another epoch if this node's own one has reached the reserved one.

        Otherwise the target's claim would not be newer than that of this node.
        """
        if self.state == PAUSED and self.epoch <= config_epoch:
            self.epoch = 0

    def unanswered(self) -> int:
        """Return how many replies are missing."""
        return len(self._awaited)

    def _can_pause(self, now_ms: int, may_pause: bool) -> bool:
        may_pause = may_pause and now_ms >= self._pause_again_ms
        return may_pause and self.stream.waiting_bytes <= _BATCH_BYTES

    def _choose_request(self, now_ms: int) -> bytes:
        if self.state == SENDS_AUTH:
            self.migration.change_state(READS_AUTH, now_ms)
            self._awaited.append(b"AUTH")
            return encode_command(self._logins[0])
        if self.state == SENDS_ESTABLISH:
            self.migration.change_state(READS_ESTABLISH, now_ms)
            return self._establish()
        if self.state == PAUSED:
            return self._hand_over(now_ms)
        if self.state == REPLICATING:
            # Clients can write all the time, so the stream may never be empty before the pause.
            return self._apply() if self.stream.waiting_bytes > _BATCH_BYTES else self._request(b"SYNC", [])
        return self._apply() if self.state == WAITS_TO_PAUSE and self.stream.waiting_bytes != 0 else b""

    def _inquire(self, now_ms: int) -> bytes:
        if self._last_request_ms != 0:
            return b""
        self._last_request_ms = now_ms
        ranges = [b"%d" % slot for each in self.migration.ranges for slot in each]
        return self.ask(b"OUTCOME", [*ranges, self.migration.target_id.encode()])

    def ask(self, step: bytes, arguments: list[bytes]) -> bytes:
        """Return the first request of a connection, after the login if one is needed."""
        # These do not wait for each other. A refused login leaves the earlier one in effect, so the best comes last.
        logins = [encode_command(login) for login in self._logins[::-1]]
        self._awaited += [b"AUTH"] * len(logins)
        return b"".join(logins) + self._request(step, arguments)

    def take_request(self) -> bytes:
        """Return the name of the request that the next reply belongs to."""
        return self._awaited.pop(0)

    def _hand_over(self, now_ms: int) -> bytes:
        """Return the requests of the pause. They are few, because clients wait."""
        if self.waits_for_members:
            # Several nodes must sync their files during this pause.
            self._pause_limit_ms = _PAUSE_MAX_MS
            return b""
        if self.epoch == 0:
            rest = self._apply() if self.stream.waiting_bytes != 0 else b""
            sync = b"" if self._is_synced else self._request(b"SYNC", [])
            return rest + sync + self._request(b"PREPARE", [])
        # Only deletions of expired keys can wait to be sent now. The target expires them itself.
        self.granted_ms = now_ms
        self.migration.change_state(GRANTED, now_ms)
        return self._request(b"CLAIM", [])

    def _apply(self) -> bytes:
        self._is_synced = False
        return self._request(b"APPLY", [self.stream.take()])

    def _establish(self) -> bytes:
        ranges = [b"%d" % slot for each in self.migration.ranges for slot in each]
        return self._request(b"ESTABLISH", [self.migration.source_id.encode(), *ranges])

    def _request(self, name: bytes, arguments: list[bytes]) -> bytes:
        self._awaited.append(name)
        return encode_command([b"CLUSTER", b"SYNCSLOTS", name, self.migration.name.encode(), *arguments])

    def handle_reply(self, reply: bytes, now_ms: int) -> None:
        """Handle the reply to the oldest request without one: one line without its end."""
        request = self.take_request()
        self.migration.acknowledged_ms = now_ms
        if self.is_over():
            return
        if self.is_inquiry:
            self._handle_outcome(reply, now_ms)
        elif reply.startswith(b"-") and request == b"AUTH" and is_secret_login(self._logins[0]):
            self._logins = self._logins[1:]
            self.connected(now_ms)
        elif reply.startswith(b"-"):
            self._handle_refusal(reply[1:], now_ms)
        elif request == b"AUTH":
            self.migration.change_state(SENDS_ESTABLISH, now_ms)
        elif request == b"ESTABLISH":
            self.migration.change_state(WAITS_FOR_SNAPSHOT, now_ms)
        elif request == b"SYNC":
            self._is_synced = True
            if self.state == REPLICATING:
                self.migration.change_state(WAITS_TO_PAUSE, now_ms)
        elif request == b"PREPARE" and self.state == PAUSED:
            self.epoch = int(reply[1:])
        elif request == b"CLAIM":
            assert self.state == GRANTED, "only the outcome ends a permission"
            self.migration.change_state(SUCCESS, now_ms)

    def _handle_outcome(self, reply: bytes, now_ms: int) -> None:
        """Other replies than a number say nothing about the claim."""
        if reply == b":0":
            self.fail("The target has not taken over the slots", now_ms)
        elif reply.startswith(b":"):
            self.epoch = int(reply[1:])
            self.migration.change_state(SUCCESS, now_ms)

    def _handle_refusal(self, error: bytes, now_ms: int) -> None:
        """The target has refused a request. So it does not claim the slots, even if it was permitted to."""
        reason = f"The target replied: {error.decode(errors='replace')}"
        if self.holds_slots() and error.startswith(b"TRYAGAIN"):
            self._end_pause(reason, now_ms)
        else:
            self.fail(reason, now_ms)

    def check_pause(self, now_ms: int) -> None:
        """End a pause that takes too long, unless the target may have claimed the slots."""
        if self.state == PAUSED and now_ms - self.paused_ms > self._pause_limit_ms:
            slow = "members of the source" if self.waits_for_members else "target and its replicas"
            self._end_pause(f"The {slow} did not answer within {self._pause_limit_ms} ms", now_ms)

    def _end_pause(self, reason: str, now_ms: int) -> None:
        self._failed_pauses += 1
        if self._failed_pauses == _PAUSES_MAX:
            self.fail(f"Gave up after {_PAUSES_MAX} attempts. {reason}", now_ms)
            return
        self._retry_message = f"Trying again after attempt {self._failed_pauses}. {reason}"
        self.migration.change_state(WAITS_TO_PAUSE, now_ms, self._retry_message)
        self.epoch = 0
        self._is_synced = False
        self._pause_again_ms = now_ms + self._retry_delay_ms()
        self._pause_limit_ms = min(2 * self._pause_limit_ms, _PAUSE_MAX_MS)

    def _retry_delay_ms(self) -> int:
        """The delay grows after the first warning, so that the attempts outlast the failover of another shard."""
        return _PAUSE_AGAIN_MS * max(1, self._failed_pauses + 1 - _PAUSES_UNTIL_WARNING)

    def take_warning(self) -> str:
        """Return why the move does not end, once after 4, 8 and 16 failed pauses. Otherwise return nothing."""
        if self._failed_pauses < self._warns_at_pauses:
            return ""
        self._warns_at_pauses *= 2
        return self._retry_message

    def cancel(self, now_ms: int) -> bool:
        """Return whether the export was cancelled. Once the target may claim the slots, it is too late."""
        if self.is_over() or self.state == GRANTED:
            return False
        self.migration.change_state(CANCELLED, now_ms)
        return True

    def fail(self, message: str, now_ms: int) -> None:
        """End the export without success. The target must not have claimed the slots."""
        if not self.is_over():
            self.migration.change_state(FAILED, now_ms, message)

    def connection_lost(self, reason: str, now_ms: int) -> None:
        """The connection is gone, so the target drops the keys, unless it has claimed the slots before."""
        if self.state != GRANTED:
            self.fail(reason, now_ms)


@final
class Discard:
    """A request to delete the copies of keys (key_moves.py). `export` is its connection, and moves no slots."""

    def __init__(self, export: Export, named_id: str, known_number: int) -> None:
        self.export: Export = export
        # The target as the migrating slots name it. The connection goes to the primary of its shard.
        self.named_id: str = named_id
        # Keys of later attempts wait for the next request: the members confirm this node only for earlier ones.
        self.known_number: int = known_number
        # The number of the FENCE, 0 until it is sent, and its keys with their databases.
        self.number: int = 0
        self.keys: list[tuple[int, bytes]] = []
