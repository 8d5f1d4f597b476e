"""The application's clocks. The time of day is that of the servers. The monotonic clocks go on from their real values.

Event loops and deadlines from before the simulation depend on that. Their readings lie on a grid of binary fractions,
so that sums and differences round alike in every run.
"""

import contextlib
import math
import time
from typing import Final

import time_machine

from trivet_client import clock
from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.simulated_host.clock import START_US
from trivet_deploy.testing.in_process.simulated import callers, real
from trivet_deploy.testing.in_process.simulated.stand_ins.likeness import pairs
from trivet_deploy.testing.in_process.simulated.turns import Ended, Turns, joined
from trivet_deploy.testing.in_process.simulated.waits import Kind, never
from trivet_wire.units import US_PER_S

_GRID: Final = 2**20
_NS_PER_US: Final = 1000
_NS_PER_S: Final = 10**9
# A loop of sleep(0) must see time pass too.
_SHORTEST_SLEEP_S: Final = 0.0001


class _Origins:
    """What the clocks show at the start of the simulation."""

    monotonic_s = perf_counter_s = client_s = 0.0


def install(undo: contextlib.ExitStack) -> None:
    _Origins.monotonic_s, _Origins.perf_counter_s, _Origins.client_s = (
        math.ceil(read() * _GRID) / _GRID for read in (real.monotonic, real.perf_counter, clock.monotonic)
    )
    undo.enter_context(clock.simulated(_client_s))
    try:
        traveller = undo.enter_context(time_machine.travel(START_US / US_PER_S, tick=False))
    except RuntimeError as error:
        raise LocalServerError(f"a simulation has its own time, so it cannot start in frozen time: {error}") from None
    traveller.time_ns = _time_ns  # type: ignore[method-assign]


def _elapsed_us() -> int | None:
    if (turns := joined()) is None:
        return None
    # The level of a logger must not change the run.
    if callers.caller() != "logging":
        turns.look()
    return turns.timeline.scheduler.now_us


def _seconds(origin_s: float) -> float | None:
    elapsed_us = _elapsed_us()
    return None if elapsed_us is None else origin_s + elapsed_us * _GRID // US_PER_S / _GRID


def _nanoseconds(origin_s: float) -> int | None:
    elapsed_us = _elapsed_us()
    return None if elapsed_us is None else int(origin_s * _NS_PER_S) + elapsed_us * _NS_PER_US


def _client_s() -> float | None:
    return _seconds(_Origins.client_s)


def _time_ns() -> int:
    if (elapsed_us := _elapsed_us()) is not None:
        turns = Turns.current
        offset_us = 0 if turns is None else turns.processes.offset_us(turns.process())
        return (START_US + elapsed_us + offset_us) * _NS_PER_US
    try:
        return time_machine.escape_hatch.time.time_ns()
    except ValueError:
        # Another thread has ended the simulation during this call.
        return time.time_ns()


def _monotonic() -> float:
    return _seconds(_Origins.monotonic_s) or real.monotonic()


def _monotonic_ns() -> int:
    return _nanoseconds(_Origins.monotonic_s) or real.monotonic_ns()


def _perf_counter() -> float:
    return _seconds(_Origins.perf_counter_s) or real.perf_counter()


def _perf_counter_ns() -> int:
    return _nanoseconds(_Origins.perf_counter_s) or real.perf_counter_ns()


def _sleep(seconds: float) -> None:
    turns: Turns | None = joined()
    # The real function raises the errors for bad arguments.
    if turns is None or not isinstance(seconds, int | float) or not 0 <= seconds < math.inf:
        real.sleep(seconds)
        return
    try:
        turns.wait(Kind.SLEEP, never, max(seconds, _SHORTEST_SLEEP_S))
    except Ended as end:
        real.sleep(end.left_s or 0)


REFERENCES: Final = pairs(
    {
        real.monotonic: _monotonic,
        real.monotonic_ns: _monotonic_ns,
        real.perf_counter: _perf_counter,
        real.perf_counter_ns: _perf_counter_ns,
        real.sleep: _sleep,
    }
)
