"""The sections of INFO in order: each has a title, and a function that returns its fields.

To add a section, write its function and add a row to SECTIONS.
"""

from collections.abc import Callable
from typing import Final, final

from trivet_node.server.failover.promotion import keeps_files
from trivet_node.server.info.commands import command_info, error_info, latency_info
from trivet_node.server.info.fields import Fields
from trivet_node.server.info.general import (
    clients_info,
    cluster_info,
    cpu_info,
    keyspace_info,
    modules_info,
    server_info,
)
from trivet_node.server.info.memory import memory_info
from trivet_node.server.info.persistence import persistence_info
from trivet_node.server.info.receipts import receipts_info
from trivet_node.server.info.replication import replication_info
from trivet_node.server.info.stats import stats_info
from trivet_node.server.state import Server


@final
class Section:
    """One section. INFO without arguments shows it if `by_default` is true; `INFO <name>` always does."""

    def __init__(self, name: str, title: str, fields: Callable[[Server], Fields], by_default: bool = True) -> None:
        self.name: str = name
        self.title: str = title
        self.fields: Callable[[Server], Fields] = fields
        self.by_default: bool = by_default


def _tls_info(server: Server) -> Fields:
    return server.drivers.config.tls_fields()


def _disk_info(server: Server) -> Fields:
    """An idle node writes nothing, and would notice a full disk only when a failover needs it."""
    try:
        if server.cluster is not None or keeps_files(server):
            server.drivers.config.try_disk()
    except OSError:
        return [("disk_trial_status", "err")]
    return [("disk_trial_status", "ok")]


SECTIONS: Final[list[Section]] = [
    Section("server", "Server", server_info),
    Section("tls", "TLS", _tls_info),
    Section("clients", "Clients", clients_info),
    Section("memory", "Memory", memory_info),
    Section("persistence", "Persistence", persistence_info),
    Section("stats", "Stats", stats_info),
    Section("replication", "Replication", replication_info),
    Section("cpu", "CPU", cpu_info),
    Section("modules", "Modules", modules_info),
    Section("commandstats", "Commandstats", command_info, by_default=False),
    Section("errorstats", "Errorstats", error_info),
    Section("latencystats", "Latencystats", latency_info, by_default=False),
    Section("cluster", "Cluster", cluster_info),
    Section("keyspace", "Keyspace", keyspace_info),
]
# Redis has no such sections, so `all` and `everything` leave them out.
_OWN_SECTIONS: Final[list[Section]] = [
    Section("receipts", "Receipts", receipts_info, by_default=False),
    Section("disk", "Disk", _disk_info, by_default=False),
]


def info_text(server: Server, names: list[str]) -> str:
    """Return the text of the sections `names`, in lower case. `default`, `all` and `everything` select several."""
    wanted = set(names) or {"default"}
    everything = bool(wanted & {"all", "everything"})
    parts: list[str] = []
    for section in SECTIONS + [own for own in _OWN_SECTIONS if own.name in wanted]:
        if everything or section.name in wanted or ("default" in wanted and section.by_default):
            fields = section.fields(server)
            # Redis lacks this section of Valkey, so only a node with TLS shows it.
            if fields or section.name != "tls":
                parts.append("\r\n".join([f"# {section.title}", *map(":".join, fields), ""]))
    return "\r\n".join(parts)
