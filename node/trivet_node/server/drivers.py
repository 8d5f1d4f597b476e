"""The interfaces through which the engine uses the outside world. The engine opens no file, no socket and no process.

Each interface is implemented by the object in `shell/` that does the work. Tests use fakes. A method that returns a
bool returns whether it succeeded.
"""

from collections.abc import Callable
from typing import BinaryIO, Final, final

from mypy_extensions import mypyc_attr

from trivet_node.clients.client import Client
from trivet_node.cluster.effects import Effect
from trivet_node.cluster.slot_export import Export

# How far MIGRATE came with the target instance.
ANSWERED: Final = 0
NOT_CONNECTED: Final = 1
NOT_WRITTEN: Final = 2
NOT_READ: Final = 3


@final
class MigrateResult:
    """The replies of a target instance, one line each without its end. If lines are missing, `outcome` says why.

    `was_closed`: the connection has ended before the first reply. The target may have run the requests all the same.
    """

    def __init__(self, outcome: int, lines: list[bytes], was_closed: bool = False) -> None:
        self.outcome: int = outcome
        self.lines: list[bytes] = lines
        self.was_closed: bool = was_closed


@mypyc_attr(allow_interpreted_subclasses=True)
class Log:
    """The log of the process."""

    def write(self, level: str, message: str) -> None:
        """Write a line; `level` is debug, verbose, notice or warning."""
        raise NotImplementedError

    def exception(self, message: str) -> None:
        """Write a line and the traceback of the exception being handled."""
        raise NotImplementedError

    def notice(self, message: str) -> None:
        self.write("notice", message)

    def warning(self, message: str) -> None:
        self.write("warning", message)


@mypyc_attr(allow_interpreted_subclasses=True)
class ProcessControl:
    """The process that the node runs in."""

    def end(self) -> None:
        """End the process after the current burst, without writing a snapshot."""
        raise NotImplementedError

    def reach(self, step: str) -> None:
        """Report a named step of a protocol: see trivet_wire/host/steps.py."""

    def give_way(self) -> None:
        """A long command has done a step of its work. Nodes that share a thread let the others run."""

    def report_imports(self, is_on: bool) -> None:
        """Count each module that Python imports as progress, or stop doing that.

        Nodes that share a thread do nothing: another one must not run in the middle of an import.
        """

    def is_repeatable(self) -> bool:
        """Return whether the calls of give_way() must not depend on the speed of the processor."""
        return False

    def random_bytes(self, count: int) -> bytes:
        """Return bytes that are fit for secrets."""
        raise NotImplementedError

    def has_end_signal(self) -> bool:
        """Return whether a signal to end the process has arrived while a command runs."""
        raise NotImplementedError

    def restart_at_end(self, delay_ms: int) -> None:
        """Start the process again `delay_ms` after it has ended."""
        raise NotImplementedError

    def restart_now(self, delay_ms: int) -> None:
        """Replace the process by a new one after `delay_ms`, without a shutdown. Returns only on failure."""
        raise NotImplementedError

    def crash(self, signal_number: int, reason: str) -> None:
        """End the process at once by a signal, with `reason` in its log."""
        raise NotImplementedError

    def notify_supervisor(self, text: str) -> None:
        """Send a state change to systemd if it supervises the process. (sd_notify)"""
        raise NotImplementedError

    def apply_role(self, is_replica: bool) -> None:
        """Show the role in log lines, and set the OOM score of that role."""
        raise NotImplementedError

    def print_text(self, text: bytes) -> None:
        """Write to the standard output."""
        raise NotImplementedError

    def sleep(self, seconds: float) -> None:
        """Block the whole node (DEBUG SLEEP)."""
        raise NotImplementedError

    def process_id(self) -> int:
        raise NotImplementedError

    def memory_info(self) -> dict[str, int]:
        """Return the fields of INFO that describe the memory of the process, in bytes.

        used_memory, used_memory_rss, used_memory_peak, used_memory_startup and total_system_memory.
        """
        raise NotImplementedError

    def cpu_info(self) -> dict[str, int]:
        """Return the CPU time that was used, in microseconds.

        used_cpu_sys_us, used_cpu_user_us, and both for children and for the main thread.
        """
        raise NotImplementedError

    def allocator_report(self) -> str:
        """Return statistics of the memory allocator, for people (MEMORY MALLOC-STATS)."""
        raise NotImplementedError

    def release_memory(self) -> None:
        """Return all free memory to the operating system (MEMORY PURGE)."""
        raise NotImplementedError

    def empty_free_lists(self) -> None:
        """Free the deleted objects that Python keeps to use them again."""
        raise NotImplementedError

    def release_some_memory(self) -> bool:
        """Return free memory to the operating system for about a millisecond.

        Return whether more is left. Then the caller must call this again.
        """
        raise NotImplementedError


