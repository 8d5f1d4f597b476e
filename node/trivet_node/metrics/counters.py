"""Counters of a node since its start, or since CONFIG RESETSTAT. (Redis: INFO stats, INFO errorstats.)"""

from array import array
from typing import Final, final

from mypy_extensions import i64

from trivet_wire.units import MS_PER_S

# Redis stops counting errors by code when there are this many codes: scripts can invent them.
_ERROR_CODES_MAX: Final = 128
_SAMPLES: Final = 16


@final
class Rate:
    """The growth of a counter per second, averaged over the last ticks. (Redis: trackInstantaneousMetric.)"""

    def __init__(self) -> None:
        # An array, because single new objects would keep memory that is otherwise free.
        self._samples: array[float] = array("d", [0.0] * _SAMPLES)
        self._next: int = 0
        self._last_ms: int = 0
        self._last_total: int = 0

    def sample(self, now_ms: int, total: int) -> None:
        elapsed_ms = now_ms - self._last_ms
        if self._last_ms and elapsed_ms > 0:
            self._samples[self._next] = max(0, total - self._last_total) * MS_PER_S / elapsed_ms
            self._next = (self._next + 1) % _SAMPLES
        self._last_ms = now_ms
        self._last_total = total

    def per_second(self) -> float:
        return sum(self._samples) / _SAMPLES


@final
class Stats:
    """Counters for INFO stats that no other object has."""

    def __init__(self) -> None:
        self.connections_received: i64 = 0
        self.connections_rejected: i64 = 0
        self.commands_processed: i64 = 0
        self.input_bytes: i64 = 0
        self.output_bytes: i64 = 0
        self.replication_input_bytes: i64 = 0
        self.replication_output_bytes: i64 = 0
        # Read and write calls on sockets of clients.
        self.reads: i64 = 0
        self.writes: i64 = 0
        # The rounds of the event loop that have served a socket, and their total time.
        self.bursts: i64 = 0
        self.burst_us: i64 = 0
        # Without the time of transactions and scripts, because their commands count.
        self.command_us: i64 = 0
        # Refusals by their reason in ACL LOG.
        self.denials: dict[str, int] = {"auth": 0, "command": 0, "key": 0, "channel": 0}
        self.error_replies: i64 = 0
        # Errors of commands from the replication stream. They mean that the data differs from the primary's.
        self.unexpected_errors: i64 = 0
        # Payloads of RESTORE.
        self.payloads_checked: i64 = 0
        self.errors: dict[bytes, int] = {}
        self.full_syncs: i64 = 0
        self.partial_syncs_accepted: i64 = 0
        self.partial_syncs_refused: i64 = 0
        # The total time of active expiry, and the number of cycles that reached their time limit.
        self.expire_cycle_us: i64 = 0
        self.expire_cycles_timed_out: i64 = 0
        # Started child processes, and for how long the last start has blocked the node.
        self.forks: i64 = 0
        self.latest_fork_us: i64 = 0
        self.output_buffer_limit_disconnections: i64 = 0
        self.query_buffer_limit_disconnections: i64 = 0
        # The calls of PUBLISH that were not an application's.
        self.sentinel_hellos: i64 = 0
        self.clients_evicted: i64 = 0
        self.keys_evicted: i64 = 0
        self.scripts_evicted: i64 = 0
        # For how long the data exceeded maxmemory, and since when they do; 0: they do not.
        self.memory_exceeded_us: i64 = 0
        self.memory_exceeded_since_us: i64 = 0
        self.command_rate: Rate = Rate()
        self.burst_rate: Rate = Rate()
        self.burst_us_rate: Rate = Rate()
        self.input_rate: Rate = Rate()
        self.output_rate: Rate = Rate()
        self.replication_input_rate: Rate = Rate()
        self.replication_output_rate: Rate = Rate()

    def count_error(self, text: bytes) -> None:
        """Count an error reply by its code, which is the first word of `text`."""
        self.error_replies += 1
        code = text.partition(b" ")[0]
        if code in self.errors or len(self.errors) < _ERROR_CODES_MAX:
            self.errors[code] = self.errors.get(code, 0) + 1

    def count_fork(self, duration_us: int) -> None:
        """Count the start of a child process. INFO calls it a fork, as in Redis."""
        self.forks += 1
        self.latest_fork_us = duration_us

    def sample(self, now_ms: int) -> None:
        """Update the rates."""
        self.command_rate.sample(now_ms, int(self.commands_processed))
        self.burst_rate.sample(now_ms, int(self.bursts))
        self.burst_us_rate.sample(now_ms, int(self.burst_us))
        self.input_rate.sample(now_ms, int(self.input_bytes))
        self.output_rate.sample(now_ms, int(self.output_bytes))
        self.replication_input_rate.sample(now_ms, int(self.replication_input_bytes))
        self.replication_output_rate.sample(now_ms, int(self.replication_output_bytes))
