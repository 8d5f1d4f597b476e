"""Options in the configuration files of Redis 7.2 to 8.10 and of Valkey 9.2 that Redis 7.0 lacks.

Nodes and sentinels accept them in files and on the command line. CONFIG GET and CONFIG SET do not know them.
"""

from typing import Final

# The name in Redis 7.0 for each newer name.
OLDER_NAMES: Final = {
    "primaryauth": "masterauth",
    "primaryuser": "masteruser",
    "primary-reboot-down-after-period": "master-reboot-down-after-period",
    "commandlog-execution-slower-than": "slowlog-log-slower-than",
    "commandlog-slow-execution-max-len": "slowlog-max-len",
    "cluster-slot-migration-max-archived-tasks": "cluster-slot-migration-log-max-len",
    "server-cpulist": "server_cpulist",
    "bio-cpulist": "bio_cpulist",
    "aof-rewrite-cpulist": "aof_rewrite_cpulist",
    "bgsave-cpulist": "bgsave_cpulist",
}

_NAMES_BY_REASON: Final = {
    "strings are compared by their bytes": "locale-collate",
    "sets have the encodings of Redis 7.0": "set-max-listpack-entries set-max-listpack-value",
    "there are no arrays": "array-slice-size array-sparse-kmax array-sparse-kmin",
    "there are no vector sets": "vset-force-single-threaded-execution",
    "hashes have no templates": """
        hash-max-template-entries hash-min-template-entries hash-rdb-load-max-template-entries
        hash-rdb-load-min-template-entries hash-rdb-load-template-disassembly-threshold""",
    "snapshots never need a fork": "bgsave-default-method forkless-infrastructure-enabled",
    "the replication stream is not compressed": "repl-compression",
    "for Redis' own module for search": """
        search-_free-resource-on-thread search-_numeric-compress search-_numeric-ranges-parents
        search-_print-profile-clock search-_prioritize-intersect-union-children search-bg-index-sleep-duration-us
        search-bg-index-sleep-gap search-conn-per-shard search-connect-timeout search-cursor-max-idle
        search-cursor-reply-threshold search-default-scorer search-enable-unstable-features search-ext-load
        search-fork-gc-clean-threshold search-fork-gc-retry-interval search-fork-gc-run-interval
        search-fork-gc-sleep-before-exit search-friso-ini search-gc-scan-size search-index-cursor-limit
        search-indexer-yield-every-ops search-io-threads search-max-aggregate-groups search-max-aggregate-results
        search-max-doctablesize search-max-prefix-expansions search-max-search-results search-min-operation-workers
        search-min-phonetic-term-len search-min-prefix search-min-stem-len search-multi-text-slop search-no-gc
        search-no-mem-pools search-on-oom search-on-timeout search-partial-indexed-docs search-raw-docid-encoding
        search-threads search-tiered-hnsw-buffer-limit search-topology-validation-timeout search-union-iterator-heap
        search-vss-max-resize search-workers search-workers-priority-bias-threshold""",
    "XADD has no IDMP": "stream-idmp-duration stream-idmp-maxsize",
    "a replica uses one connection": "dual-channel-replication-enabled repl-rdb-channel replica-full-sync-buffer-limit",
    "a damaged file is never loaded": "aof-load-corrupt-tail-max-size",
    "a file is judged by what it contains": "rdb-version-check",
    "the log has the format of Redis": "log-format log-timestamp-format",
    "there is no RDMA or MPTCP": "rdma-bind rdma-completion-vector rdma-port rdma-rx-size mptcp repl-mptcp",
    "the sandbox of scripts is fixed": "lua-enable-deprecated-api lua-enable-insecure-api",
    "all nodes scan keys in the same order": "hash-seed",
    "Trivet always reports itself as Redis": "extended-redis-compatibility",
    "nodes do not report this": """
        cluster-announce-human-nodename cluster-compatibility-sample-ratio key-memory-histograms""",
    "use external-endpoint": """
        cluster-announce-client-ipv4 cluster-announce-client-ipv6 cluster-announce-client-port
        cluster-announce-client-tls-port""",
    "there is only the slow log of Redis 7.0": """
        commandlog-large-reply-max-len commandlog-large-request-max-len commandlog-reply-larger-than
        commandlog-request-larger-than slowlog-entry-max-argc slowlog-entry-max-string-len""",
    "the cluster has its own protocol": """
        cluster-blacklist-ttl cluster-config-save-behavior cluster-manual-failover-timeout cluster-message-gossip-perc
        cluster-ping-interval cluster-slot-migration-handoff-max-lag-bytes cluster-slot-migration-write-pause-timeout
        cluster-slot-migration-sync-buffer-drain-timeout slot-migration-max-failover-repl-bytes""",
    "for the internals of Redis or Valkey": """
        active-defrag-cycle-us debug-context enable-debug-assert events-per-io-thread io-threads-always-active
        lazyexpire-nested-arbitrary-keys lookahead max-new-connections-per-cycle max-new-tls-connections-per-cycle
        min-io-threads-avoid-copy-reply min-string-size-avoid-copy-reply min-string-size-avoid-copy-reply-threaded
        prefetch-batch-max-size use-exit-on-panic watchdog-period""",
}
NO_EFFECT_REASONS: Final = {name: reason for reason, names in _NAMES_BY_REASON.items() for name in names.split()}

# Options that would weaken data or security if they were ignored: the only possible value, and the reason.
FIXED_OPTIONS: Final = {
    "tls-auth-clients-user": ("off", "Trivet does not choose users by their certificates"),
    "unixsocketgroup": ("", "Trivet does not change the group of its socket"),
    "import-mode": ("no", "A primary of Trivet always deletes expired keys"),
}

# The closest value of Redis 7.0 for an option with a newer value.
_OLDER_VALUES: Final = {
    ("maxmemory-policy", "allkeys-lrm"): "allkeys-lru",
    ("maxmemory-policy", "volatile-lrm"): "volatile-lru",
    ("rdbcompression", "lz4"): "yes",
    ("rdbcompression", "lzf"): "yes",
    ("repl-diskless-load", "flushdb"): "disabled",
    ("repl-diskless-load", "flush-before-load"): "disabled",
}
_NEWER_EVENT_CLASSES: Final = "ocaSTIV"
_SLOT_METRICS: Final = frozenset(["cpu", "net", "mem"])


def refusal(name: str, values: list[str]) -> str:
    """Return why one of FIXED_OPTIONS cannot have these values; empty if it can."""
    only, reason = FIXED_OPTIONS[name]
    return "" if [value.lower() for value in values] == [only] else f"{reason}: only '{only}' is possible"


def older_value(name: str, values: list[str]) -> str | None:
    """Return the value to use instead of one that only newer servers have. Return None for all other values."""
    text = " ".join(values)
    if name == "notify-keyspace-events":
        known = "".join([letter for letter in text if letter not in _NEWER_EVENT_CLASSES])
        return known if known != text else None
    if name == "cluster-slot-stats-enabled" and _SLOT_METRICS.issuperset(text.lower().split(" ")):
        return "yes"
    return _OLDER_VALUES.get((name, text.lower()))
