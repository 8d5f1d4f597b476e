"""The state of a node that command handlers work on: everything but parsing, dispatch and I/O."""

from collections.abc import Callable
from random import Random
from typing import Final, final

from mypy_extensions import i64

from trivet_node.changes import Changes
from trivet_node.clients import limits
from trivet_node.clients.blocking import BlockedClients
from trivet_node.clients.bookmarks import BookmarkedClients
from trivet_node.clients.busy import BusyPeriod
from trivet_node.clients.client import CLOSE_NOW, HAS_REFUSALS, PENDING, PRIMARY, TRACKING, UNAUTHENTICATED, Client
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
from trivet_node.metrics.clock import Clock, is_wait_over
from trivet_node.metrics.counters import Stats
from trivet_node.metrics.stopwatch import Stopwatch
from trivet_node.persistence.aof import OFF, AofMachine
from trivet_node.persistence.aof_reader import OMISSION_MARK, RECEIPTS_MARK
from trivet_node.persistence.aux_fields import NO_POINT, history_annotation
from trivet_node.persistence.snapshots import SnapshotState
from trivet_node.receipts.sessions import Sessions
from trivet_node.replication.history import new_replication_id
from trivet_node.replication.propagation import Propagation
from trivet_node.replication.replicas import ONLINE, RECEIVES_SNAPSHOT, SNAPSHOT_UNDER_WAY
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

# How often a busy node answers other nodes and sentinels.
_ALIVE_EVERY_US: Final = 50_000
# Less output than this needs no check before the end of a command.
_LARGE_OUTPUT_BYTES: Final = 64 * 1024


def _describe_nothing(_client: Client) -> bytes:
    return b""


