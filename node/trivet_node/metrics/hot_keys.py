"""A sampling of HOTKEYS: find the keys that cost the most time, the most bytes, or the most commands.

Each metric has its own sketch (heavy_hitters.py). The time and the bytes of a command with several keys are divided
among them; the command counts for each key. With a sample ratio of n, only one in n commands is counted by key. The
totals contain all commands. (Redis 8.6: hotkeys.c.)
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.metrics.heavy_hitters import HeavyHitters
from trivet_wire.slots import SLOT_COUNT

CPU: Final = 1
NET: Final = 2
OPS: Final = 4

# Finds every key with more than a thousandth of the total.
_SKETCH_CAPACITY: Final = 2048


@final
class Costs:
    """Totals of commands. `net_bytes` are the sizes of requests and replies."""

    def __init__(self) -> None:
        self.commands: i64 = 0
        self.elapsed_us: i64 = 0
        self.net_bytes: i64 = 0

    def add(self, elapsed_us: i64, net_bytes: i64) -> None:
        self.commands += 1
        self.elapsed_us += elapsed_us
        self.net_bytes += net_bytes


@final
class HotKeys:
    """A sampling that starts at `started_ms`, in Unix milliseconds, and lasts for `duration_ms` (0: until stop()).

    `metrics` is a combination of CPU, NET and OPS. `count` is the number of keys to report for each. Only keys in
    `slots` are counted, or all if it is empty. `slots` is sorted.
    """

    def __init__(
        self, metrics: int, count: int, *, sample_ratio: int, slots: list[int], duration_ms: int, started_ms: int
    ) -> None:
        self.metrics: int = metrics
        self.count: int = count
        self.sample_ratio: int = sample_ratio
        self.slots: list[int] = slots
        self.started_ms: int = started_ms
        # The end of the sampling, in the past or in the future. 0 if it is not known.
        self.ends_ms: int = started_ms + duration_ms if duration_ms else 0
        self.is_active: bool = True
        # User and system time of the process at the start of the sampling.
        self.cpu_before_us: tuple[int, int] = (0, 0)
        self.all_slots: Costs = Costs()
        self.selected: Costs = Costs()
        self.sampled: Costs = Costs()
        self._selection: bytes = _table(slots) if slots else b""
        self._by_time: HeavyHitters = HeavyHitters(_SKETCH_CAPACITY)
        self._by_bytes: HeavyHitters = HeavyHitters(_SKETCH_CAPACITY)
        self._by_runs: HeavyHitters = HeavyHitters(_SKETCH_CAPACITY)

    def end_if_due(self, now_ms: int) -> None:
        if self.is_active and 0 < self.ends_ms <= now_ms:
            self.is_active = False

    def stop(self, now_ms: int) -> None:
        self.is_active = False
        self.ends_ms = now_ms

    def elapsed_ms(self, now_ms: int) -> int:
        return (now_ms if self.is_active else self.ends_ms) - self.started_ms

    def count_command(self, keys: list[bytes], slot: i64, elapsed_us: i64, net_bytes: i64, is_sampled: bool) -> None:
        """Count a command. There is at least one key, and all keys are in `slot`."""
        self.all_slots.add(elapsed_us, net_bytes)
        if self._selection and self._selection[slot] == 0:
            return
        self.selected.add(elapsed_us, net_bytes)
        if is_sampled:
            self.sampled.add(elapsed_us, net_bytes)
            self._count_keys(keys, elapsed_us, net_bytes)

    def hottest(self, metric: int) -> list[tuple[bytes, int]]:
        """Return the keys with the highest CPU (microseconds), NET (bytes) or OPS (commands), the highest first."""
        sketch = self._by_time if metric == CPU else self._by_bytes if metric == NET else self._by_runs
        return sketch.top(self.count)

    def _count_keys(self, keys: list[bytes], elapsed_us: i64, net_bytes: i64) -> None:
        time_us = int(elapsed_us) // len(keys)
        share_bytes = int(net_bytes) // len(keys)
        for key in keys:
            if self.metrics & CPU and time_us > 0:
                self._by_time.add(key, time_us)
            if self.metrics & NET and share_bytes > 0:
                self._by_bytes.add(key, share_bytes)
            if self.metrics & OPS:
                self._by_runs.add(key, 1)


def _table(slots: list[int]) -> bytes:
    """Return one byte for each slot: 1 for the slots in `slots`, otherwise 0."""
    table = bytearray(SLOT_COUNT)
    for slot in slots:
        table[slot] = 1
    return bytes(table)
