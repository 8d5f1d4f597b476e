"""The clocks of a simulated machine."""

from typing import Final

from trivet_deploy.servers.simulated_host.scheduler import Scheduler

# The time of day at which each simulation begins: 2030-01-01, in Unix microseconds.
START_US: Final = 1_893_456_000_000_000
_UPTIME_AT_START_US: Final = 60_000_000


class MachineClock:
    """The time of day is `offset_ms` ahead. Both clocks run at `rate`."""

    def __init__(self, scheduler: Scheduler) -> None:
        self.offset_ms = 0
        self.rate = 1.0
        self._scheduler = scheduler
        # A moment of the simulation, and the time that had passed on this machine until then.
        self._since_us = self._passed_us = 0
        self._boot_us = -_UPTIME_AT_START_US

    def _elapsed_us(self) -> int:
        return self._passed_us + int((self._scheduler.now_us - self._since_us) * self.rate)

    def unix_us(self) -> int:
        return START_US + self._elapsed_us() + self.offset_ms * 1000

    def monotonic_us(self) -> int:
        return self._elapsed_us() - self._boot_us

    def set_rate(self, rate: float) -> None:
        self._passed_us, self._since_us, self.rate = self._elapsed_us(), self._scheduler.now_us, rate

    def boot(self) -> None:
        """Let the monotonic clock begin again."""
        self._boot_us = self._elapsed_us() - _UPTIME_AT_START_US