@mypyc_attr(allow_interpreted_subclasses=True)
class ConfigControl:
    """The configuration file, and the settings that concern sockets, the log or the process."""

    def apply(self, attributes: list[str]) -> tuple[str, str] | None:
        """Apply the new values of these attributes of Config. If one fails, return it and an error text."""
        raise NotImplementedError

    def rewrite_file(self, every: bool = False) -> str:
        """Write the settings to the configuration file. Return an error text, or an empty string.

        With `every`, settings that have their default value are written, too.
        """
        raise NotImplementedError

    def rewrite_users(self) -> str:
        """Write only the users and `requirepass` to the configuration file. Return as rewrite_file() does."""
        raise NotImplementedError

    def tls_fields(self) -> list[tuple[str, str]]:
        """Return the fields of INFO about the loaded certificates. A node without TLS has none."""
        return []

    def try_disk(self) -> None:
        """Write a small file without a name in the data directory, without an fsync. Raises OSError."""

    def read_acl_file(self) -> bytes:
        """Return the text of the ACL file. Raises OSError."""
        raise NotImplementedError

    def write_acl_file(self, text: bytes) -> str:
        """Replace the ACL file. Return an error text, or an empty string."""
        raise NotImplementedError


@mypyc_attr(allow_interpreted_subclasses=True)
class SnapshotControl:
    """The snapshot on disk, and the snapshots that replicas receive."""

    def save(self) -> bool:
        """Write a snapshot, and block the node until it is complete (SAVE)."""
        raise NotImplementedError

    def start_background_save(self) -> bool:
        """Start to write a snapshot beside the clients (BGSAVE).

        At its end snapshots.background_save_ended() is called.
        """
        raise NotImplementedError

    def stop_background_save(self) -> None:
        """End the background save, if there is one. Its file is not used."""
        raise NotImplementedError

    def start_replica_snapshot(self) -> bool:
        """Start to write a snapshot for the waiting replicas. Fails while another one is written.

        sync.snapshot_started() is called at once, snapshot_ready() when its bytes can be sent.
        """
        raise NotImplementedError

    def open(self) -> BinaryIO:
        """Open the snapshot on disk for reading. Raises OSError."""
        raise NotImplementedError

    def follow_aof(self) -> None:
        """Record for the next start whether the append-only file gets all writes, and so is newer than the snapshot."""


