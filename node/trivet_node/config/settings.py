"""The list of all settings.

Each option of redis.conf is one attribute of Config, with underscores for dashes. Configuration files, CONFIG GET, SET
and REWRITE all use this list: a new setting is one line here.

Trivet accepts some settings that have no effect, so that existing files work. Their `no_effect_reason` and
`fixed_value` describe the behavior of Trivet. A node warns at its start about other values. (Redis 7.0: redis.conf.)
"""

import re
from typing import Final

import attrs

from trivet_node.config.composite_kinds import (
    IntegersKind,
    OutputLimits,
    OutputLimitsKind,
    Percentiles,
    PrimaryAddress,
    SavePoints,
    Words,
)
from trivet_node.config.kinds import (
    INT_MAX,
    LONG_MAX,
    UINT_MAX,
    Choice,
    EventClasses,
    Integer,
    Memory,
    MemoryOrPercent,
    Octal,
    OomScoreKind,
    ShutdownOptions,
    Text,
    YesNo,
)
from trivet_node.config.options import Setting, setting, settings_of
from trivet_wire.addresses import fits_in_address
from trivet_wire.memory_sizes import ULONG_MAX
from trivet_wire.newer_options import NO_EFFECT_REASONS
from trivet_wire.server_secret import login_requests
from trivet_wire.version import REDIS_VERSION

_HOST_NAME_MAX: Final = 255
_TITLE_WORD: Final = re.compile(r"\{(title|listen-addr|server-mode|port|tls-port|config-file|unixsocket)\}")
_PORT_TEXT: Final = re.compile("0{0,9}[1-9][0-9]{0,4}")
_BIND_ADDRESSES_MAX: Final = 16
_MB: Final = 2**20
_GB: Final = 2**30

_YES_NO: Final = YesNo()
_PORT: Final = Integer(0, 65535)
_INT: Final = Integer(-INT_MAX - 1, INT_MAX)
_NATURAL: Final = Integer(0, INT_MAX)
_POSITIVE: Final = Integer(1, INT_MAX)
_LONG: Final = Integer(0, LONG_MAX)
_BYTES: Final = Memory(0, LONG_MAX)
_TEXT: Final = Text()
_OUTPUT_LIMITS: Final = OutputLimits()
_LOCAL: Final = Choice("no", "yes", "local")
_SHUTDOWN: Final = ShutdownOptions()

_NO_MODULES: Final = "Trivet loads no modules"
_NO_SESSIONS: Final = "Python's ssl module manages the sessions"
_NO_JEMALLOC: Final = "memory is Python's, not jemalloc's"
_ONE_THREAD: Final = "one thread runs all commands and does all I/O"
_NO_BACKGROUND_THREADS: Final = "there are no background threads"
_FREES_IN_PIECES: Final = "large values are always freed in small steps"
_NO_SET_LISTPACKS: Final = NO_EFFECT_REASONS["set-max-listpack-entries"]
_CHECKS_ALL: Final = "payloads are always checked"
_NO_DEFRAGMENTATION: Final = (
    "Active defragmentation cannot be enabled: it requires a Redis server compiled with a modified Jemalloc like the "
    "one shipped by default with the Redis source distribution"
)


def _plain_file_name(option: str) -> Text:
    return Text(lambda name: f"{option} can't be a path, just a filename" if "/" in name else "")


def _wrong_title_template(template: str) -> str:
    literal = _TITLE_WORD.sub("", template)
    if not template or "{" in literal.replace("{{", ""):
        return "template format is invalid or contains unknown variables"
    return ""


def _wrong_version(version: str) -> str:
    return "" if re.fullmatch(r"[0-9]{1,3}(\.[0-9]{1,3}){2}", version) else "argument must be a version such as 7.4.0"


def _wrong_host_name(name: str) -> str:
    if len(name) > _HOST_NAME_MAX:
        return "Hostnames must be less than 256 characters"
    if not all(character.isascii() and (character.isalnum() or character in "-.") for character in name):
        return "Hostnames may only contain alphanumeric characters, hyphens or dots"
    return ""


