"""Who observes the commands of a node."""

from collections.abc import Callable
from typing import final

from trivet_node.changes import Changes
from trivet_node.clients.client import MONITOR, Client
from trivet_node.metrics.hot_keys import HotKeys
from trivet_node.metrics.slot_stats import SlotStats

# It gets a client, its request, and whether that has changed data. The request is empty if a blocked one was served.
Witness = Callable[[Client, list[bytes], bool], None]


@final
class Monitoring:
    def __init__(self, changes: Changes) -> None:
        # The clients that sent MONITOR, by ID, oldest first.
        self.monitors: dict[int, Client] = {}
        # A simulation learns through it in which order the node runs commands.
        self.witness: Witness | None = None
        # The cost of commands by slot and by key: see metrics.py. Both remain readable when they no longer count.
        self.slot_stats: SlotStats | None = None
        self.slot_stats_enabled: bool = False
        self.hot_keys: HotKeys | None = None
        self._changes: Changes = changes

    def measures_commands(self) -> bool:
        return self.slot_stats_enabled or (self.hot_keys is not None and self.hot_keys.is_active)

    def set_witness(self, witness: Witness | None) -> None:
        self.witness = witness
        self._changes.report()

    def add_monitor(self, client: Client) -> None:
        client.flags |= MONITOR
        self.monitors[client.id] = client
        self._changes.report()

    def remove_monitor(self, client: Client) -> None:
        """Do nothing if the client did not send MONITOR."""
        client.flags &= ~MONITOR
        if self.monitors.pop(client.id, None) is not None:
            self._changes.report()

    def switch_slot_stats(self, is_on: bool, shard_slots: int) -> None:
        self.slot_stats_enabled = is_on
        if is_on and self.slot_stats is None:
            self.slot_stats = SlotStats(shard_slots)
        self._changes.report()

    def start_hot_keys(self, sampling: HotKeys) -> None:
        self.hot_keys = sampling
        self._changes.report()

    def stop_hot_keys(self, now_ms: int) -> None:
        assert self.hot_keys is not None
        self.hot_keys.stop(now_ms)
        self._changes.report()

    def active_hot_keys(self, now_ms: int) -> HotKeys | None:
        """Return the active sampling of HOTKEYS, or None. A sampling whose time is over ends here."""
        sampling = self.hot_keys
        if sampling is None or not sampling.is_active:
            return None
        sampling.end_if_due(now_ms)
        if sampling.is_active:
            return sampling
        self._changes.report()
        return None
