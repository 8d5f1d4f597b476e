"""The clocks of a simulated machine."""

import math
from typing import Final

from trivet_deploy.servers.simulated_host.scheduler import Scheduler
from trivet_wire.units import US_PER_MS

# The time of day at which each simulation begins: 2030-01-01, in Unix microseconds.
START_US: Final = 1_893_456_000_000_000
_UPTIME_AT_START_US: Final = 60_000_000
# At this rate, a microsecond takes longer than any run. The timers of the clock thus keep their order.
STOPPED: Final = 1e-9
# The rate of a clock without a fault differs from 1 by at most this.
DRIFT_MAX: Final = 0.005


class MachineClock:
    """The time of day is `offset_ms` ahead. Both clocks run at `rate`, and the machine's timers follow them."""

    def __init__(self, scheduler: Scheduler) -> None:
        self.offset_ms = 0
        self.rate = 1.0
        # The sum of all calls of jump().
        self.jumped_ms = 0
        self._scheduler = scheduler
        # A moment of the simulation, and the time that had passed on this machine until then.
        self._since_us = self._passed_us = 0
        self._boot_us = -_UPTIME_AT_START_US

    def _elapsed_us(self) -> int:
        return self._passed_us + int((self._scheduler.now_us - self._since_us) * self.rate)

    def unix_us(self) -> int:
        return START_US + self._elapsed_us() + self.offset_ms * US_PER_MS

    def monotonic_us(self) -> int:
        return self._elapsed_us() - self._boot_us

    @property
    def has_fault(self) -> bool:
        return not 1 - DRIFT_MAX <= self.rate <= 1 + DRIFT_MAX

    def set_rate(self, rate: float) -> None:
        self._scheduler.replan(self, lambda rest_us: math.ceil(rest_us * self.rate / rate))
        self._passed_us, self._since_us, self.rate = self._elapsed_us(), self._scheduler.now_us, rate

    def jump(self, duration_ms: int) -> None:
        """Set both clocks forward."""
        self._scheduler.replan(self, lambda rest_us: max(0, rest_us - int(duration_ms * US_PER_MS / self.rate)))
        self._passed_us += duration_ms * US_PER_MS
        self.jumped_ms += duration_ms

    def boot(self) -> None:
        """Let the monotonic clock begin again."""
        self._boot_us = self._elapsed_us() - _UPTIME_AT_START_US