@final
class Server:
    """The state of one node.

    `clock` is the node's clock; the default one stands still. Commands see the time `keyspace.now_ms`, in Unix
    milliseconds, which only update_time() and set_time() move.
    """

    def __init__(  # noqa: PLR0915 (one line for each concern)
        self, config: Config, drivers: Drivers, random: Random, run_id: str, now_ms: int, *, clock: Clock | None = None
    ) -> None:
        self.config: Config = config
        self.drivers: Drivers = drivers
        self.random: Random = random
        self.run_id: str = run_id
        self.started_ms: int = now_ms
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
        self.stopwatch: Stopwatch = Stopwatch(clock or Clock())
        self.snapshots: SnapshotState = SnapshotState(config.save, now_ms, self.changes)
        self.aof: AofMachine = AofMachine(config, self.changes)
        self.propagation: Propagation = Propagation()
        self.role: Role = Role(config.cluster_enabled, self.changes)
        self.replication: Replication = Replication(self.role, new_replication_id(random), now_ms, self.changes)
        self.synchronous: SyncMachine = SyncMachine(run_id, random)
        self.held_replies: HeldReplies = HeldReplies(self.changes)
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
        # Set while work keeps the clients waiting: see connections/busy.py.
        self.busy: BusyPeriod | None = None
        # The replication offset up to which the stream has left. No client has a reply to a later write.
        self.flushed_offset: int = 0
        self._last_client_id: int = 0

    @property
    def log(self) -> Log:
        return self.drivers.log

    def reach(self, step: str) -> None:
        """Report a named step of a protocol: see trivet_wire/host/steps.py."""
        self.drivers.process.reach(step)

    def update_time(self) -> None:
        """Read the clock. The shell calls this before each event. While a command runs, the time stands still."""
        if self.call_depth == 0:
            self.keyspace.now_ms = self.stopwatch.clock.updated_ms(self.keyspace.now_ms)

    def set_time(self, now_ms: i64) -> None:
        """Continue at a time that the caller has read from the clock, even inside a command."""
        self.keyspace.now_ms = now_ms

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

    def find_command(self, name: bytes) -> Command | None:
        """Return the command `name`, or the subcommand `container|name`, in any case; None if there is none."""
        first, _, second = name.lower().partition(b"|")
        found = self.command_table.get(first)
        return found.subcommands.get(second) if found is not None and second else found

    def connection_refusal(self, host: str) -> bytes:
        """Return the error for a new connection from `host`, empty if it is accepted."""
        connected = len(self.clients) + (0 if self.cluster is None else len(self.cluster.state.links))
        refusal = limits.connection_refusal(self.config, connected, host, self.users.needs_login())
        if refusal:
            self.stats.connections_rejected += 1
        return refusal

    def exceeds_output_limit(self, client: Client) -> bool:
        """Return whether the client's output exceeds client-output-buffer-limit. If so, count and log it."""
        waiting_bytes = int(client.unsent_bytes) + len(client.reply)
        exceeds = limits.exceeds_output_limit(self.config, client, waiting_bytes, int(self.keyspace.now_ms))
        if exceeds:
            self.stats.output_buffer_limit_disconnections += 1
            self.log.warning(f"Client {client.id} at {client.address} is too slow for its replies: closed.")
        return exceeds

    def limit_output(self, client: Client) -> None:
        """Close the client of a running command if its output is large and exceeds client-output-buffer-limit.

        Drop the output then. Commands that append many replies call this after each.
        """
        if len(client.reply) < _LARGE_OUTPUT_BYTES:
            return
        if client.flags & CLOSE_NOW == 0 and self.exceeds_output_limit(client):
            self.close_client(client, CLOSE_NOW)
        if client.flags & CLOSE_NOW != 0:
            client.reply.take_parts()

    def exceeds_query_limit(self, client: Client) -> bool:
        """Return whether the client exceeds client-query-buffer-limit. If so, count and log it."""
        exceeds = limits.exceeds_query_limit(self.config, client)
        if exceeds:
            self.stats.query_buffer_limit_disconnections += 1
            self.log.warning(f"Client {client.id} at {client.address} reached max query buffer length: closed.")
        return exceeds

    def add_client(self, address: str, local_address: str) -> Client:
        """Register a new connection and return its client."""
        self._last_client_id += 1
        keyspace = self.keyspace
        client = Client(self._last_client_id, keyspace.database(0), address, local_address, int(keyspace.now_ms))
        client.parser.bulk_max = self.config.proto_max_bulk_len
        self.reset_authentication(client)
        self.clients[client.id] = client
        self.memory.clients.activate(client)
        self.stats.connections_received += 1
        return client

    def reset_authentication(self, client: Client) -> None:
        """Make the client one of the default user, and require AUTH if that user needs a password."""
        client.set_user(self.users.default)
        if self.users.needs_login():
            client.flags |= UNAUTHENTICATED
            client.parser.authenticated = False
        else:
            client.flags &= ~UNAUTHENTICATED
            client.parser.authenticated = True

    def remove_client(self, client: Client) -> None:
        """Remove all state of a client whose connection is closed."""
        self.pubsub.forget(client)
        self.unwatch_all(client)
        self.blocking.forget(client)
        self.stop_tracking(client)
        self.leave_session(client)
        self.bookmarks.forget(client)
        self.monitoring.remove_monitor(client)
        self.clients.pop(client.id, None)
        self._remove_replication_link(client)
        self.memory.clients.remove(client)

    def leave_session(self, client: Client) -> None:
        """Separate a client from its session, if it has one. The session stays, and its age counts from now."""
        numbering = client.numbering
        if numbering is None:
            return
        client.numbering = None
        client.flags &= ~HAS_REFUSALS
        del self.session_clients[numbering.session_id]
        session = self.sessions.find(numbering.session_id)
        if session is not None:
            self.sessions.touch(session, self.stopwatch.clock.monotonic_ms())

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
            primary_link.mark_closing(int(self.keyspace.now_ms))
        self.blocking.forget(client)
        self.mark_pending(client)

    def unwatch_all(self, client: Client) -> None:
        watch = client.watch
        if watch.keys:
            self.watchers.discard(client.id)
        for index, key in watch.keys:
            self.keyspace.database(index).unwatch(key, watch)
        watch.keys.clear()
        watch.broken = False

    def stop_tracking(self, client: Client) -> None:
        """CLIENT TRACKING OFF. Do nothing if the client does not track."""
        if client.tracking is None:
            return
        for prefix in client.tracking.prefixes:
            self.tracking.remove_prefix(prefix, client.id)
        client.tracking = None
        client.flags &= ~TRACKING
        self.tracking.clients -= 1
        self.stop_tracking_if_unused()

    def stop_tracking_if_unused(self) -> None:
        """Stop observing changes of keys if no client tracks and no key is recorded."""
        if self.tracking.is_empty():
            self.keyspace.set_change_listener(None)

    def stay_alive(self) -> None:
        """Answer other nodes and sentinels if that is due, because they regard a silent node as failed.

        Commands that may take longer than _ALIVE_EVERY_US call this about every millisecond.
        """
        self.drivers.process.give_way()
        now_us = self.stopwatch.clock.now_us()
        if not is_wait_over(self.stay_alive_at_us, _ALIVE_EVERY_US, now_us):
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
        if self.cluster is not None:
            self.drivers.cluster_bus.serve_while_busy()

    def caller_id(self) -> int:
        """Return the ID of the client whose request runs now, NO_CLIENT if `caller` is None."""
        return NO_CLIENT if self.caller is None else self.caller.id

    def collect_expired(self) -> None:
        """Add the deletions of expired keys and fields to the effects that will be propagated."""
        keyspace = self.keyspace
        if keyspace.expired:
            for index, key, fields in keyspace.expired:
                self.propagation.add_deletion(index, key, fields)
            keyspace.expired.clear()

    def propagate(self, writer: Client | None = None) -> None:
        """Append the collected effects to the append-only file and the replication stream.

        If there are any, WAIT and WAITAOF of the client `writer` wait for them.
        """
        if self.propagation.is_split:
            if not self._propagate_split():
                return
        else:
            data = self.propagation.take()
            if len(data) == 0:
                return
            if self.aof.state != OFF:
                self._append_to_aof(data)
            # A replica relays the stream of its primary instead.
            if self.role.is_primary:
                self.feed_stream(data, self.propagation.has_write)
        self.propagation.has_write = False
        if writer is not None:
            writer.write_offset = self.replication.history.offset
            writer.aof_write = self.aof.next_write

    def _propagate_split(self) -> bool:
        """Propagate a script that has kept effects from the file or the stream. Return whether either gets any."""
        for_file, for_stream, file_lacks_effects = self.propagation.take_split()
        is_primary = self.role.is_primary
        if is_primary:
            # A restart finds the replication offset by counting the bytes in the file, and these must not count.
            self.aof.record_point(b"")
        if file_lacks_effects:
            self.aof.append(OMISSION_MARK + b"\r\n")
        if for_file:
            self._append_to_aof(for_file)
        if is_primary:
            self.bookmarks.incomplete_until = self.replication.history.offset
            if for_stream:
                self.feed_stream(for_stream)
            self.aof.record_point(self.aof_point(False))
        return len(for_file) != 0 or len(for_stream) != 0

    def aof_point(self, is_final: bool) -> bytes:
        """Return the annotations for AofMachine.record_point(). `is_final`: the node ends."""
        point = history_annotation(self.replication, self.propagation.selected, is_final)
        return point if len(self.sessions) == 0 else (point or NO_POINT) + RECEIPTS_MARK + b"\r\n"

    def _append_to_aof(self, data: bytes) -> None:
        if self.config.aof_timestamp_enabled:
            self.aof.annotate(int(self.keyspace.now_ms))
        self.aof.append(data)

    def feed_stream(self, data: bytes, has_write: bool = True) -> None:
        """Append encoded commands to the backlog and to the output of every replica."""
        self.replication.append(data, has_write)
        for replica in self.replication.replicas.connected:
            if replica.state == ONLINE:
                replica.client.reply.raw(data)
                self.mark_pending(replica.client)
            elif replica.state in (SNAPSHOT_UNDER_WAY, RECEIVES_SNAPSHOT):
                replica.hold(data)
        for export in self.slot_exports:
            if export.records_writes():
                export.stream.feed(data)

    def _remove_replication_link(self, client: Client) -> None:
        """Update replication if the closed connection led to a replica or to the primary."""
        replication = self.replication
        replica = replication.replicas.remove(client)
        if replica is not None:
            self.held_replies.acknowledgements.forget_link(replica)
            self.log.warning(f"Connection with replica {replica.name()} lost.")
            if replica.needs_full_records():
                replication.old_replica_lost_ms = self.stopwatch.clock.monotonic_ms()
            if not replication.replicas.connected:
                replication.no_replicas_since_ms = int(self.keyspace.now_ms)
        primary_link = replication.primary_link
        if client.flags & PRIMARY != 0 and primary_link is not None and primary_link.client is client:
            self.drivers.primary_link.link_lost()
