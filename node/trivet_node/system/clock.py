"""The system clock. Nearly every command reads it, so it does not take the way through the host."""

from typing import Final, final

from librt.time import time
from mypy_extensions import i64

from trivet_node.shell.clock import MONOTONIC_START_MS, HostClock
from trivet_wire.process.clock import monotonic_ms

# A float: time() returns one.
_US_PER_S: Final = 1e6


@final
class SystemClock(HostClock):
    def now_us(self) -> i64:
        system_us: i64 = int(time() * _US_PER_S)
        return system_us + self.offset_us

    def lap_us(self) -> i64:
        return int(time() * _US_PER_S)

    def monotonic_ms(self) -> int:
        return MONOTONIC_START_MS + monotonic_ms()
