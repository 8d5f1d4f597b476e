"""The state of a node that command handlers work on: everything but parsing, dispatch and I/O."""

from collections.abc import Callable
from random import Random
from typing import Final, final

import librt.random
from mypy_extensions import i64

from trivet_node.changes import Changes
from trivet_node.clients.blocking import BlockedClients, Wait
from trivet_node.clients.bookmarks import BookmarkedClients
from trivet_node.clients.busy import BusyPeriod
from trivet_node.clients.client import PENDING, Client
from trivet_node.clients.pause import Pauses
from trivet_node.clients.pubsub import PubSub
from trivet_node.clients.tracking import TrackingTable
from trivet_node.cluster.effects import ServerEffect
from trivet_node.cluster.frozen_view import FrozenView
from trivet_node.cluster.machine import ClusterMachine
from trivet_node.cluster.slot_export import Discard, Export
from trivet_node.cluster.slot_migration import Import, Migration
from trivet_node.command import Command
from trivet_node.config.settings import Config
from trivet_node.keyspace.eviction import EvictionPool
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.metrics.clock import Clock
from trivet_node.metrics.counters import Stats
from trivet_node.metrics.stopwatch import Stopwatch
from trivet_node.persistence.aof import AofMachine
from trivet_node.persistence.snapshots import SnapshotState
from trivet_node.receipts.sessions import Sessions
from trivet_node.replication.history import new_replication_id
from trivet_node.replication.propagation import Propagation
from trivet_node.replication.role import Role
from trivet_node.replication.state import Replication
from trivet_node.scripting.registry import ScriptRegistry
from trivet_node.server.debug import DebugSwitches
from trivet_node.server.drivers import Drivers, Log
from trivet_node.server.memory.state import MemoryState
from trivet_node.server.monitoring.state import Monitoring
from trivet_node.server.search.state import SearchState
from trivet_node.server.shutdown_state import ShutdownState
from trivet_node.server.synchronous.machine.acknowledgements import LocalMember
from trivet_node.server.synchronous.machine.held_replies import HeldReplies
from trivet_node.server.synchronous.machine.machine import SyncMachine
from trivet_node.server.users.machine import SharedUsers
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_wire.acl.categories import CommandCatalog
from trivet_wire.acl.log import AclLog
from trivet_wire.acl.users import Users
from trivet_wire.slots import SLOT_COUNT
from trivet_wire.tracking import NO_CLIENT

# The bits of Server.checks. While any is set, commands take the slow path through admission.py. A standalone primary
# with default settings has none.
CHECK_CLUSTER: Final = 1 << 0
CHECK_READ_ONLY: Final = 1 << 1
CHECK_STALE: Final = 1 << 2
CHECK_LOADING: Final = 1 << 3
CHECK_GOOD_REPLICAS: Final = 1 << 4
CHECK_DISK: Final = 1 << 5
# Refuses no command: execute.py measures what each costs.
CHECK_METRICS: Final = 1 << 6
# Refuses no command: execute.py shows each to the clients that sent MONITOR.
CHECK_MONITORED: Final = 1 << 7
# Writes or all commands are paused: see pause.py.
CHECK_PAUSED: Final = 1 << 8
# A script has run for longer than busy-reply-threshold: only commands with the flag ALLOW_BUSY may run.
CHECK_BUSY: Final = 1 << 9
# Requests on some slots are postponed: see pause.py.
CHECK_SLOTS_HELD: Final = 1 << 10
# The append-only file cannot be written: writes are refused.
CHECK_AOF: Final = 1 << 11
# The data need more memory than maxmemory permits: each command evicts keys first. See eviction.py.
CHECK_MEMORY: Final = 1 << 12
# With synchronous replication, this node does not serve now: commands on data are refused or postponed.
CHECK_SUSPENDED: Final = 1 << 13
# This replica has not learned the latest shared users since its start: commands on data are refused.
CHECK_USERS: Final = 1 << 14

# How often a busy node answers other nodes and sentinels.
_ALIVE_EVERY_US: Final = 50_000


def _describe_nothing(_client: Client) -> bytes:
    return b""


