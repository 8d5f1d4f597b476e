"""The clock of a node."""

from typing import Final

from mypy_extensions import i64

from trivet_node.metrics.clock import Clock
from trivet_wire.host.host import Host
from trivet_wire.units import US_PER_MS

# The monotonic time of a node begins at 35 years. So a time of 0, for "never", is long ago even just after a boot.
MONOTONIC_START_MS: Final = 1_100_000_000_000


class HostClock(Clock):
    def __init__(self, host: Host) -> None:
        super().__init__()
        self._host: Host = host
        # How far the clock is ahead of the host's: `test-clock-offset-ms`.
        self.offset_us: i64 = 0

    def now_us(self) -> i64:
        return self._host.unix_us() + self.offset_us

    def monotonic_ms(self) -> int:
        return MONOTONIC_START_MS + self._host.monotonic_ms()

    def monotonic_at(self, now_ms: i64) -> int:
        return self.monotonic_ms()

    def updated_ms(self, earlier_ms: i64) -> i64:
        return self.now_ms()

    def set_offset(self, offset_ms: int) -> int:
        """Set the clock so far ahead of the host's. Return by how many milliseconds it has jumped."""
        jump_ms = offset_ms - int(self.offset_us) // US_PER_MS
        self.offset_us = offset_ms * US_PER_MS
        return jump_ms
