"""Clocks for tests."""

from trivet_node.metrics.clock import Clock


class TickingClock(Clock):
    """Goes forward by `step_us` microseconds at each reading."""

    def __init__(self, step_us: int) -> None:
        super().__init__(1_700_000_000_000_000)
        self.step_us = step_us
        self.readings = 0

    def now_us(self) -> int:
        self.readings += 1
        self.time_us += self.step_us
        return self.time_us


class StillClock(Clock):
    """Follows the time of the keyspace, which is `lead_ms` ahead of the monotonic time. So a mix of the two shows."""

    def __init__(self, time_us: int, lead_ms: int) -> None:
        super().__init__(time_us)
        self.lead_ms = lead_ms

    def monotonic_ms(self) -> int:
        return self.time_us // 1000 - self.lead_ms

    def monotonic_at(self, now_ms: int) -> int:
        return now_ms - self.lead_ms
