"""redis.call() and the other functions by which a running script reaches the server.

Only one script runs at a time. Its commands pass their own checks, with other error texts than for clients. They run
for a client without a connection, one level deeper than the script, so their effects are part of the script's.
(Redis: script.c scriptCall, scriptInterrupt.)
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.clients.client import CLUSTER_ASKING, CLUSTER_READONLY, PRIMARY, RESTRICTED, TRACKING, Client
from trivet_node.cluster.redirect import database_refusal, redirection
from trivet_node.command import (
    DENYOOM,
    MAY_REPLICATE,
    NOSCRIPT,
    READONLY,
    STALE,
    WRITE,
    Command,
    look_up,
)
from trivet_node.replication.propagation import TO_ALL
from trivet_node.scripting.errors import ScriptError
from trivet_node.scripting.gateway import NO_LIMIT_BYTES, Gateway
from trivet_node.scripting.shebang import ALLOW_CROSS_SLOT_KEYS, ALLOW_OOM, UNDECLARED
from trivet_node.server.checks import set_check
from trivet_node.server.connections import acl
from trivet_node.server.connections.admission import refused_as_unsaved, refused_write
from trivet_node.server.execution import tracking
from trivet_node.server.execution.execute import abandon_command, call
from trivet_node.server.monitoring import monitor
from trivet_node.server.shutdown_state import FINISHED
from trivet_node.server.state import (
    CHECK_AOF,
    CHECK_BUSY,
    CHECK_CLUSTER,
    CHECK_MONITORED,
    CHECK_STALE,
    Server,
)
from trivet_wire import errors
from trivet_wire.replies import RESP2
from trivet_wire.slots import key_slot
from trivet_wire.units import US_PER_MS

_UNKNOWN: Final = b"ERR Unknown Redis command called from script"
_WRONG_ARITY: Final = b"ERR Wrong number of args calling Redis command from script"
_NOT_IN_SCRIPTS: Final = b"ERR This Redis command is not allowed from script"
_NO_WRITES: Final = b"ERR Write commands are not allowed from read-only scripts."
_STALE: Final = b"ERR Can not execute the command on a stale replica"
_DOWN: Final = b"ERR Script attempted to execute a command while the cluster is down"
_DOWN_READ_ONLY: Final = b"ERR Script attempted to execute a write command while the cluster is down and readonly"
_NOT_LOCAL: Final = b"ERR Script attempted to access a non local key in a cluster node"
_CROSS_SLOT: Final = b"ERR Script attempted to access keys that do not hash to the same slot"
_KILLED: Final = b"ERR Script killed by user with SCRIPT KILL..."
_LOADS_TOO_LONG: Final = b"ERR FUNCTION LOAD timeout"
_LOADING_US: Final = 500_000
# After this time, a signal that ends the node also ends a script that has written nothing. (In Redis it never does.)
_ENDED_BY_SIGNAL_MS: Final = 1_000
# A busy script runs at least this long before other clients are served again.
_TURN_US: Final = 2_000
_LEVELS: Final = ("debug", "verbose", "notice", "warning")
_LEVEL_NUMBERS: Final = {name: number for number, name in enumerate((*_LEVELS, "nothing"))}
_NO_SLOT: Final = -1
# The client address that the slow log shows for commands of scripts.
_ADDRESS: Final = "?:0"

_NOT_PERMITTED: Final = {
    "command": b"ERR The user executing the script can't run this command or subcommand",
    "key": b"ERR The user executing the script can't access at least one of the keys mentioned in the command "
    b"arguments",
    "channel": b"ERR The user executing the script can't publish to the channel mentioned in the command",
}


@final
class ScriptGateway(Gateway):
    """Runs the commands of the present script."""

    def __init__(self, server: Server) -> None:
        self._server: Server = server
        # The commands that scripts have used.
        self._commands: dict[bytes, Command] = {}
        self.client: Client = Client(0, server.keyspace.database(0), _ADDRESS, "", server.monotonic_ms)
        # The client that runs the script, its name and its request. None and empty while no script runs.
        self.caller: Client | None = None
        self.name: bytes = b""
        self.arguments: list[bytes] = []
        self.is_killed: bool = False
        self.has_written: bool = False
        self.is_read_only: bool = False
        # Whether the script may grow the data although they exceed maxmemory.
        self._may_exceed_memory: bool = False
        self._keeps_to_slot: bool = False
        self._slot: int = _NO_SLOT
        self._is_busy: bool = False
        # When the busy script must serve other clients again, in Unix microseconds.
        self._turn_ends_us: int = 0
        # Where the effects of its commands go: see redis.set_repl().
        self._targets: int = TO_ALL
        # Whether the script's commands can run on the fast path.
        self._is_plain: bool = True
        # When a library must have been loaded, in Unix microseconds. 0: there is no limit.
        self._loading_until_us: int = 0
        self._began_us: i64 = 0
        # Server.call_depth when the script began.
        self._depth: i64 = 0
        # Stats.error_replies when the script began.
        self._errors_before: i64 = 0

    def begin(self, caller: Client, arguments: list[bytes], name: bytes, flags: int) -> None:
        """Start a script of `caller`. `arguments` is the request, `flags` are those of the script."""
        client = self.client
        client.database = caller.database
        client.reply.protocol = RESP2
        client.flags = caller.flags & (CLUSTER_READONLY | CLUSTER_ASKING | RESTRICTED)
        client.user = caller.user
        self.caller = caller
        self.name = name
        self.arguments = arguments
        self.is_killed = False
        self.has_written = False
        self.is_read_only = False
        stopwatch = self._server.stopwatch
        self._began_us = stopwatch.started_us if stopwatch.is_enabled else stopwatch.clock.now_us()
        self._depth = self._server.call_depth
        self._errors_before = self._server.stats.error_replies
        self._may_exceed_memory = flags & ALLOW_OOM != 0
        self._keeps_to_slot = flags & (UNDECLARED | ALLOW_CROSS_SLOT_KEYS) == 0
        self._slot = _NO_SLOT
        self._is_plain = caller.flags & TRACKING == 0

    def end(self) -> None:
        self.caller = None
        if self._is_busy:
            self._is_busy = False
            set_check(self._server, CHECK_BUSY, False)
        self._targets = TO_ALL

    def is_running(self) -> bool:
        """Return whether a script or a function runs now."""
        return self.caller is not None

    def has_counted_errors(self) -> bool:
        """Return whether a command of the script has failed."""
        return self._server.stats.error_replies != self._errors_before

    def count_failure(self) -> None:
        """Count the command that runs the script as failed."""
        self._own_command().failed_calls += 1

    def restrict_to_slot_of(self, keys: list[bytes]) -> None:
        """Restrict the script to the slot of `keys`, unless its flags allow keys of several slots."""
        if self._keeps_to_slot and keys:
            self._slot = int(key_slot(keys[0]))

    def call(self, arguments: list[bytes]) -> bytes:
        """Run a command of the script."""
        server = self._server
        command = self._commands.get(arguments[0]) or self._look_up(arguments)
        if not command.accepts(arguments):
            raise self._refused(command, _WRONG_ARITY)
        # There is one script at a time: even DEBUG does not allow a script to run scripts, or to replace them.
        if command.flags & NOSCRIPT != 0 and (command.is_scripting or not server.debug.allows_denied_scripts):
            raise self._refused(command, _NOT_IN_SCRIPTS)
        if self.client.flags & RESTRICTED != 0:
            denial = acl.check(server, self.caller or self.client, command, arguments, "lua")
            if denial is not None:
                raise self._refused(command, _NOT_PERMITTED[denial.reason])
        if server.checks != 0 or self.is_read_only:
            refusal = self._refusal(command, arguments)
            if refusal is not None:
                raise self._refused(command, refusal)
        if command.flags & WRITE != 0:
            self.has_written = True
        client = self.client
        client.last_command = command
        server.stopwatch.start()
        if server.checks == 0 and self._is_plain:
            call(server, client, command, arguments)
        else:
            self._call_observed(command, arguments)
        return client.reply.take()

    def set_protocol(self, protocol: int) -> None:
        """Use RESP 2 or 3 for the replies to this script from now on."""
        self.client.reply.protocol = protocol

    def constant_reply(self, value: bool | None) -> bytes:
        """Return the encoded reply for nil, true or false. Booleans stay such only after redis.setresp(3)."""
        caller = self.caller
        assert caller is not None
        is_resp2 = caller.reply.protocol == RESP2
        if value is None or (not value and self.client.reply.protocol == RESP2):
            return b"$-1\r\n" if is_resp2 else b"_\r\n"
        if is_resp2 or self.client.reply.protocol == RESP2:
            return b":1\r\n" if value else b":0\r\n"
        return b"#t\r\n" if value else b"#f\r\n"

    def set_propagation(self, targets: int) -> None:
        self._targets = targets
        self._is_plain = False

    def may_run(self, arguments: list[bytes]) -> bool:
        """Return whether the script's user may run a command. Raises ScriptError if the command is unknown."""
        table = self._server.command_table
        command = table.get(arguments[0])
        if command is None or command.subcommands:
            command = look_up(table, arguments)
        if command is None:
            raise ScriptError(b"ERR Invalid command passed to redis.acl_check_cmd()", 1)
        return self.caller is None or acl.check(self._server, self.client, command, arguments) is None

    def log(self, level: int, text: bytes) -> None:
        self._server.log.write(_LEVELS[level], text.decode(errors="replace"))

    def is_logged(self, level: int) -> bool:
        return level >= _LEVEL_NUMBERS[self._server.config.loglevel]

    def interrupt(self) -> bytes:
        """Serve other clients if the script takes long. Return the error that must end the script, or an empty one."""
        server = self._server
        if self.caller is None:
            server.drivers.process.give_way()
            return _LOADS_TOO_LONG if 0 < self._loading_until_us < server.stopwatch.clock.now_us() else b""
        server.stay_alive()
        running_ms = self.running_ms()
        if running_ms >= _ENDED_BY_SIGNAL_MS and not self.has_written and server.drivers.process.has_end_signal():
            return _KILLED
        # A busy script stays busy, because `running_ms` can shrink again.
        if not self._is_busy:
            if not 0 < server.config.busy_reply_threshold <= running_ms:
                return b""
            self._is_busy = True
            self._turn_ends_us = 0
            set_check(server, CHECK_BUSY, True)
            command = "FUNCTION KILL" if server.scripts.runs_function else "SCRIPT KILL"
            server.log.warning(
                f"Slow script detected: still in execution after {running_ms} milliseconds. "
                f"You can try killing the script using the {command} command.",
            )
        clock = server.stopwatch.clock
        if not 0 < self._turn_ends_us - clock.now_us() <= _TURN_US:
            self._serve_others(self.caller)
            self._turn_ends_us = clock.now_us() + _TURN_US
        return _KILLED if self.is_killed else b""

    def is_repeatable(self) -> bool:
        return self._server.drivers.process.is_repeatable()

    def memory_limit_bytes(self, for_libraries: bool) -> int:
        """Return `lua-memory-limit`. What comes from our files or our primary has no limit: it must not be lost."""
        caller = self.caller
        is_exempt = for_libraries and self._loading_until_us == 0 if caller is None else caller.flags & PRIMARY != 0
        limit = self._server.config.lua_memory_limit
        return NO_LIMIT_BYTES if is_exempt or limit > NO_LIMIT_BYTES else limit

    def limit_loading(self, limited: bool) -> None:
        """Set whether time and memory are limited while the next library is loaded."""
        self._loading_until_us = self._server.stopwatch.clock.now_us() + _LOADING_US if limited else 0

    def running_ms(self) -> int:
        """Return for how long the script has been running."""
        # The stopwatch reads the time of day. If that is set back by an hour, the script must still become busy.
        return abs(int(self._server.stopwatch.clock.now_ms() - self._began_us // US_PER_MS))

    def log_exception(self) -> None:
        """Log the exception that a function called by the script has raised. The script continues."""
        server = self._server
        server.log.exception("A function that a script has called failed")
        if self.caller is not None:
            abandon_command(server, self._depth)
            self.client.reply.take()

    def _look_up(self, arguments: list[bytes]) -> Command:
        table = self._server.command_table
        command = look_up(table, arguments)
        if command is None:
            raise self._refused(None, _UNKNOWN)
        if table.get(arguments[0]) is command and not command.subcommands:
            self._commands[arguments[0]] = command
        return command

    def _own_command(self) -> Command:
        """Return the command that runs the script."""
        return self._server.propagated_commands[self.arguments[0].lower()]

    def _serve_others(self, caller: Client) -> None:
        server = self._server
        outer = server.caller
        server.serve_during_command(lambda: server.drivers.sockets.serve_other_clients(caller))
        # A failed request may have left its own client there.
        server.caller = outer
        if server.shutdown.state == FINISHED:
            # The node ends. Do not propagate the effects of an incomplete script.
            self.is_killed = True
            server.propagation.take()
            server.propagation.suspend()

    def _call_observed(self, command: Command, arguments: list[bytes]) -> None:
        """Run a command that is not propagated to all targets, or is monitored or tracked.

        Its cost is not measured: it is part of the cost of EVAL or FCALL.
        """
        server = self._server
        propagation = server.propagation
        propagation.targets = self._targets
        try:
            call(server, self.client, command, arguments)
        finally:
            propagation.targets = TO_ALL
        if server.checks & CHECK_MONITORED != 0:
            monitor.show_call(server, self.client, b"lua", command, arguments)
        caller = self.caller
        if caller is not None and caller.flags & TRACKING != 0 and command.flags & READONLY != 0:
            # Redis 7.4 records the keys that the command has read, and Redis 7.0 those that the script declares.
            tracking.record_reads(server, caller, command, arguments)
            tracking.record_reads(server, caller, self._own_command(), self.arguments)

    def _refused(self, command: Command | None, text: bytes) -> ScriptError:
        if command is not None:
            command.rejected_calls += 1
        self._server.stats.count_error(text)
        return ScriptError(text)

    def _refusal(self, command: Command, arguments: list[bytes]) -> bytes | None:
        """Return the error for a command that must not run, or None. (Redis: script.c scriptVerify*.)"""
        caller = self.caller
        assert caller is not None
        view = self._server.frozen_view
        checks = self._server.checks if view is None else view.checks
        flags = command.flags
        refusal: bytes | None = None
        if checks & CHECK_STALE != 0 and flags & STALE == 0:
            refusal = _STALE
        elif self.is_read_only and flags & (WRITE | MAY_REPLICATE) != 0:
            refusal = _NO_WRITES
        elif caller.flags & PRIMARY == 0:
            if flags & WRITE != 0 and not self.has_written:
                refusal = refused_write(self._server, checks)
            if refusal is None and checks & CHECK_AOF != 0 and not self.has_written:
                refusal = refused_as_unsaved(self._server, self.client, command, arguments)
            if refusal is None and flags & DENYOOM != 0 and self._server.memory.is_exhausted and not self.has_written:
                refusal = None if self._may_exceed_memory else errors.OUT_OF_MEMORY
            if refusal is None and checks & CHECK_CLUSTER != 0:
                refusal = self._cluster_refusal(command, arguments)
        return refusal

    def _cluster_refusal(self, command: Command, arguments: list[bytes]) -> bytes | None:
        machine = self._server.cluster
        keys = command.keys(arguments)
        if machine is None or not keys:
            return None
        view = self._server.frozen_view
        state = machine.state if view is None or view.cluster is None else view.cluster
        refused = redirection(state, self.client, keys, command.flags, command.name == "migrate")
        if refused is not None:
            if refused == errors.CLUSTER_DOWN:
                return _DOWN
            return _DOWN_READ_ONLY if refused == errors.CLUSTER_DOWN_READ_ONLY else _NOT_LOCAL
        if self._server.pauses.held_slots and self._server.pauses.held_slots[key_slot(keys[0])] != 0:
            # The script has not declared this key, or it would wait.
            return _NOT_LOCAL
        if self._keeps_to_slot:
            slot = int(key_slot(keys[0]))
            if self._slot not in (_NO_SLOT, slot):
                return _CROSS_SLOT
            self._slot = slot
        return database_refusal(state, self.client, keys, command, arguments)
