"""What nodes and sentinels say if a shard waits for the only copy of its data. No I/O."""

from collections.abc import Iterable, Mapping

import attrs

from trivet_wire.addresses import Address


@attrs.frozen
class ReportedWait:
    """A shard waits for the nodes in `missing`. Sending `command` to `receiver` accepts the loss of their data.

    There is no command if no node of the shard answers, or if the reason names it.
    """

    missing: str
    reason: str
    command: str
    receiver: str

    def __str__(self) -> str:
        text = f"a shard waits for {self.missing}: {self.reason.rstrip('.')}. "
        if self.command:
            return f"{text}To accept the loss, send `{self.command}` to {self.receiver}"
        command = "trivet cluster give-up-shard LOST_NODE WORKING_NODE"
        return f"{text}If all nodes of a cluster's shard are lost, `{command}` accepts that"


def waits_of_node(address: Address, info: Mapping[str, str]) -> list[ReportedWait]:
    """`info` has the fields of INFO replication."""
    if "waits_for" not in info:
        return []
    return [ReportedWait(info["waits_for"], info.get("wait_reason", ""), info.get("wait_command", ""), str(address))]


def waits_of_sentinel(address: Address, groups: Iterable[Mapping[str, str]]) -> list[ReportedWait]:
    """`groups` are from SENTINEL MASTERS."""
    waits = []
    for group in (each for each in groups if "waits-for" in each):
        command = group.get("wait-command", "")
        receiver = f"the sentinel {address}" if command.startswith("SENTINEL") else "the node with the best data"
        waits.append(ReportedWait(group["waits-for"], group.get("wait-reason", ""), command, receiver))
    return waits


def distinct(waits: Iterable[ReportedWait]) -> list[ReportedWait]:
    """Return the first wait for each shard. All sentinels report the same one."""
    first: dict[str, ReportedWait] = {}
    for wait in waits:
        first.setdefault(wait.missing, wait)
    return list(first.values())
