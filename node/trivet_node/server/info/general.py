"""INFO server, clients, cpu, modules, cluster and keyspace."""

from typing import Final

from trivet_node.keyspace.keyspace import Database
from trivet_node.server.info.fields import Fields, flag
from trivet_node.server.modules import module_versions
from trivet_node.server.state import Server
from trivet_node.version import EXECUTABLE, OPERATING_SYSTEM, TRIVET_VERSION
from trivet_wire import fallbacks
from trivet_wire.places import published_name
from trivet_wire.server_info import BUILD_FIELDS, COMPILER_FIELDS, LRU_CLOCK_SIZE, SOURCE_FIELDS, listener_fields
from trivet_wire.units import MS_PER_S, US_PER_S
from trivet_wire.version import MULTIPLEXING_API

_S_PER_DAY: Final = 86400
# How many keys of a database are sampled to estimate the average time to live.
_EXPIRY_SAMPLES: Final = 100
_CPU_FIELDS: Final = [
    f"used_cpu_{kind}{part}" for part in ("", "_children", "_main_thread") for kind in ("sys", "user")
]


def server_info(server: Server) -> Fields:
    config = server.config
    now_ms = int(server.keyspace.now_ms)
    uptime_s = max(0, now_ms - server.started_ms) // MS_PER_S
    fields = [
        ("redis_version", config.advertised_version),
        ("trivet_version", TRIVET_VERSION),
        *BUILD_FIELDS,
        ("trivet_fallbacks", fallbacks.info_value()),
        *SOURCE_FIELDS,
        ("acl_shared", str(int(server.shared_users.state.is_shared))),
        ("redis_mode", "cluster" if config.cluster_enabled else "standalone"),
        ("os", OPERATING_SYSTEM),
        ("arch_bits", "64"),
        ("monotonic_clock", "POSIX clock_gettime"),
        ("multiplexing_api", MULTIPLEXING_API),
        *COMPILER_FIELDS,
        ("process_id", str(server.drivers.process.process_id())),
        ("process_supervised", config.supervised),
        ("run_id", server.run_id),
        ("tcp_port", str(config.port or config.tls_port)),
        ("server_time_usec", str(int(server.stopwatch.clock.now_us()))),
        ("uptime_in_seconds", str(uptime_s)),
        ("uptime_in_days", str(uptime_s // _S_PER_DAY)),
        ("hz", str(config.hz)),
        ("configured_hz", str(config.hz)),
        ("lru_clock", str(now_ms // MS_PER_S % LRU_CLOCK_SIZE)),
        ("executable", EXECUTABLE),
        ("config_file", config.config_file),
        ("io_threads_active", "0"),
    ]
    place = {"host_id": config.host_id, "availability_zone": config.availability_zone}
    fields += [(name, published_name(value)) for name, value in place.items() if value]
    if server.shutdown.is_waiting():
        fields.append(("shutdown_in_milliseconds", str(server.shutdown.timeout_at_ms - server.monotonic_ms)))
    return fields + listener_fields(config.bind, config.port, config.unixsocket, config.tls_port)


def clients_info(server: Server) -> Fields:
    clients = server.memory.clients
    clients.measure_active()
    machine = server.cluster
    return [
        ("connected_clients", str(len(server.clients) - len(server.replication.replicas.connected))),
        ("cluster_connections", "0" if machine is None else str(len(machine.state.links))),
        ("maxclients", str(server.config.maxclients)),
        ("client_recent_max_input_buffer", str(int(clients.largest_input_bytes))),
        ("client_recent_max_output_buffer", str(int(clients.largest_output_bytes))),
        ("blocked_clients", str(len(server.blocking))),
        ("tracking_clients", str(int(server.tracking.clients))),
        ("pubsub_clients", str(len(server.pubsub.counts))),
        ("watching_clients", str(len(server.watchers))),
        ("clients_in_timeout_table", str(server.blocking.timeout_count())),
        ("total_watched_keys", str(sum([len(database.watches) for database in server.keyspace.used_databases()]))),
        ("total_blocking_keys", str(server.blocking.key_count())),
        ("total_blocking_keys_on_nokey", str(server.blocking.deletion_key_count())),
    ]


def cpu_info(server: Server) -> Fields:
    """Return the CPU time of the process, its children and its main thread in seconds."""
    process = server.drivers.process.cpu_info()
    return [(name, f"{process.get(name + '_us', 0) / US_PER_S:.6f}") for name in _CPU_FIELDS]


def modules_info(server: Server) -> Fields:
    rest = "api=1,filters=0,usedby=[],using=[],options=[]"
    return [("module", f"name={name.decode()},ver={version},{rest}") for name, version in module_versions()]


def cluster_info(server: Server) -> Fields:
    return [("cluster_enabled", flag(server.config.cluster_enabled))]


def keyspace_info(server: Server) -> Fields:
    """Return the number of keys in each database that is not empty."""
    now_ms = int(server.keyspace.now_ms)
    return [
        (f"db{database.index}", _database_text(database, now_ms))
        for database in server.keyspace.used_databases()
        if database.size
    ]


def _database_text(database: Database, now_ms: int) -> str:
    left_ms = [max(0, expires_at_ms - now_ms) for expires_at_ms in database.table.some_expiry_times(_EXPIRY_SAMPLES)]
    average_ms = sum(left_ms) // len(left_ms) if left_ms else 0
    counts = f"keys={int(database.size)},expires={int(database.table.expiring)},avg_ttl={average_ms}"
    # The number of hashes with expiring fields.
    return f"{counts},subexpiry={len(database.field_expiry_times)}"
