"""Record how long a command took: in its statistics, the slow log and the latency monitor.

The duration of a blocked command is the time before it blocked plus the time to serve it. A command whose wait times
out is not logged. (Redis: server.c call(), slowlogPushCurrentCommand; blocked.c updateStatsOnUnblock.)
"""

from mypy_extensions import i64

from trivet_node.clients.blocking import Wait
from trivet_node.clients.client import BLOCKED, Client
from trivet_node.command import FAST, SKIP_SLOWLOG, Command
from trivet_node.metrics import latency
from trivet_node.metrics.slowlog import SlowEntry
from trivet_node.server.monitoring.redaction import redacted
from trivet_node.server.state import Server
from trivet_wire.units import US_PER_S


def add_time(server: Server, command: Command, duration_us: i64) -> None:
    command.microseconds += duration_us
    if not command.runs_others:
        server.stats.command_us += duration_us


def record_duration(server: Server, client: Client, command: Command, arguments: list[bytes], duration_us: i64) -> None:
    """Record the duration of a command that has just run, or has just blocked its client."""
    add_time(server, command, duration_us)
    stopwatch = server.stopwatch
    if client.flags & BLOCKED != 0:
        _record_on_wait(server, client, arguments, duration_us)
    elif stopwatch.fills_histograms:
        command.durations.record(duration_us)
    if duration_us >= stopwatch.threshold_us:
        stopwatch.record_event(latency.FAST_COMMAND if command.flags & FAST != 0 else latency.COMMAND, duration_us)
        if client.flags & BLOCKED == 0:
            _log_if_slow(server, client, command, arguments, duration_us)


def record_unblocked(server: Server, wait: Wait, serving_us: i64, failed: bool) -> None:
    """Record the end of a blocked command that another command has served.

    `serving_us` is the time that serving took. `failed`: the reply is an error.
    """
    command = wait.client.last_command
    if command is None:
        return
    if failed:
        command.failed_calls += 1
    stopwatch = server.stopwatch
    if not stopwatch.is_enabled:
        return
    duration_us = wait.duration_us + serving_us
    add_time(server, command, serving_us)
    if stopwatch.fills_histograms:
        command.durations.record(duration_us)
    if duration_us >= stopwatch.threshold_us:
        _log_if_slow(server, wait.client, command, wait.arguments, duration_us)
        stopwatch.record_event(latency.UNBLOCKING, serving_us)


def _record_on_wait(server: Server, client: Client, arguments: list[bytes], duration_us: i64) -> None:
    wait = server.blocking.wait_of(client.id)
    if wait is not None:
        wait.arguments = arguments
        wait.duration_us = duration_us


def _log_if_slow(server: Server, client: Client, command: Command, arguments: list[bytes], duration_us: i64) -> None:
    stopwatch = server.stopwatch
    if duration_us < stopwatch.slow_log_us or command.flags & SKIP_SLOWLOG != 0:
        return
    now_s = int(stopwatch.clock.now_us()) // US_PER_S
    shown = redacted(command, arguments)
    entry = SlowEntry(now_s, int(duration_us), shown, address=client.address, name=client.name)
    stopwatch.slow_log.add(entry, server.config.slowlog_max_len)
