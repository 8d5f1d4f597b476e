"""Load one file of the append-only file: a snapshot, commands, or a snapshot followed by commands.

Commands run as they did when they were written: nothing expires, nothing is propagated, and no client gets a reply.
Subscribers get neither messages nor keyspace events, because they have had them long ago.
The file has only commands that have succeeded. If one fails now, the data would differ, so loading stops.
Only after a script has kept writes out of the file is such a command skipped, as in Redis.
(Redis: aof.c loadSingleAppendOnlyFile.)
"""

from collections.abc import Callable
from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import IN_TRANSACTION, PRIMARY, Client
from trivet_node.command import Command, CommandError, look_up
from trivet_node.keyspace.keyspace import EXPIRE_WAITS
from trivet_node.persistence.aof_reader import AofReader, MalformedAof
from trivet_node.persistence.aux_fields import EMPTY_START, HistoryPoint, annotated_point
from trivet_node.persistence.rdb_format import MAGIC, MAGIC_COMPRESSED, MAGIC_VALKEY, RdbError
from trivet_node.persistence.rdb_reader import KEEP_EXPIRED, RdbReader
from trivet_node.receipts.records import MARK
from trivet_node.replication.writes import is_write
from trivet_node.server.connections.notifications import update_event_classes
from trivet_node.server.execution import receipts
from trivet_node.server.execution.execute import report_untimed
from trivet_node.server.monitoring.redaction import without_data
from trivet_node.server.scripting import sharing
from trivet_node.server.scripting.libraries import load_libraries
from trivet_node.server.state import Server
from trivet_wire import errors

# Nobody reads the replies. They are dropped at this size.
_REPLIES_MAX_BYTES: Final = 64 * 1024
_MESSAGES: Final = ("publish", "spublish")


class AofError(Exception):
    """The append-only file cannot be loaded. The message is for the log. `is_unsupported`: see RdbError.

    `is_damage`: the bytes are no commands or no snapshot, so no setting and no other release would help.
    """

    def __init__(self, message: str, is_unsupported: bool = False, is_damage: bool = False) -> None:
        super().__init__(message)
        self.is_unsupported = is_unsupported
        self.is_damage = is_damage


def bad_format(name: str, reason: str) -> AofError:
    return AofError(f"Bad file format reading the append only file {name}: {reason}", False, True)