@mypyc_attr(allow_interpreted_subclasses=True)
class AofControl:
    """The files of the append-only file."""

    def write(self, chunks: list[bytes]) -> None:
        """Append to the file. Raises OSError; then nothing is appended."""
        raise NotImplementedError

    def start_sync(self) -> None:
        """Write everything to disk beside the event loop. At the end aof.sync_ended() is called. Raises OSError."""
        raise NotImplementedError

    def finish_sync(self) -> None:
        """Block until the work of start_sync() or switch_file() has ended, if there is any."""
        raise NotImplementedError

    def give_up(self) -> None:
        """End the process at once, without replies to the clients."""
        raise NotImplementedError

    def start_rewrite(self) -> bool:
        """Start to write a new base file beside the clients. At its end aof.rewrite_ended() is called.

        If the append-only file waits for its base, write() appends to a new file from now on. Raises OSError.
        """
        raise NotImplementedError

    def switch_file(self) -> None:
        """Begin the next file for commands, in the background. At the end aof.file_switched() is called."""
        raise NotImplementedError

    def finish_rewrite(self) -> None:
        """If a new base file is complete, block until it is in use."""

    def stop_rewrite(self) -> None:
        """End the writing of a base file, if there is one. aof.rewrite_ended() is not called."""
        raise NotImplementedError

    def close(self) -> None:
        """Close the file that write() appends to, without a sync. Delete it if it has no base."""
        raise NotImplementedError

    def reload(self) -> bool:
        """Load all files into the present keyspace, which is empty, and block the node until then."""
        raise NotImplementedError

    def replace_files(self, snapshot: str) -> None:
        """Replace all files by a snapshot that a primary has sent: the file of that name. Raises OSError.

        At its end aof.started() is called. write() appends to a new file from now on.
        """
        raise NotImplementedError

    def forget_damage(self) -> None:
        """Record that the files no longer lack the writes that a repair has cut off. Raises OSError."""
        raise NotImplementedError

    def delete_history(self) -> None:
        """Delete the files that a rewrite has replaced."""
        raise NotImplementedError

    def limit_generations(self) -> None:
        """Delete the earlier generations that the settings or the free space no longer permit."""

    def write_alive(self) -> None:
        """Record beside the files that they have all writes up to now."""


@mypyc_attr(allow_interpreted_subclasses=True)
class SocketControl:
    """The sockets of all clients."""

    def enable_nagle(self, client: Client) -> None:
        """Send data to `client` in fewer, larger packets (repl-disable-tcp-nodelay)."""
        raise NotImplementedError

    def serve_other_clients(self, busy: Client) -> None:
        """Serve the clients that have sent requests, while a command of `busy` still runs.

        Nothing is read from `busy` or from the primary.
        """
        raise NotImplementedError

    def note_busy(self) -> None:
        """Begin or continue Server.busy, because work has reported progress. Without sockets, no client waits."""

    def answer_sentinels(self) -> None:
        """Answer the PINGs of sentinels while a command still runs, so that they do not regard this node as down."""
        raise NotImplementedError

    def answer_primary(self) -> None:
        """Answer the questions of the primary while a command still runs."""

    def close_now(self, client: Client) -> None:
        """Close a connection before the end of the burst, without its output."""


@mypyc_attr(allow_interpreted_subclasses=True)
class CronControl:
    """The timer of Engine.tick()."""

    def tick_by(self, due_ms: int) -> None:
        """Let the next tick come at this monotonic time at the latest."""


@mypyc_attr(allow_interpreted_subclasses=True)
class PrimaryLinkControl:
    """The link of a replica to its primary."""

    def primary_changed(self) -> None:
        """Connect to the primary that Server.replication names now, or disconnect if there is none."""
        raise NotImplementedError

    def link_lost(self) -> None:
        """Connect to the primary again, because the link is gone."""
        raise NotImplementedError

    def store_divergence(self, reason: str) -> None:
        """Keep Replication.divergence for the next start of the process."""
        raise NotImplementedError


@mypyc_attr(allow_interpreted_subclasses=True)
class HostProbeControl:
    def start(self, name: str, port: int, limit_ms: int, answered: Callable[[], None]) -> None:
        """Open a bare TCP connection in the background. Call `answered` if the host accepts or refuses it in time."""


@mypyc_attr(allow_interpreted_subclasses=True)
class ReplacedDataControl:
    """The files with data that this node has set aside. A host without a disk has none."""

    def names(self) -> list[str]:
        """Return the names of the files that still exist, the latest last."""
        return []

    def keep_slots(self, slots: bytes) -> None:
        """Set the keys of the slots aside that are 1 in `slots`. The caller may delete them at once."""

    def write_before_exit(self) -> None:
        """Write the keys of keep_slots() that are still only in memory. All tasks must have ended."""

    def has_unwritten_slots(self) -> bool:
        """Return whether keys of keep_slots() are still only in memory."""
        return False