@final
class Server:
    """The state of one node.

    `clock` is the node's clock; the default one stands still. Commands see the time `keyspace.now_ms`, in Unix
    milliseconds. Somebody can set that time, so it is for data and reports: waits and ages use `monotonic_ms`.
    Only update_time() and set_time() move the two.
    """

    def __init__(  # noqa: PLR0915 (one line for each concern)
        self, config: Config, drivers: Drivers, random: Random, run_id: str, now_ms: int, *, clock: Clock | None = None
    ) -> None:
        self.config: Config = config
        self.drivers: Drivers = drivers
        self.random: Random = random
        self._draws: librt.random.Random | None = None
        self.run_id: str = run_id
        self.started_ms: int = now_ms
        clock = clock or Clock()
        self.monotonic_ms: int = clock.monotonic_at(now_ms)
        self.keyspace: Keyspace = Keyspace(config.database_count(), config.cluster_enabled)
        self.keyspace.usage.random, self.keyspace.now_ms = random, now_ms
        self.changes: Changes = Changes()
        self.memory: MemoryState = MemoryState(EvictionPool(self.keyspace, random))
        # The sizes up to which collections have a packed encoding: the settings with the same names.
        self.encoding_limits: EncodingLimits = EncodingLimits()
        # The classes of keyspace events that are published: flags of notifications.py.
        self.event_classes: i64 = 0
        self.scripts: ScriptRegistry = ScriptRegistry()
        self.search: SearchState = SearchState(config.cluster_enabled)
        self.command_table: dict[bytes, Command] = {}
        self._command_lists: tuple[list[Command], list[Command]] = ([], [])
        # For the replication stream and the append-only file: also has the original names of renamed commands.
        self.propagated_commands: dict[bytes, Command] = {}
        self.clients: dict[int, Client] = {}
        # acl.py replaces them when the table of commands is complete.
        self.users: Users = Users(CommandCatalog({}))
        self.shared_users: SharedUsers = SharedUsers(run_id, random)
        self.acl_log: AclLog = AclLog()
        # Returns the client's line of CLIENT LIST. The engine sets it.
        self.describe_client: Callable[[Client], bytes] = _describe_nothing
        self.pending: list[Client] = []
        self.pubsub: PubSub = PubSub()
        # The IDs of the clients that watch a key.
        self.watchers: set[int] = set()
        self.bookmarks: BookmarkedClients = BookmarkedClients()
        self.stats: Stats = Stats()
        self.debug: DebugSwitches = DebugSwitches()
        self.stopwatch: Stopwatch = Stopwatch(clock)
        self.snapshots: SnapshotState = SnapshotState(config.save, self.monotonic_ms, now_ms, self.changes)
        self.aof: AofMachine = AofMachine(config, self.changes)
        self.propagation: Propagation = Propagation()
        self.role: Role = Role(config.cluster_enabled, self.changes)
        self.replication: Replication = Replication(
            self.role, new_replication_id(random), self.monotonic_ms, self.changes
        )
        self.synchronous: SyncMachine = SyncMachine(run_id, random)
        self.held_replies: HeldReplies = HeldReplies(self.changes, self.propagation.recent)
        self.local_member: LocalMember = LocalMember()
        self.blocking: BlockedClients = BlockedClients()
        self.pauses: Pauses = Pauses(self.changes)
        self.shutdown: ShutdownState = ShutdownState()
        self.monitoring: Monitoring = Monitoring(self.changes)
        self.tracking: TrackingTable = TrackingTable()
        self.sessions: Sessions = Sessions()
        # The connections that have a session, by its ID.
        self.session_clients: dict[bytes, Client] = {}
        # See connections/first_replicas.py: the end of the wait in monotonic time or 0, and whether a write waits.
        self.first_replicas_until_ms: int = 0
        self.has_writes_for_first_replicas: bool = False
        # The client whose request runs now. None also while a command runs on the fast path.
        self.caller: Client | None = None
        # None outside cluster mode.
        self.cluster: ClusterMachine | None = None
        # For each slot 1 if its commands can run here without further checks, else 0.
        self.served_slots: bytes = bytes(SLOT_COUNT)
        # Slot migrations from and to this node, and the records of all, the latest first.
        self.slot_exports: list[Export] = []
        self.key_discard: Discard | None = None
        self.slot_imports: list[Import] = []
        self.slot_migrations: list[Migration] = []
        # Effects of the cluster machine that wait until no command runs.
        self.deferred_effects: list[ServerEffect] = []
        # Only checks.py writes this.
        self.checks: i64 = 0
        # 0 between commands, 1 in a command, 2 in a command that EXEC or a script runs.
        self.call_depth: i64 = 0
        # When a running command must call stay_alive() next, in Unix microseconds.
        self.stay_alive_at_us: i64 = 0
        # Set while a long command runs: see cluster/frozen_view.py.
        self.frozen_view: FrozenView | None = None
        # Set while work keeps the clients waiting: see failover/patience.py.
        self.busy: BusyPeriod | None = None
        # The replication offset up to which the stream has left. No client has a reply to a later write.
        self.flushed_offset: int = 0
        self.last_client_id: int = 0

    @property
    def log(self) -> Log:
        return self.drivers.log

    def draws(self) -> librt.random.Random:
        """Return the generator for random keys and members (values/draws.py). Its seed comes from `random`."""
        if self._draws is None:
            self._draws = librt.random.Random(self.random.getrandbits(60))
        return self._draws

    def reach(self, step: str) -> None:
        """Report a named step of a protocol: see trivet_wire/host/steps.py."""
        self.drivers.process.reach(step)

    def update_time(self) -> None:
        """Read the clock. The shell calls this before each event. While a command runs, the time stands still."""
        if self.call_depth == 0:
            self.set_time(self.stopwatch.clock.updated_ms(self.keyspace.now_ms))

    def set_time(self, now_ms: i64) -> None:
        """Continue at a time that the caller has read from the clock, even inside a command."""
        self.keyspace.now_ms = now_ms
        self.monotonic_ms = self.stopwatch.clock.monotonic_at(now_ms)

    def set_slot_exports(self, exports: list[Export]) -> None:
        self.slot_exports = exports
        self.changes.report()

    def commands(self) -> list[Command]:
        """Return all commands, without subcommands. The caller must not change the list."""
        return self._command_lists[0]

    def commands_with_subcommands(self) -> list[Command]:
        """Return all commands and subcommands. The caller must not change the list."""
        return self._command_lists[1]

    def list_commands(self) -> None:
        """Derive the two lists above, after a change of `command_table`."""
        commands = [command for name, command in self.command_table.items() if name == name.lower()]
        self._command_lists = commands, [each for command in commands for each in command.with_subcommands()]

    def is_stream_stopped(self) -> bool:
        """Return whether the node's own writes, such as evictions, must wait."""
        return self.checks & (CHECK_LOADING | CHECK_PAUSED | CHECK_SUSPENDED) != 0 or self.must_keep_offset()

    def must_keep_offset(self) -> bool:
        """Return whether the stream must not grow, because this primary still compares offsets with its replicas.

        A pause of writes usually ensures that. But while the cluster is down, clients get errors, and nothing pauses.
        """
        return self.cluster is not None and self.cluster.state.must_keep_replicas()

    def find_command(self, name: bytes) -> Command | None:
        """Return the command `name`, or the subcommand `container|name`, in any case; None if there is none."""
        first, _, second = name.lower().partition(b"|")
        found = self.command_table.get(first)
        return found.subcommands.get(second) if found is not None and second else found

    def mark_pending(self, client: Client) -> None:
        """Have the shell write the client's output, or close the client, after the current burst of requests."""
        self.memory.clients.activate(client)
        if client.flags & PENDING == 0:
            client.flags |= PENDING
            self.pending.append(client)

    def close_client(self, client: Client, closing: i64) -> None:
        """Close a connection after the current burst; `closing` is CLOSE_AFTER_REPLY or CLOSE_NOW."""
        client.flags |= closing
        primary_link = self.replication.primary_link
        if primary_link is not None and primary_link.client is client:
            primary_link.mark_closing(self.monotonic_ms)
        self.blocking.forget(client)
        self.mark_pending(client)

    def fail_wait(self, wait: Wait, error: bytes) -> None:
        """Unblock a client with an error."""
        size: i64 = len(wait.client.reply)
        wait.client.reply.error(error)
        self.stats.count_error(error)
        self.blocking.release(wait, size)

    def tick_soon(self) -> None:
        """Let a tick follow the running burst, with a step of synchronous replication."""
        self.changes.report()
        self.drivers.cron.tick_by(self.monotonic_ms)

    def stay_alive(self) -> None:
        """Answer other nodes and sentinels if that is due, because they regard a silent node as failed.

        Commands that may take longer than _ALIVE_EVERY_US call this about every millisecond.
        """
        self.drivers.process.give_way()
        now_us = self.stopwatch.clock.now_us()
        # The time of day is cheaper to read, and a step of it only makes one answer early.
        if 0 < self.stay_alive_at_us - now_us <= _ALIVE_EVERY_US:
            return
        self.stay_alive_at_us = now_us + _ALIVE_EVERY_US
        self.serve_during_command(self._serve_peers)

    def serve_during_command(self, serve: Callable[[], None]) -> None:
        """Call `serve`, which handles input of others. A running command does not see what the node learns from it."""
        if self.call_depth == 0 or self.checks & CHECK_LOADING != 0:
            serve()
            return
        if self.frozen_view is None:
            self.frozen_view = FrozenView(self.checks, None if self.cluster is None else self.cluster.state)
        expire_mode = self.keyspace.expire_mode
        serve()
        self.keyspace.expire_mode = expire_mode

    def _serve_peers(self) -> None:
        self.drivers.sockets.note_busy()
        if self.busy is not None and self.busy.is_silent:
            return
        if self.checks & CHECK_BUSY == 0:
            self.drivers.sockets.answer_sentinels()
        if self.local_member.name:
            self.drivers.sockets.answer_primary()
        if self.cluster is not None:
            self.drivers.cluster_bus.serve_while_busy()

    def caller_id(self) -> int:
        """Return the ID of the client whose request runs now, NO_CLIENT if `caller` is None."""
        return NO_CLIENT if self.caller is None else self.caller.id
