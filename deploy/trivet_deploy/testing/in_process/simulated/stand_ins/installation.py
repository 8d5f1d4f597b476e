"""Puts all stand-ins in place, and takes them away."""

import contextlib
import gc
from collections.abc import Collection, Iterator
from typing import Final

from trivet_client.simulation import calls_checked
from trivet_deploy.servers.simulated_host.machine import World
from trivet_deploy.testing.in_process.clients import ClientSockets
from trivet_deploy.testing.in_process.simulated.stand_ins import (
    alarms,
    clocks,
    locks,
    on_trio,
    polling,
    randomness,
    sockets,
    threads,
)
from trivet_deploy.testing.in_process.simulated.stand_ins.holders import Holders
from trivet_deploy.testing.in_process.simulated.stand_ins.patches import References
from trivet_deploy.testing.in_process.simulated.turns import Turns

_REFERENCES: Final = References(
    [*alarms.REFERENCES, *clocks.REFERENCES, *locks.REFERENCES, *polling.REFERENCES, *randomness.REFERENCES],
    locks.WRAPPERS,
    locks.UNWRAPPERS,
)
_HOLDERS: Final = Holders(clocks.REFERENCES, locks.WRAPPERS, locks.UNWRAPPERS)


@contextlib.contextmanager
def installed(turns: Turns, world: World, clients: ClientSockets, ports: Collection[int]) -> Iterator[None]:
    """`ports` will have those of the simulated servers, also of dead ones. Raises LocalServerError."""
    with contextlib.ExitStack() as undo:
        polling.install(undo)
        clocks.install(undo)
        alarms.install(undo)
        randomness.install(undo, world)
        sockets.install(undo, clients, ports)
        on_trio.install(undo, world)
        locks.install(undo)
        threads.install(undo)
        undo.enter_context(calls_checked(lambda: turns.processes.connecting(turns.process())))
        _REFERENCES.install(undo)
        _HOLDERS.install(undo)
        if gc.isenabled():
            gc.disable()
            undo.callback(gc.enable)
            turns.collects = True
        Turns.current = turns
        undo.callback(turns.end)
        yield