@mypyc_attr(allow_interpreted_subclasses=True)
class InSyncControl:
    """A small file of synchronous replication: the state file, that of the votes, or that of the shared users."""

    # A text that changes when the machine starts again; empty if the system has none.
    boot_id: str = ""

    def load(self) -> str:
        """Return the text of the file; empty if there is none."""
        raise NotImplementedError

    def store(self, text: str) -> None:
        """Replace the file, and block the node until it is on disk. Raises OSError."""
        raise NotImplementedError

    def start_store(self, text: str, ended: Callable[[OSError | None], None]) -> None:
        """Replace the file in the background, and then call `ended`."""
        raise NotImplementedError

    def finish_store(self) -> None:
        """Block until the work of start_store() has ended, if there is any."""


@mypyc_attr(allow_interpreted_subclasses=True)
class VoteLinkControl:
    """The connection on which a member outside a cluster votes in place of lost sentinels."""

    def connect(self, address: tuple[str, int] | None) -> None:
        """Keep a connection to this node from now on, or none."""

    def send(self, report: str) -> None:
        """Send a report, if there is a connection."""


@mypyc_attr(allow_interpreted_subclasses=True)
class ClusterBusControl:
    """The links to the other nodes of the cluster, and nodes.conf."""

    def perform(self, effect: Effect) -> None:
        """Carry out an effect of the cluster machine on files or links (cluster/effects.py)."""
        raise NotImplementedError

    def wait_for_save(self) -> None:
        """Return when ClusterState.is_saving has ended. The node answers its peers meanwhile, as in a long command."""
        raise NotImplementedError

    def finish_saves(self) -> None:
        """Block until nodes.conf has all that was saved."""

    def serve_while_busy(self) -> None:
        """Answer the other nodes while a command still runs. Effects on data, roles and clients wait for its end."""
        raise NotImplementedError

    def apply_secrets(self) -> None:
        """Check all links against the present `cluster-secret` settings."""


@mypyc_attr(allow_interpreted_subclasses=True)
class MigrateControl:
    """The connections to the target instances of MIGRATE."""

    def send(self, host: str, port: int, requests: bytes, reply_count: int, timeout_ms: int) -> MigrateResult:
        """Send requests to a target instance and return its replies, one line each. The node is blocked meanwhile.

        Connecting and each reply may take `timeout_ms`. The connection is kept for the next call.
        """
        raise NotImplementedError

    def connection_count(self) -> int:
        """Return how many connections are open."""
        raise NotImplementedError


@mypyc_attr(allow_interpreted_subclasses=True)
class SlotMigrationControl:
    """The connections to the targets of slot migrations."""

    def start(self, export: Export) -> None:
        """Connect to the target, and exchange requests and replies with it; see server/slot_migration/exports.py."""
        raise NotImplementedError

    def stop(self, export: Export) -> None:
        """Close the connection of an export, if it has one. The target then drops the keys."""
        raise NotImplementedError


@mypyc_attr(allow_interpreted_subclasses=True)
class Drivers:
    """All interfaces to the outside world. The shell replaces each one by its own object, before the node serves."""

    def __init__(self, log: Log) -> None:
        self.log: Log = log
        self.process: ProcessControl = ProcessControl()
        self.config: ConfigControl = ConfigControl()
        self.snapshots: SnapshotControl = SnapshotControl()
        self.aof: AofControl = AofControl()
        self.sockets: SocketControl = SocketControl()
        self.cron: CronControl = CronControl()
        self.replaced_data: ReplacedDataControl = ReplacedDataControl()
        self.primary_link: PrimaryLinkControl = PrimaryLinkControl()
        self.host_probes: HostProbeControl = HostProbeControl()
        self.in_sync: InSyncControl = InSyncControl()
        self.votes: InSyncControl = InSyncControl()
        self.users: InSyncControl = InSyncControl()
        self.vote_link: VoteLinkControl = VoteLinkControl()
        self.cluster_bus: ClusterBusControl = ClusterBusControl()
        self.migrate: MigrateControl = MigrateControl()
        self.slot_migration: SlotMigrationControl = SlotMigrationControl()
