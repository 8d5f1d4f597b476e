"""The counters of a sentinel for INFO stats, and their rates."""

from collections import Counter, deque
from typing import Final

import attrs

from trivet_wire.units import MS_PER_S

_SAMPLE_PERIOD_MS: Final = 100
_SAMPLES: Final = 16


@attrs.define
class Totals:
    """The counters that have a rate. A step is one event or request with its effects."""

    commands: int = 0
    input_bytes: int = 0
    output_bytes: int = 0
    steps: int = 0
    step_ms: int = 0


@attrs.define
class Stats:
    totals: Totals = attrs.field(factory=Totals)
    connections_received: int = 0
    connections_rejected: int = 0
    reads: int = 0
    writes: int = 0
    command_ms: int = 0
    # The error replies to clients that are gone.
    earlier_errors: int = 0
    output_limit_disconnections: int = 0
    # Refusals by their reason in ACL LOG.
    denials: Counter[str] = attrs.field(factory=Counter)
    _samples: deque[tuple[int, Totals]] = attrs.field(factory=lambda: deque(maxlen=_SAMPLES))

    def count_step(self, begin_ms: int, end_ms: int) -> None:
        self.totals.steps += 1
        self.totals.step_ms += end_ms - begin_ms
        if not self._samples or end_ms - self._samples[-1][0] >= _SAMPLE_PERIOD_MS:
            self._samples.append((end_ms, attrs.evolve(self.totals)))

    def per_second(self, counter: str, now_ms: int) -> float:
        """Return how fast a field of Totals has grown since the oldest sample."""
        if not self._samples:
            return 0.0
        then_ms, then = self._samples[0]
        growth: int = getattr(self.totals, counter) - getattr(then, counter)
        return growth * MS_PER_S / max(now_ms - then_ms, _SAMPLE_PERIOD_MS)
