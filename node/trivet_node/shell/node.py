"""A node on a host: the engine, its drivers, and the tasks that run them."""

from collections.abc import Awaitable, Callable
from functools import partial
from random import Random

from trivet_node.cluster.config_file import ConfigFileError
from trivet_node.config.settings import Config
from trivet_node.engine import Engine
from trivet_node.server import cluster, shutdown
from trivet_node.server.connections.acl import load_configured_users
from trivet_node.server.drivers import Drivers
from trivet_node.server.failover import roles
from trivet_node.server.shutdown_state import FINISHED
from trivet_node.server.state import Server
from trivet_node.server.synchronous import own_votes
from trivet_node.server.users import driver as shared_users
from trivet_node.shell.aof import AofFiles
from trivet_node.shell.background import BackgroundWork
from trivet_node.shell.cluster_bus import ClusterBus, join_cluster, open_bus_listeners
from trivet_node.shell.config import NodeConfig
from trivet_node.shell.cron import Cron
from trivet_node.shell.disk_worker import DiskWorker
from trivet_node.shell.duty_tasks import BusTasks, run_cron
from trivet_node.shell.host_probes import HostProbes
from trivet_node.shell.in_sync import InSyncFile, state_file_name, users_file_name, votes_file_name
from trivet_node.shell.migrate import MigrateConnections
from trivet_node.shell.primary_link import PrimaryLink
from trivet_node.shell.process import HostLog, NodeProcess
from trivet_node.shell.reactor import Reactor
from trivet_node.shell.saving import KeyspaceSaver
from trivet_node.shell.slot_migration import SlotMigrations
from trivet_node.shell.snapshot_loading import load_dataset
from trivet_node.shell.snapshots import Snapshots
from trivet_node.shell.sockets import open_listeners
from trivet_node.shell.tls import NodeTls
from trivet_node.shell.vote_link import VoteLink
from trivet_node.values.progress import PROGRESS
from trivet_wire.acl.selector import RuleError
from trivet_wire.failures import unwrap_group
from trivet_wire.host.file_lock import FileInUse
from trivet_wire.host.sockets import ListenError
from trivet_wire.host.tasks import CancelScope, Nursery
from trivet_wire.host.tls import TlsError, log_failed_start
from trivet_wire.units import US_PER_S