def _wrong_host(host: str) -> str:
    return "" if fits_in_address(host) else "an address must not contain spaces, commas or unprintable characters"


def _wrong_endpoint(text: str) -> str:
    host, colon, port = text.rpartition(":")
    if text and not (
        host and colon and _PORT_TEXT.fullmatch(port) and int(port) <= _PORT.largest and fits_in_address(host)
    ):
        return "external-endpoint must be of the form host:port"
    return ""


@attrs.define
class Config:
    """All settings. The last attributes are not options."""

    # Listening and connections.
    port: int = setting(_PORT, 6379)
    bind: tuple[str, ...] = setting(Words(_BIND_ADDRESSES_MAX, "Too many bind addresses specified."), ("*", "-::*"))
    bind_source_addr: str = setting(_TEXT, "")
    unixsocket: str = setting(_TEXT, "", mutable=False)
    unixsocketperm: int = setting(Octal(0, 0o777), 0, mutable=False)
    # Only in Trivet: a second port, for clients outside the node's network. These clients are redirected to external
    # endpoints; other clients are redirected to internal addresses.
    external_port: int = setting(_PORT, 0, mutable=False)
    external_endpoint: str = setting(Text(_wrong_endpoint), "")
    # Only in Trivet: the address from which clients come if they use ports that a container publishes on its host.
    nat_gateway: str = setting(_TEXT, "", mutable=False)
    # The machine and the zone of the node, for the placement of replicas. Only Trivet has the first; Valkey the second.
    host_id: str = setting(_TEXT, "")
    availability_zone: str = setting(_TEXT, "")
    tcp_backlog: int = setting(_NATURAL, 511, mutable=False)
    tcp_keepalive: int = setting(_NATURAL, 300)
    socket_mark_id: int = setting(Integer(0, UINT_MAX), 0, mutable=False, no_effect_reason="sockets are not marked")
    timeout: int = setting(_NATURAL, 0)
    maxclients: int = setting(Integer(1, UINT_MAX), 10000)
    # 10 and 1 in Redis. Accepting 50 connections takes about two milliseconds, in which other clients wait.
    max_new_connections_per_cycle: int = setting(_POSITIVE, 50)
    max_new_tls_connections_per_cycle: int = setting(_POSITIVE, 50)
    protected_mode: bool = setting(_YES_NO, True)
    client_query_buffer_limit: int = setting(Memory(_MB, LONG_MAX), _GB)
    client_output_buffer_limit: OutputLimits = setting(OutputLimitsKind(), _OUTPUT_LIMITS)  # noqa: RUF009 (frozen)
    proto_max_bulk_len: int = setting(Memory(_MB, LONG_MAX), 512 * _MB)
    maxmemory_clients: int = setting(MemoryOrPercent(0, ULONG_MAX), 0)

    # Access control.
    requirepass: str = setting(_TEXT, "")
    aclfile: str = setting(_TEXT, "", mutable=False)
    aclfile_auto_save: str = setting(Choice("aclfile", "yes", "no"), "aclfile")
    acl_shared: bool = setting(_YES_NO, True)
    acl_pubsub_default: str = setting(Choice("allchannels", "resetchannels"), "resetchannels")
    acllog_max_len: int = setting(_LONG, 128)
    enable_protected_configs: str = setting(_LOCAL, "no", mutable=False)
    enable_debug_command: str = setting(_LOCAL, "no", mutable=False)
    enable_module_command: str = setting(_LOCAL, "no", mutable=False, no_effect_reason=_NO_MODULES)

    # TLS.
    tls_port: int = setting(_PORT, 0)
    tls_cluster: bool = setting(_YES_NO, False)
    tls_replication: bool = setting(_YES_NO, False)
    tls_allow_plain: bool = setting(_YES_NO, False)
    tls_check_hostname: bool = setting(_YES_NO, True)
    tls_auth_clients: str = setting(Choice("no", "yes", "optional"), "yes")
    tls_cert_file: str = setting(_TEXT, "", names_file=True)
    tls_key_file: str = setting(_TEXT, "", names_file=True)
    tls_key_file_pass: str = setting(_TEXT, "", names_file=True)
    tls_client_cert_file: str = setting(_TEXT, "", names_file=True)
    tls_client_key_file: str = setting(_TEXT, "", names_file=True)
    tls_client_key_file_pass: str = setting(_TEXT, "", names_file=True)
    tls_dh_params_file: str = setting(_TEXT, "", names_file=True)
    tls_ca_cert_file: str = setting(_TEXT, "", names_file=True)
    tls_ca_cert_dir: str = setting(_TEXT, "", names_file=True)
    tls_protocols: str = setting(_TEXT, "")
    tls_ciphers: str = setting(_TEXT, "")
    tls_ciphersuites: str = setting(_TEXT, "", no_effect_reason="OpenSSL chooses the ciphers of TLS 1.3")
    tls_prefer_server_ciphers: bool = setting(_YES_NO, False)
    tls_auto_reload_interval: int = setting(_NATURAL, 5)
    tls_session_caching: bool = setting(_YES_NO, True, no_effect_reason=_NO_SESSIONS)
    tls_session_cache_size: int = setting(_NATURAL, 20480, no_effect_reason=_NO_SESSIONS)
    tls_session_cache_timeout: int = setting(_NATURAL, 300, no_effect_reason=_NO_SESSIONS)

    # The process.
    databases: int = setting(_POSITIVE, 16, mutable=False)
    dir: str = setting(Text(), ".", protected=True)
    hz: int = setting(_NATURAL, 10)
    dynamic_hz: bool = setting(_YES_NO, True, no_effect_reason="the tick rate does not depend on the number of clients")
    activerehashing: bool = setting(_YES_NO, True, no_effect_reason="Python resizes the tables")
    daemonize: bool = setting(_YES_NO, False, mutable=False)
    supervised: str = setting(Choice("upstart", "systemd", "auto", "no"), "no", mutable=False)
    pidfile: str = setting(_TEXT, "", mutable=False)
    logfile: str = setting(_TEXT, "", mutable=False)
    loglevel: str = setting(Choice("debug", "verbose", "notice", "warning", "nothing"), "notice")
    # As in Redis 7.4.
    hide_user_data_from_log: bool = setting(_YES_NO, False)
    syslog_enabled: bool = setting(_YES_NO, False, mutable=False)
    syslog_ident: str = setting(_TEXT, "redis", mutable=False)
    syslog_facility: str = setting(Choice("user", *(f"local{number}" for number in range(8))), "local0", mutable=False)
    always_show_logo: bool = setting(_YES_NO, False, mutable=False, no_effect_reason="there is no logo")
    set_proc_title: bool = setting(_YES_NO, True, mutable=False)
    advertised_version: str = setting(Text(_wrong_version), REDIS_VERSION)
    proc_title_template: str = setting(Text(_wrong_title_template), "{title} {listen-addr} {server-mode}")
    locale_collate: str = setting(_TEXT, "", no_effect_reason=NO_EFFECT_REASONS["locale-collate"])
    ignore_warnings: str = setting(_TEXT, "", no_effect_reason="Trivet has no such warnings")
    shutdown_timeout: int = setting(_NATURAL, 10)
    shutdown_on_sigint: tuple[str, ...] = setting(_SHUTDOWN, ("default",))
    shutdown_on_sigterm: tuple[str, ...] = setting(_SHUTDOWN, ("default",))
    io_threads: int = setting(Integer(1, 128), 1, mutable=False, no_effect_reason=_ONE_THREAD)
    io_threads_do_reads: bool = setting(_YES_NO, False, mutable=False, no_effect_reason=_ONE_THREAD)
    disable_thp: bool = setting(_YES_NO, True, mutable=False)
    # Redis has no such setting: system/huge_pages.py.
    huge_pages: bool = setting(_YES_NO, True, mutable=False)
    oom_score_adj: str = setting(OomScoreKind("no", "yes", "relative", "absolute"), "no")
    oom_score_adj_values: tuple[int, ...] = setting(IntegersKind(3, -2000, 2000), (0, 200, 800))
    jemalloc_bg_thread: bool = setting(_YES_NO, True, no_effect_reason=_NO_JEMALLOC, fixed_value=False)
    crash_log_enabled: bool = setting(_YES_NO, True)
    crash_memcheck_enabled: bool = setting(
        _YES_NO, True, no_effect_reason="memory is not tested after a crash", fixed_value=False
    )
    server_cpulist: str = setting(_TEXT, "", "server-cpulist", name="server_cpulist", mutable=False)
    bio_cpulist: str = setting(
        _TEXT, "", "bio-cpulist", name="bio_cpulist", mutable=False, no_effect_reason=_NO_BACKGROUND_THREADS
    )
    aof_rewrite_cpulist: str = setting(_TEXT, "", "aof-rewrite-cpulist", name="aof_rewrite_cpulist", mutable=False)
    bgsave_cpulist: str = setting(_TEXT, "", "bgsave-cpulist", name="bgsave_cpulist", mutable=False)

    # Snapshots.
    save: tuple[tuple[int, int], ...] = setting(SavePoints(), ((3600, 1), (300, 100), (60, 10000)))
    dbfilename: str = setting(_plain_file_name("dbfilename"), "dump.rdb", protected=True)
    rdbcompression: bool = setting(_YES_NO, True)
    rdb_short_back_lengths: bool = setting(_YES_NO, False)
    rdbchecksum: bool = setting(_YES_NO, True, mutable=False)
    rdb_save_incremental_fsync: bool = setting(_YES_NO, True)
    rdb_del_sync_files: bool = setting(
        _YES_NO, False, no_effect_reason="snapshots for replicas are temporary files", fixed_value=True
    )
    stop_writes_on_bgsave_error: bool = setting(_YES_NO, True)
    sanitize_dump_payload: str = setting(
        Choice("no", "yes", "clients"), "no", no_effect_reason=_CHECKS_ALL, fixed_value="yes"
    )

    # The append-only file. load_config() switches it on if neither `save` nor `appendonly` is given.
    appendonly: bool = setting(_YES_NO, False)
    appendfilename: str = setting(_plain_file_name("appendfilename"), "appendonly.aof", mutable=False)
    appenddirname: str = setting(_plain_file_name("appenddirname"), "appendonlydir", mutable=False)
    appendfsync: str = setting(Choice("everysec", "always", "no"), "always")
    no_appendfsync_on_rewrite: bool = setting(_YES_NO, False)
    auto_aof_rewrite_percentage: int = setting(_NATURAL, 100)
    auto_aof_rewrite_min_size: int = setting(_BYTES, 64 * _MB)
    aof_load_truncated: bool = setting(_YES_NO, True)
    aof_use_rdb_preamble: bool = setting(_YES_NO, True)
    aof_timestamp_enabled: bool = setting(_YES_NO, False)
    aof_rewrite_incremental_fsync: bool = setting(_YES_NO, True)
    aof_disable_auto_gc: bool = setting(_YES_NO, False)
    aof_history_seconds: int = setting(_NATURAL, 0)
    aof_history_max_size: int = setting(_BYTES, 1024 * _MB)

    # Memory.
    maxmemory: int = setting(Memory(0, ULONG_MAX), 0)
    maxmemory_policy: str = setting(
        Choice(
            "volatile-lru",
            "volatile-lfu",
            "volatile-random",
            "volatile-ttl",
            "allkeys-lru",
            "allkeys-lfu",
            "allkeys-random",
            "noeviction",
        ),
        "noeviction",
    )
    maxmemory_samples: int = setting(_POSITIVE, 5)
    maxmemory_eviction_tenacity: int = setting(Integer(0, 100), 10)
    lfu_log_factor: int = setting(_NATURAL, 10)
    lfu_decay_time: int = setting(_NATURAL, 1)
    active_expire_effort: int = setting(Integer(1, 10), 1)
    lazyfree_lazy_eviction: bool = setting(_YES_NO, False, no_effect_reason=_FREES_IN_PIECES, fixed_value=True)
    lazyfree_lazy_expire: bool = setting(_YES_NO, False, no_effect_reason=_FREES_IN_PIECES, fixed_value=True)
    lazyfree_lazy_server_del: bool = setting(_YES_NO, False, no_effect_reason=_FREES_IN_PIECES, fixed_value=True)
    lazyfree_lazy_user_del: bool = setting(_YES_NO, False, no_effect_reason=_FREES_IN_PIECES, fixed_value=True)
    lazyfree_lazy_user_flush: bool = setting(_YES_NO, False, no_effect_reason=_FREES_IN_PIECES, fixed_value=True)
    activedefrag: bool = setting(_YES_NO, False, unsupported_reason=_NO_DEFRAGMENTATION)
    active_defrag_ignore_bytes: int = setting(Memory(1, LONG_MAX), 100 * _MB, no_effect_reason=_NO_JEMALLOC)
    active_defrag_threshold_lower: int = setting(Integer(0, 1000), 10, no_effect_reason=_NO_JEMALLOC)
    active_defrag_threshold_upper: int = setting(Integer(0, 1000), 100, no_effect_reason=_NO_JEMALLOC)
    active_defrag_cycle_min: int = setting(Integer(1, 99), 1, no_effect_reason=_NO_JEMALLOC)
    active_defrag_cycle_max: int = setting(Integer(1, 99), 25, no_effect_reason=_NO_JEMALLOC)
    active_defrag_max_scan_fields: int = setting(Integer(1, LONG_MAX), 1000, no_effect_reason=_NO_JEMALLOC)

    # Encodings of values.
    hash_max_listpack_entries: int = setting(_LONG, 512, "hash-max-ziplist-entries")
    hash_max_listpack_value: int = setting(_BYTES, 64, "hash-max-ziplist-value")
    list_max_listpack_size: int = setting(Integer(-INT_MAX - 1, INT_MAX), -2, "list-max-ziplist-size")
    list_compress_depth: int = setting(_NATURAL, 0, no_effect_reason="lists are not compressed")
    set_max_intset_entries: int = setting(_LONG, 512)
    set_max_listpack_entries: int = setting(_LONG, 128, no_effect_reason=_NO_SET_LISTPACKS, fixed_value=0)
    set_max_listpack_value: int = setting(_LONG, 64, no_effect_reason=_NO_SET_LISTPACKS, fixed_value=0)
    zset_max_listpack_entries: int = setting(_LONG, 128, "zset-max-ziplist-entries")
    zset_max_listpack_value: int = setting(_BYTES, 64, "zset-max-ziplist-value")
    hll_sparse_max_bytes: int = setting(_BYTES, 3000)
    stream_node_max_bytes: int = setting(_BYTES, 4096)
    stream_node_max_entries: int = setting(_LONG, 100)

    # Replication.
    replicaof: tuple[str, int] | None = setting(PrimaryAddress(), None, "slaveof", mutable=False)
    masterauth: str = setting(_TEXT, "")
    masteruser: str = setting(_TEXT, "")
    # Only in Trivet: trivet_wire/server_secret.py.
    server_secret: str = setting(_TEXT, "", hidden=True)
    replica_read_only: bool = setting(_YES_NO, True, "slave-read-only")
    replica_serve_stale_data: bool = setting(_YES_NO, True, "slave-serve-stale-data")
    replica_priority: int = setting(_NATURAL, 100, "slave-priority")
    replica_announced: bool = setting(_YES_NO, True)
    replica_announce_ip: str = setting(_TEXT, "", "slave-announce-ip")
    replica_announce_port: int = setting(_PORT, 0, "slave-announce-port")
    replica_lazy_flush: bool = setting(
        _YES_NO, False, "slave-lazy-flush", no_effect_reason=_FREES_IN_PIECES, fixed_value=True
    )
    replica_ignore_maxmemory: bool = setting(_YES_NO, True, "slave-ignore-maxmemory")
    replica_ignore_disk_write_errors: bool = setting(
        _YES_NO, False, no_effect_reason="a replica ignores errors of its disk", fixed_value=True
    )
    repl_backlog_size: int = setting(Memory(1, LONG_MAX), _MB)
    repl_backlog_ttl: int = setting(_LONG, 3600)
    repl_timeout: int = setting(_POSITIVE, 60)
    repl_ping_replica_period: int = setting(_POSITIVE, 10, "repl-ping-slave-period")
    repl_diskless_sync: bool = setting(_YES_NO, True)
    # 5 in Redis. A new replica should not wait for others that may not come.
    repl_diskless_sync_delay: int = setting(_NATURAL, 0)
    repl_diskless_sync_max_replicas: int = setting(_NATURAL, 0)
    repl_diskless_load: str = setting(Choice("disabled", "on-empty-db", "swapdb"), "disabled")
    repl_disable_tcp_nodelay: bool = setting(_YES_NO, False)
    min_replicas_to_write: int = setting(_NATURAL, 0, "min-slaves-to-write")
    min_replicas_max_lag: int = setting(_NATURAL, 10, "min-slaves-max-lag")
    # Only in Trivet: for how many milliseconds a restarted primary waits for replicas with newer data. 0: it serves its
    # own data at once, as in Redis.
    replica_recovery_wait: int = setting(_NATURAL, 1500)
    # Only in Trivet: how many files a replica keeps of data that was newer than its primary's. 0: none, as in Redis.
    replica_replaced_files: int = setting(_NATURAL, 2)
    # Only in Trivet: see server/synchronous/. Empty if the user names none: the node then follows its shard.
    replication_mode: str = setting(Choice("async", "sync"), "")
    # Only in Trivet: for how long an answer of a member also confirms later reads, if no clock stops meanwhile.
    replica_lease_milliseconds: int = setting(Integer(0, 250), 0)
    # Only in Trivet: the limits of receipts. The count is that of unconnected sessions; the age is in seconds.
    receipts_max_memory: int = setting(_BYTES, 64 * _MB)
    receipts_max_sessions: int = setting(_NATURAL, 100_000)
    receipts_max_age: int = setting(_POSITIVE, 300)
    # Only Trivet has `resync`: see server/replication/divergence.py.
    propagation_error_behavior: str = setting(Choice("ignore", "panic", "panic-on-replicas", "resync"), "resync")

    # The cluster.
    cluster_enabled: bool = setting(_YES_NO, False, mutable=False)
    cluster_config_file: str = setting(_TEXT, "nodes.conf", mutable=False)
    # The number of databases in cluster mode, as in Valkey 9. With 1, SELECT is refused as in Redis 7.0.
    cluster_databases: int = setting(_POSITIVE, 1, mutable=False)
    cluster_node_timeout: int = setting(_LONG, 15000)
    # Only in Trivet: the milliseconds after which a primary without the majority refuses commands. 0: the node timeout.
    cluster_isolation_timeout: int = setting(_NATURAL, 0)
    cluster_port: int = setting(_PORT, 0, mutable=False)
    # Only in Trivet: cluster/secret.py.
    cluster_secret: str = setting(_TEXT, "")
    cluster_secret_previous: str = setting(_TEXT, "")
    cluster_secret_required: bool = setting(_YES_NO, True)
    cluster_announce_ip: str = setting(Text(_wrong_host), "")
    cluster_announce_port: int = setting(_PORT, 0)
    cluster_announce_bus_port: int = setting(_PORT, 0)
    cluster_announce_tls_port: int = setting(_PORT, 0)
    cluster_announce_hostname: str = setting(Text(_wrong_host_name), "")
    cluster_announce_human_nodename: str = setting(
        _TEXT, "", no_effect_reason=NO_EFFECT_REASONS["cluster-announce-human-nodename"]
    )
    cluster_preferred_endpoint_type: str = setting(Choice("ip", "hostname", "unknown-endpoint"), "ip")
    cluster_require_full_coverage: bool = setting(_YES_NO, True)
    cluster_allow_reads_when_down: bool = setting(_YES_NO, False)
    cluster_allow_pubsubshard_when_down: bool = setting(_YES_NO, True)
    cluster_allow_replica_migration: bool = setting(_YES_NO, True)
    cluster_replica_no_failover: bool = setting(_YES_NO, False, "cluster-slave-no-failover")
    cluster_replica_validity_factor: int = setting(_NATURAL, 10, "cluster-slave-validity-factor")
    cluster_migration_barrier: int = setting(_NATURAL, 1)
    # Only in Trivet: the seconds after which a failed node without slots is forgotten. 0: never.
    cluster_forget_failed_after: int = setting(_NATURAL, 0)
    # As in Valkey 8: enables all statistics of CLUSTER SLOT-STATS except the number of keys.
    cluster_slot_stats_enabled: bool = setting(_YES_NO, False)
    # The number of records in CLUSTER GETSLOTMIGRATIONS, as in Valkey 9.
    cluster_slot_migration_log_max_len: int = setting(_NATURAL, 1000)
    cluster_link_sendbuf_limit: int = setting(Memory(0, ULONG_MAX), 0)

    # Monitoring.
    notify_keyspace_events: str = setting(EventClasses(), "")
    tracking_table_max_keys: int = setting(_LONG, 1000000)
    slowlog_log_slower_than: int = setting(Integer(-1, LONG_MAX), 10000)
    slowlog_max_len: int = setting(_LONG, 128)
    latency_monitor_threshold: int = setting(_LONG, 0)
    latency_tracking: bool = setting(_YES_NO, True)
    latency_tracking_info_percentiles: tuple[float, ...] = setting(Percentiles(), (50.0, 99.0, 99.9))
    busy_reply_threshold: int = setting(_LONG, 5000, "lua-time-limit")
    # Only in Trivet: the milliseconds after which a busy primary lets a replica replace it; 0: never.
    busy_failover_timeout: int = setting(_LONG, 20_000)
    # Only in Trivet: the memory that Lua may keep for scripts, and the same again for functions.
    lua_memory_limit: int = setting(Memory(8 * _MB, LONG_MAX), _GB)

    # Search. The time limit of a query without TIMEOUT is in milliseconds; 0: none.
    search_timeout: int = setting(_NATURAL, 10_000)
    search_default_dialect: int = setting(Integer(1, 4), 1)

    # For tests: they make loading and saving slow. Delays are microseconds for each key, or -N for 1/N of one.
    # For advance_time() of the test kit. The limit is a little more than 100 years.
    enable_test_clock: bool = setting(_YES_NO, False, mutable=False, hidden=True)
    test_clock_offset_ms: int = setting(Integer(0, 3_200_000_000_000), 0, hidden=True)
    key_load_delay: int = setting(_INT, 0, hidden=True)
    rdb_key_save_delay: int = setting(_INT, 0, hidden=True)
    loading_process_events_interval_bytes: int = setting(
        Integer(1024, INT_MAX), 2 * _MB, hidden=True, no_effect_reason="clients are served after a number of keys"
    )

    # The absolute path of the configuration file, for CONFIG REWRITE. Empty if there is none.
    config_file: str = ""
    # Whether the start or a CONFIG SET has named `aof-history-seconds`. Otherwise its 0 is no order to delete files.
    has_history_setting: bool = False
    # The names and new names of `rename-command`, in order. A command with an empty new name is removed.
    renamed_commands: list[tuple[str, str]] = attrs.Factory(list)
    # The words of each line `user NAME RULE ...`, without the first one.
    users: list[list[str]] = attrs.Factory(list)
    # What included files have set: the values by the names of the settings, and the names of users.
    included_values: dict[str, object] = attrs.Factory(dict)
    included_users: list[str] = attrs.Factory(list)
    # The lines `user` and `requirepass` of the command line.
    user_options: list[str] = attrs.Factory(list)
    # What follows USERS_MARK in the file.
    saved_users_version: str = ""
    # Log lines for the start.
    warnings: list[str] = attrs.Factory(list)

    def database_count(self) -> int:
        return self.cluster_databases if self.cluster_enabled else self.databases


# A comment that names the version of the shared users which the node has saved in its configuration file.
USERS_MARK: Final = "# Shared users: "
# All settings by name, aliases included.
SETTINGS: Final[dict[str, Setting]] = settings_of(Config)


def logins_of(config: Config) -> list[list[bytes]]:
    """Return the AUTH requests that this node tries at other nodes, in their order."""
    return login_requests(config.server_secret, config.masteruser, config.masterauth)
