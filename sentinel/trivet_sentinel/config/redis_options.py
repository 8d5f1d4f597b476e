"""Options of redis.conf that a sentinel accepts, although it does not use them.

A redis-sentinel accepts all options of redis.conf, so a sentinel.conf may include a file for all servers of a machine.
"""

from typing import Final

from trivet_wire.newer_options import NO_EFFECT_REASONS

# A redis-sentinel uses these options, but this one does not. So a warning names them, with the reason.
WITHOUT_EFFECT: Final = {
    "client-output-buffer-limit": "the limit is 32 MiB for every client",
    "rename-command": "commands keep their names",
    **{name: NO_EFFECT_REASONS[name] for name in ("log-format", "log-timestamp-format", "mptcp", "rdma-port")},
}
# These lines ask for what happens anyway.
DEFAULT_LINES: Final = (
    "client-output-buffer-limit normal 0 0 0",
    "client-output-buffer-limit replica ",
    "client-output-buffer-limit slave ",
    "client-output-buffer-limit pubsub 32mb 8mb 60",
    "client-output-buffer-limit pubsub 33554432 8388608 60",
)

_UNUSED_NAMES: Final = """
active-defrag-cycle-max active-defrag-cycle-min active-defrag-ignore-bytes active-defrag-max-scan-fields
active-defrag-threshold-lower active-defrag-threshold-upper active-expire-effort activedefrag activerehashing
always-show-logo aof-disable-auto-gc aof-load-truncated aof-rewrite-incremental-fsync aof-timestamp-enabled
aof-use-rdb-preamble aof_rewrite_cpulist appenddirname appendfilename appendfsync appendonly auto-aof-rewrite-min-size
auto-aof-rewrite-percentage bgsave_cpulist bio_cpulist busy-reply-threshold client-query-buffer-limit
cluster-allow-pubsubshard-when-down cluster-allow-reads-when-down cluster-allow-replica-migration
cluster-announce-bus-port cluster-announce-hostname cluster-announce-ip cluster-announce-port
cluster-announce-tls-port cluster-config-file cluster-enabled cluster-link-sendbuf-limit cluster-migration-barrier
cluster-node-timeout cluster-port cluster-preferred-endpoint-type cluster-replica-no-failover
cluster-replica-validity-factor cluster-require-full-coverage cluster-slave-no-failover cluster-slave-validity-factor
crash-log-enabled crash-memcheck-enabled databases dbfilename disable-thp dynamic-hz enable-debug-command
enable-module-command enable-protected-configs hash-max-listpack-entries hash-max-listpack-value
hash-max-ziplist-entries hash-max-ziplist-value hll-sparse-max-bytes hz ignore-warnings io-threads io-threads-do-reads
jemalloc-bg-thread key-load-delay latency-monitor-threshold latency-tracking latency-tracking-info-percentiles
list-max-ziplist-entries list-max-ziplist-value lua-replicate-commands
lazyfree-lazy-eviction lazyfree-lazy-expire lazyfree-lazy-server-del lazyfree-lazy-user-del lazyfree-lazy-user-flush
lfu-decay-time lfu-log-factor list-compress-depth list-max-listpack-size list-max-ziplist-size
loading-process-events-interval-bytes loadmodule lua-time-limit masterauth masteruser maxmemory maxmemory-clients
maxmemory-eviction-tenacity maxmemory-policy maxmemory-samples min-replicas-max-lag min-replicas-to-write
min-slaves-max-lag min-slaves-to-write no-appendfsync-on-rewrite notify-keyspace-events oom-score-adj
oom-score-adj-values proc-title-template propagation-error-behavior proto-max-bulk-len rdb-del-sync-files
rdb-key-save-delay rdb-save-incremental-fsync rdbchecksum rdbcompression repl-backlog-size repl-backlog-ttl
repl-disable-tcp-nodelay repl-diskless-load repl-diskless-sync repl-diskless-sync-delay
repl-diskless-sync-max-replicas repl-ping-replica-period repl-ping-slave-period repl-timeout replica-announce-ip
replica-announce-port replica-announced replica-ignore-disk-write-errors replica-ignore-maxmemory replica-lazy-flush
replica-priority replica-read-only replica-serve-stale-data replicaof sanitize-dump-payload save server_cpulist
set-max-intset-entries set-proc-title shutdown-on-sigint shutdown-on-sigterm shutdown-timeout slave-announce-ip
slave-announce-port slave-ignore-maxmemory slave-lazy-flush slave-priority slave-read-only slave-serve-stale-data
slaveof slowlog-log-slower-than slowlog-max-len socket-mark-id stop-writes-on-bgsave-error stream-node-max-bytes
stream-node-max-entries tls-ciphersuites tls-cluster tls-session-cache-size tls-session-cache-timeout
tls-session-caching tracking-table-max-keys zset-max-listpack-entries zset-max-listpack-value zset-max-ziplist-entries
zset-max-ziplist-value hide-user-data-from-log

advertised-version busy-failover-timeout cluster-secret cluster-secret-previous cluster-secret-required
acl-shared cluster-databases cluster-forget-failed-after cluster-isolation-timeout cluster-slot-migration-log-max-len
cluster-slot-stats-enabled huge-pages lua-memory-limit replica-recovery-wait replica-replaced-files
aof-history-max-size aof-history-seconds receipts-max-age receipts-max-memory receipts-max-sessions
replication-mode availability-zone host-id search-default-dialect search-timeout rdb-short-back-lengths
enable-test-clock test-clock-offset-ms replica-lease-milliseconds
"""
# Redis does not use them in a sentinel either, or they change nothing that its clients notice.
UNUSED: Final = frozenset([*_UNUSED_NAMES.split(), *NO_EFFECT_REASONS])