class Node:
    """One node. Call listen(), then run()."""

    def __init__(self, process: NodeProcess, config: Config) -> None:
        host = process.host
        self.config = config
        self.process = process
        self._host = host
        self._tls = tls = NodeTls(config)
        drivers = Drivers(HostLog(host))
        drivers.process = process
        clock = process.clock
        clock.set_offset(config.test_clock_offset_ms if config.enable_test_clock else 0)
        run_id = host.random_bytes(20).hex()
        now_ms = clock.now_ms()
        self.server = server = Server(config, drivers, Random(host.random_bytes(8)), run_id, now_ms, clock=clock)
        engine = Engine(server)
        self._background = background = BackgroundWork(host, server.stay_alive)
        saver = KeyspaceSaver(process, server, background)
        drivers.sockets = self.reactor = reactor = Reactor(host, engine)
        drivers.config = self._settings = NodeConfig(server, reactor, process, tls)
        drivers.snapshots = self._snapshots = Snapshots(host, server, reactor, saver, tls)
        drivers.aof = self._aof = AofFiles(host, server, reactor, saver)
        drivers.primary_link = self._primary_link = PrimaryLink(host, engine, reactor, tls)
        drivers.host_probes = self._host_probes = HostProbes(host, config)
        drivers.in_sync = InSyncFile(host, state_file_name(config), DiskWorker(host, reactor))
        drivers.votes = InSyncFile(host, votes_file_name(config), DiskWorker(host, reactor))
        drivers.users = InSyncFile(host, users_file_name(config), DiskWorker(host, reactor))
        drivers.vote_link = self._vote_link = VoteLink(host, server, reactor, tls)
        drivers.migrate = self._migrate = MigrateConnections(host, tls)
        drivers.slot_migration = self._slot_migration = SlotMigrations(host, server, reactor, tls, background)
        drivers.cron = self._cron = Cron(process, engine, reactor, self._migrate, background, tls=tls.contexts)
        # None without cluster mode.
        self._cluster_bus: ClusterBus | None = None
        # How many tasks of drivers are scheduled, but have not begun.
        self._starting_drivers = 0

    def listen(self) -> bool:
        """Open the sockets for clients, and claim the snapshot. Return False if that fails; the log has the reason."""
        log = self.server.log
        try:
            self._tls.load()
            for listener in open_listeners(self._host, self.config, self._tls):
                self.reactor.listen(listener)
        except (TlsError, ListenError) as error:
            log_failed_start(log.warning, error, self.config.port)
            return False
        if refusal := self._settings.claim_snapshot():
            log.warning(f"Cannot start: {refusal}.")
        return not refusal

    async def run(self) -> int:
        """Serve until a shutdown is requested. Return the exit status of the process; the log has the reason of 1."""
        if not self._load_users() or (self.config.cluster_enabled and not self._join_cluster()):
            return 1
        own_votes.load(self.server)
        self.server.log.notice("Server initialized")
        PROGRESS.attach(self.server.stay_alive)
        try:
            with unwrap_group(SystemExit):
                async with self._host.open_nursery() as nursery:
                    has_served = await self._serve(nursery)
                    nursery.cancel_scope.cancel()
        except SystemExit:
            return 1
        finally:
            PROGRESS.attach(None)
            # Send the rest of the replication stream, as far as the kernel accepts it.
            self.reactor.flush_pending()
            self.reactor.close_all()
            self._migrate.close_all()
        self.server.drivers.replaced_data.write_before_exit()
        if has_served:
            self.server.log.warning("Trivet is now ready to exit, bye bye...")
        return 0 if has_served else 1

    def shut_down(self, options: frozenset[str]) -> None:
        """Do what SHUTDOWN does with these options."""
        self.server.update_time()
        shutdown.start(self.server, options)
        self.reactor.flush_pending()

    async def _serve(self, nursery: Nursery) -> bool:
        """Start all tasks, and wait for the end. Return False if the data cannot be loaded."""
        server = self.server
        nursery.start_soon(self._serve_clients)
        nursery.start_soon(self.process.attend, server, self.shut_down)
        roles.take_configured_role(server)
        serves_while_loading = cluster.may_serve_while_loading(server)
        bus = None if self._cluster_bus is None else BusTasks(self._host, self._cluster_bus, self.config, self._tls)
        if bus is not None and serves_while_loading:
            nursery.start_soon(bus.run)
        with self._host.cancel_scope() as loading:
            nursery.start_soon(self._cancel_at_end, loading)
            if not await load_dataset(
                self._host, server, self._snapshots.path(), self._aof, self._snapshots.newer_file
            ):
                return False
        if loading.cancelled_caught or server.shutdown.state == FINISHED:
            return True
        self.process.data_loaded()
        self._start_driver(nursery, partial(run_cron, self._host, self._cron))
        links = (self._primary_link, self._vote_link, self._host_probes, self._slot_migration)
        for driver in (self._snapshots, self._aof, *links):
            self._start_driver(nursery, driver.run)
        if bus is not None and not serves_while_loading:
            self._start_driver(nursery, bus.run)
        cluster.finish_loading(server)
        server.log.notice("Ready to accept connections")
        self.process.notify_supervisor("STATUS=Ready to accept connections\nREADY=1")
        await self.process.wait_for_end()
        return True

    def _start_driver(self, nursery: Nursery, run: Callable[[], Awaitable[None]]) -> None:
        self._starting_drivers += 1
        nursery.start_soon(self._run_driver, run)

    async def _run_driver(self, run: Callable[[], Awaitable[None]]) -> None:
        self._starting_drivers -= 1
        await run()

    async def _cancel_at_end(self, scope: CancelScope) -> None:
        await self.process.wait_for_end()
        scope.cancel()

    async def _serve_clients(self) -> None:
        self.reactor.other_tasks = other_tasks = self.process.other_tasks(self.reactor.poller)
        other_tasks.share(self._cron.duty)
        if self._cluster_bus is not None:
            other_tasks.share(self._cluster_bus.duty)
        while True:
            if self.reactor.engine.unfinished:
                await self._host.sleep(0)
            else:
                await self._host.wait_readable(self.reactor.poller)
            # trio runs ready tasks in a random order, and a BGSAVE would fail before the task of its driver has begun.
            while self._starting_drivers:
                await self._host.sleep(0)
            try:
                stats = self.server.stats
                bursts, burst_us = stats.bursts, stats.burst_us
                self.reactor.run()
                self._cron.wake_if_due()
                mean_us = int(stats.burst_us - burst_us) / max(1, int(stats.bursts - bursts))
                await self._background.take_turn(mean_us / US_PER_S)
            except Exception:
                self._host.log_exception("A burst failed. Some clients may have lost replies")

    def _load_users(self) -> bool:
        try:
            load_configured_users(self.server)
        except (RuleError, OSError) as error:
            self.server.log.warning(f"Critical error while loading ACLs. Exiting. {error}")
            return False
        try:
            shared_users.load(self.server)
        except (OSError, ValueError) as error:
            self.server.log.warning(
                f"Cannot read {users_file_name(self.config)}: {error}. Without it, revoked users could log in. If "
                "other nodes have the data, move this node's directory away, and add it again. Or delete the file."
            )
            return False
        return True

    def _join_cluster(self) -> bool:
        log = self.server.log
        try:
            listeners = open_bus_listeners(self._host, self.config)
            lock = join_cluster(self._host, self.server)
        except ListenError as error:
            log.warning(f"Cannot open the cluster bus on {error}. Choose another port or cluster-port.")
        except ConfigFileError as error:
            log.warning(
                f"The cluster's file is damaged, and was not changed: {error}. If another node of this shard has the "
                "data, move this node's directory away, and add it to the cluster again. Otherwise correct the file "
                "from CLUSTER NODES of another node, and remove its checksum."
            )
        except FileInUse:
            log.warning(
                f"Another running node has locked {self.config.cluster_config_file}. "
                "Stop that node, or give this one its own dir or cluster-config-file."
            )
        except OSError as error:
            log.warning(f"Can't read the cluster config file: {error}")
        else:
            flush = self.reactor.serve_released
            self._cluster_bus = ClusterBus(self._host, self.server, listeners, self._tls, flush, nodes_conf=lock)
            self.server.drivers.cluster_bus = self._cluster_bus
            # Other shards need this node's votes during its long commands, in which only the bus is served.
            worker = DiskWorker(self._host, self._cluster_bus)
            self.server.drivers.votes = InSyncFile(self._host, votes_file_name(self.config), worker)
            return True
        return False
