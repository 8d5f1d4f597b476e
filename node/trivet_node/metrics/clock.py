"""The clock that measures commands. That of a running node is in shell/clock.py."""

from mypy_extensions import i64, mypyc_attr

from trivet_wire.units import US_PER_MS


@mypyc_attr(allow_interpreted_subclasses=True)
class Clock:
    """A clock that stands still. Tests set `time_us`, in Unix microseconds."""

    def __init__(self, time_us: int = 0) -> None:
        self.time_us: i64 = time_us

    def now_us(self) -> i64:
        """Return the time of day in Unix microseconds."""
        return self.time_us

    def now_ms(self) -> i64:
        """Return the time of day in Unix milliseconds. Commands see `Keyspace.now_ms`, which stands still for them."""
        return self.now_us() // US_PER_MS

    def monotonic_ms(self) -> int:
        """Return the milliseconds since any fixed moment. Setting the system's time does not change them."""
        return int(self.time_us) // US_PER_MS

    def lap_us(self) -> i64:
        """Return microseconds for a statistic of durations. Unlike now_us(), this never lets simulated time pass."""
        return self.monotonic_ms() * US_PER_MS

    def updated_ms(self, earlier_ms: i64) -> i64:
        """Return the present time in Unix milliseconds. For a clock that stands still, it is still `earlier_ms`."""
        return earlier_ms

    def monotonic_at(self, now_ms: i64) -> int:
        """Return the monotonic time. A clock that stands still has only `now_ms`, the time of day of its caller."""
        return int(now_ms)
