"""The settings with which synchronous replication could not keep its promise."""

from trivet_node.config.settings import SETTINGS, Config

ATTRIBUTES = (
    "replication_mode",
    "appendonly",
    "replica_read_only",
    "replica_ignore_maxmemory",
    "propagation_error_behavior",
)
# The settings that sync_conflict() reads, also under their older names.
SETTING_NAMES = tuple(
    name for name, row in SETTINGS.items() if row.attribute in ATTRIBUTES and name != "replication-mode"
)


def sync_conflict(config: Config) -> str:
    """Return what synchronous replication needs and `config` lacks; empty if nothing."""
    if not config.appendonly:
        return "synchronous replication needs 'appendonly yes': a member must keep its data in a crash"
    if not config.replica_read_only:
        return "synchronous replication needs 'replica-read-only yes': a member must have the data of its primary"
    if not config.replica_ignore_maxmemory:
        return "synchronous replication needs 'replica-ignore-maxmemory yes': only the primary may evict keys"
    if config.propagation_error_behavior == "ignore":
        return "synchronous replication excludes 'propagation-error-behavior ignore': a member must apply every write"
    return ""