@final
class AofLoader:
    """Loads the file `name` into the present keyspace. `read(count)` returns its bytes.

    `follows_omissions` is has_omissions() of the previous file.
    """

    def __init__(
        self, server: Server, name: str, read: Callable[[int], bytes], follows_omissions: bool = False
    ) -> None:
        self.name: str = name
        # The offset after the last command that was applied. The rest can be a transaction without its EXEC.
        self.valid_bytes: int = 0
        self.keys_loaded: int = 0
        self.is_empty_start: bool = False
        self._server: Server = server
        self._read: Callable[[int], bytes] = read
        self._head: bytes = read(len(MAGIC_VALKEY))
        self._snapshot: RdbReader | None = None
        if self._head.startswith((MAGIC, MAGIC_VALKEY, MAGIC_COMPRESSED)):
            self._snapshot = RdbReader(
                self._read_all, server.keyspace, server.encoding_limits, KEEP_EXPIRED, not server.debug.skips_checksums
            )
        self._commands: AofReader | None = None
        # Blocking commands do not block in a transaction.
        self._client: Client = Client(0, server.keyspace.database(0), "", "", server.monotonic_ms)
        self._client.flags = PRIMARY | IN_TRANSACTION
        # The commands since MULTI; None outside a transaction.
        self._queued: list[list[bytes]] | None = None
        self._queued_bytes: int = 0
        # Whether the current command or transaction writes, and the bytes of the commands after the last one that did.
        self._has_write: bool = False
        self._idle_bytes: int = 0
        self._follows_omissions: bool = follows_omissions
        # The number of commands that have failed after omissions, and the name of the first one.
        self.skipped: int = 0
        self.first_skipped: str = ""

    def step(self, count: int) -> bool:
        """Load about `count` keys or commands. Return False at the end. Raises AofError."""
        snapshot = self._snapshot
        if snapshot is not None:
            try:
                self._load_keys(snapshot, count)
            except RdbError as error:
                message = f"Error reading the RDB data of the append only file {self.name}: {error}"
                raise AofError(message, error.is_unsupported, error.is_damage) from None
            return True
        if self._commands is None:
            self._commands = AofReader(self._read_all)
        return self._run_commands(self._commands, count)

    def offset(self) -> int:
        """Return how many bytes are loaded."""
        if self._snapshot is not None:
            return self._snapshot.source.offset()
        return 0 if self._commands is None else self._commands.offset

    def commands(self) -> AofReader | None:
        """Return the reader of the commands; None until the snapshot is loaded."""
        return self._commands

    def intact_bytes(self) -> int:
        """Return `valid_bytes` with the annotations that follow, which name a replica's offset."""
        return self.valid_bytes if self._queued is not None or self._commands is None else self._commands.offset

    def announced_end(self) -> int:
        """Return the size that the file has at least, unless a crash has cut it off."""
        return 0 if self._commands is None else self._commands.announced_end

    def history_point(self) -> HistoryPoint | None:
        """Return the point of the replication history at which the valid part of the file ends, or None."""
        commands = self._commands
        # Replicas can have the writes that the file lacks, so they must not continue this history.
        if commands is None or self.has_omissions():
            return None
        # The commands of an incomplete transaction did not run.
        command_bytes = commands.bytes_since_point - self._queued_bytes
        return annotated_point(commands.point, command_bytes, self._client.database.index, self._idle_bytes)

    def has_omissions(self) -> bool:
        """Return whether a script has kept writes out of the files, up to the present offset."""
        return self._follows_omissions or (self._commands is not None and self._commands.has_omissions)

    def is_cut_off(self) -> bool:
        """Return whether the file ended in the middle of a command or a transaction."""
        return self._queued is not None or (self._commands is not None and self._commands.is_cut_off)

    def _read_all(self, count: int) -> bytes:
        """Return the first bytes, and then the rest of the file."""
        head, self._head = self._head, b""
        return head or self._read(count)

    def _load_keys(self, snapshot: RdbReader, count: int) -> None:
        if snapshot.step(count):
            return
        self._server.scripts.libraries = load_libraries(self._server, snapshot)
        receipts.load(self._server, snapshot.aux_fields)
        sharing.load(self._server, snapshot.aux_fields)
        self._server.search.load(snapshot.aux_fields, self._server.log)
        for warning in snapshot.warnings:
            self._server.log.warning(warning)
        self.keys_loaded = snapshot.keys_loaded
        self.is_empty_start = EMPTY_START in snapshot.aux_fields
        self.valid_bytes = snapshot.source.offset()
        self._commands = AofReader(self._read, self.valid_bytes, snapshot.source.take_buffered())
        self._snapshot = None

    def _run_commands(self, commands: AofReader, count: int) -> bool:
        server = self._server
        keyspace = server.keyspace
        expire_mode: i64 = keyspace.expire_mode
        depth: i64 = server.call_depth
        keyspace.expire_mode = EXPIRE_WAITS
        server.call_depth = 1
        server.propagation.suspend()
        try:
            for _ in range(count):
                arguments = commands.next()
                if arguments is None:
                    return False
                self._handle(arguments, commands)
        except MalformedAof as error:
            raise bad_format(self.name, str(error)) from None
        finally:
            keyspace.expire_mode = expire_mode
            server.call_depth = depth
            update_event_classes(server)
            server.propagation.resume()
        return True

    def _handle(self, arguments: list[bytes], commands: AofReader) -> None:
        """Run a command. Those of a transaction wait for its EXEC, which may be missing."""
        name = arguments[0].lower()
        self._queued_bytes += commands.command_bytes
        if not commands.has_receipts:
            self._server.sessions.clear()
            # The first session begins with its record.
            commands.has_receipts = name == b"ping" and arguments[-1].startswith(MARK)
        if name == b"multi":
            self._queued = []
            return
        if self._queued is not None and name != b"exec":
            self._queued.append(arguments)
            return
        if self._queued is None:
            self._run(arguments)
        else:
            queued, self._queued = self._queued, None
            for each in queued:
                self._run(each)
        self.valid_bytes = commands.offset
        self._idle_bytes = 0 if self._has_write else self._idle_bytes + self._queued_bytes
        self._has_write = False
        self._queued_bytes = 0

    def _run(self, arguments: list[bytes]) -> None:
        self._has_write = self._has_write or is_write(self._client.database, arguments)
        command = look_up(self._server.propagated_commands, arguments)
        if command is None:
            name = arguments[0].decode(errors="replace")
            # Redis' test suite waits for this line (integration/aof).
            raise AofError(f"Unknown command '{name}' reading the append only file {self.name}", is_unsupported=True)
        if not command.accepts(arguments):
            raise self._failure(command, errors.wrong_arity(command.name).decode())
        if command.name in _MESSAGES:
            return
        error = self._call(command, arguments)
        if error and self._delete_expired(command.keys(arguments)):
            error = self._call(command, arguments)
        self._server.keyspace.pack_collections()
        report_untimed(command)
        if len(self._client.reply) > _REPLIES_MAX_BYTES:
            self._client.reply.take_parts()
        if error and not self.has_omissions():
            raise self._failure(command, without_data(error, arguments))
        if error:
            self.skipped += 1
            self.first_skipped = self.first_skipped or command.name

    def _call(self, command: Command, arguments: list[bytes]) -> bytes:
        """Run a command. Return its error; empty if it succeeds."""
        reply = self._client.reply
        before = reply.errors
        # An earlier command of the file can have applied notify-keyspace-events.
        self._server.event_classes = 0
        try:
            command.handler(self._server, self._client, arguments)
        except CommandError as error:
            return error.text
        return reply.last_error if reply.errors != before else b""

    def _delete_expired(self, keys: list[bytes]) -> bool:
        """Delete those of `keys` that have expired by now. Return whether there were any.

        Earlier versions used a snapshot as the base file, but did not record which expired keys they had skipped.
        """
        database = self._client.database
        expired = [key for key in keys if database.is_expired(key)]
        for key in expired:
            database.delete_even_expired(key)
            self._server.log.warning(f"Deleting an expired key for a command in {self.name} that fails on it")
        return len(expired) != 0

    def _failure(self, command: Command, error: str) -> AofError:
        return AofError(
            f"The command '{command.name}' between the offsets {self.valid_bytes} and {self.offset()} of the append "
            f"only file {self.name} fails: {error!r}. The file was not changed. Start with "
            "the settings that it was written with, or copy the folder and remove these bytes."
        )
