"""Collects the effects of commands for the replication stream.

A command that changed data is propagated as the raw bytes of its request. If a replica could get another result from
that request, the handler names other commands: SET with EX becomes SET with PXAT, GETDEL becomes DEL. The effects of
one outermost command, deletions of expired keys included, form one unit: two or more are wrapped in MULTI/EXEC. A
SELECT precedes an effect in another database. (Redis: "How Redis replication works", propagatePendingCommands.)

The stream and the append-only file get the same bytes, unless a script has called redis.set_repl(). Then the unit is
split: each of the two gets its own effects.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.replication.recent_writes import RecentWrites
from trivet_node.values.progress import PROGRESS, encode_with_progress, release, with_progress
from trivet_wire.replies import encode_command

# Where an effect goes. These are the flags of redis.set_repl().
TO_AOF: Final = 1
TO_REPLICAS: Final = 2
TO_ALL: Final = 3

_MULTI: Final = encode_command([b"MULTI"])
_EXEC: Final = encode_command([b"EXEC"])
_JOINED_COMMANDS: Final = 256


@final
class Propagation:
    """The effects of one outermost command. Callers add none while `enabled` is False."""

    def __init__(self) -> None:
        self.enabled: bool = False
        self.recent: RecentWrites = RecentWrites()
        self._is_needed: bool = False
        self._suspensions: int = 0
        # The database that the stream has selected; -1 if the next effect needs a SELECT.
        self.selected: int = -1
        # Where add() sends effects.
        self.targets: i64 = TO_ALL
        # Whether an effect does not go to all targets. Then take_split() must replace take().
        self.is_split: bool = False
        # Whether an effect is a write, unlike a message or an expiry. Whoever takes the effects resets this.
        self.has_write: bool = False
        # Database, request and targets of each effect.
        self._effects: list[tuple[int, bytes, i64]] = []
        # Most commands have one effect, for all targets. It is here instead, until one of another kind follows.
        self._single: bytes = b""
        self._single_database: int = 0
        # The effects after that one, while they have its database and targets.
        self._further: list[bytes] = []
        self._substitute: list[list[bytes]] | bytes | None = None
        self._is_message: bool = False

    def set_needed(self, is_needed: bool) -> None:
        """Record whether anything receives the effects: the append-only file, replicas or a slot migration."""
        self._is_needed = is_needed
        self.enabled = is_needed and self._suspensions == 0

    def suspend(self) -> None:
        """Collect no effects until resume()."""
        self._suspensions += 1
        self.enabled = False

    def resume(self) -> None:
        assert self._suspensions > 0
        self._suspensions -= 1
        self.set_needed(self._is_needed)

    def rewrite_as(self, commands: list[list[bytes]]) -> None:
        """Propagate `commands` instead of the current request. If the list is empty, propagate nothing."""
        if self.enabled:
            self._substitute = commands

    def rewrite_as_encoded(self, request: bytes) -> None:
        """Do the same as rewrite_as() for one command that is encoded already."""
        if self.enabled:
            self._substitute = request

    def rewrite_as_message(self, request: list[bytes]) -> None:
        """Propagate a request that publishes a message. It does not count as a write."""
        if self.enabled:
            self._substitute, self._is_message = [request], True

    def has_substitute(self) -> bool:
        """Return whether rewrite_as() was called for the current request."""
        return self._substitute is not None

    def drop_substitute(self) -> None:
        """Delete the commands of rewrite_as() after a handler has failed."""
        self._substitute, self._is_message = None, False

    def add_substitute(self, database: int, keys: list[bytes] | None) -> None:
        """Add the commands of rewrite_as(), if any, as effects in a database. `keys` are as for add()."""
        commands = self._substitute
        self._substitute = None
        if commands and not self._is_message:
            self.recent.note(keys)
        if isinstance(commands, bytes):
            self._add(database, commands)
        elif commands is not None and len(commands) > _JOINED_COMMANDS:
            # XREADGROUP has a command for each entry. The result still has several effects, and so is a transaction.
            for start in range(0, len(commands), _JOINED_COMMANDS):
                part = commands[start : start + _JOINED_COMMANDS]
                self._add(database, b"".join([encode_with_progress(command) for command in part]))
                PROGRESS.report()
            release(commands)
        elif commands is not None:
            had_write = self.has_write
            for command in commands:
                self._add(database, encode_with_progress(command))
            if self._is_message:
                self.has_write, self._is_message = had_write, False

    def add(self, database: int, encoded: bytes, keys: list[bytes] | None = None) -> None:
        """Add one write, encoded as a request. It has changed only `keys`; None if it may have changed any."""
        self.recent.note(keys)
        self._add(database, encoded)

    def _add(self, database: int, encoded: bytes) -> None:
        self.has_write = True
        if self.targets == TO_ALL and not self.has_effects():
            self._single, self._single_database = encoded, database
            return
        if self.targets == TO_ALL and len(self._single) != 0 and database == self._single_database:
            self._further.append(encoded)
            return
        self._listed().append((database, encoded, self.targets))
        if self.targets != TO_ALL:
            self.is_split = True

    def add_deletion(self, database: int, key: bytes, fields: list[bytes]) -> None:
        """Add the deletion of an expired key, or of its expired `fields`. It goes to all targets."""
        if self.recent.is_on:
            self.recent.note([key])
        request = [b"HDEL", key, *fields] if fields else [b"DEL", key]
        self._listed().append((database, encode_command(request), TO_ALL))

    def add_keyless(self, encoded: bytes) -> None:
        """Add an effect that is the same in each database. It goes to all targets."""
        if len(self._single) != 0:
            self._further.append(encoded)
            return
        effects = self._effects
        effects.append((effects[-1][0] if effects else max(0, self.selected), encoded, TO_ALL))

    def has_effects(self) -> bool:
        return len(self._single) != 0 or len(self._effects) != 0

    def take(self) -> bytes:
        """Remove all effects and return them as bytes for the stream."""
        single = self._single
        if len(single) != 0 and self._single_database == self.selected:
            self._single = b""
            if not self._further:
                return single
            further, self._further = self._further, []
            further.insert(0, _MULTI + single)
            further.append(_EXEC)
            return b"".join(further)
        effects = self._listed()
        if not effects:
            return b""
        if len(effects) == 1 and effects[0][0] == self.selected:
            return effects.pop()[1]
        self._effects = []
        self.is_split = False
        return self._encode(effects)

    def take_split(self) -> tuple[bytes, bytes, bool]:
        """Remove all effects. Return the bytes for the file, those for the stream, and whether the file lacks any."""
        effects = self._listed()
        self._effects = []
        self.is_split = False
        in_file = [effect for effect in effects if effect[2] & TO_AOF != 0]
        selected_before = self.selected
        for_file = self._encode(in_file)
        selected_in_file = self.selected
        self.selected = selected_before
        for_stream = self._encode([effect for effect in effects if effect[2] & TO_REPLICAS != 0])
        if self.selected != selected_in_file:
            self.selected = -1
        return for_file, for_stream, len(in_file) != len(effects)

    def _listed(self) -> list[tuple[int, bytes, i64]]:
        """Return the list of effects, with the single one and those after it."""
        if len(self._single) != 0:
            self._effects.append((self._single_database, self._single, TO_ALL))
            self._single = b""
            for encoded in with_progress(self._further):
                self._effects.append((self._single_database, encoded, TO_ALL))
            self._further.clear()
        return self._effects

    def _encode(self, effects: list[tuple[int, bytes, i64]]) -> bytes:
        parts: list[bytes] = []
        if len(effects) > 1:
            # SELECT comes before MULTI, as in Redis.
            self._select(effects[0][0], parts)
            parts.append(_MULTI)
        for database, encoded, _ in with_progress(effects):
            self._select(database, parts)
            parts.append(encoded)
        if len(effects) > 1:
            parts.append(_EXEC)
        return b"".join(parts)

    def _select(self, database: int, parts: list[bytes]) -> None:
        if database != self.selected:
            self.selected = database
            parts.append(encode_command([b"SELECT", b"%d" % database]))
