"""The application's random numbers. `secrets`, uuid4() and SystemRandom draw from os.urandom().

Each module has a source of its own. So a module that draws only at its import or first use changes no other's numbers.
"""

import contextlib
import random
import uuid
from functools import partial
from typing import Any, ClassVar, Final

from trivet_client.recipes.shared.failures import CALLERS
from trivet_deploy.servers.simulated_host.machine import World
from trivet_deploy.testing.in_process.simulated import callers, real
from trivet_deploy.testing.in_process.simulated.stand_ins.likeness import function_like, pairs
from trivet_deploy.testing.in_process.simulated.stand_ins.patches import replace
from trivet_deploy.testing.in_process.simulated.turns import joined

_SEED: Final = random.Random.seed
_SEED_BYTES: Final = 32
# It marks the node of a UUID as random, and not the address of a network card.
_MULTICAST_BIT: Final = 1 << 40


class _Sources:
    seed = ""
    by_module: ClassVar[dict[str, random.Random]] = {}


def install(undo: contextlib.ExitStack, world: World) -> None:
    _Sources.seed = str(world.seed)
    undo.callback(_Sources.by_module.clear)
    # The recipes reuse their random IDs, and the next run of this seed draws the same ones again.
    CALLERS.forget()
    undo.callback(CALLERS.forget)
    undo.callback(random.setstate, random.getstate())
    random.setstate(world.random_for("application").getstate())
    replace(undo, random.Random, "seed", _seed)
    shared = random.random.__self__  # type: ignore[attr-defined]
    replace(undo, random, "seed", function_like(random.seed, partial(_seed, shared)))
    # uuid1() then reads time.time_ns(), not the system's library. The versions 1, 6 and 7 remember their last times.
    for name in [name for name in vars(uuid) if name in ("_generate_time_safe", "_node") or name.startswith("_last_")]:
        undo.callback(setattr, uuid, name, getattr(uuid, name))
        setattr(uuid, name, 0 if "counter" in name else None)
    _draw_node()


def vary(name: str) -> None:
    """Let os.urandom() depend on a name too, for the rest of this simulation."""
    _Sources.seed += f" {name}"
    _Sources.by_module.clear()
    _draw_node()


def _draw_node() -> None:
    vars(uuid)["_node"] = random.Random(f"{_Sources.seed} node").getrandbits(48) | _MULTICAST_BIT


def _urandom(size: int, /) -> bytes:
    if joined() is None or not isinstance(size, int) or size < 0:
        return real.urandom(size)
    module = callers.caller()
    if module not in _Sources.by_module:
        _Sources.by_module[module] = random.Random(f"{_Sources.seed} urandom {module}")
    return _Sources.by_module[module].randbytes(size)


def _seed(self: random.Random, a: Any = None, version: int = 2) -> None:
    _SEED(self, _urandom(_SEED_BYTES) if a is None else a, version)


REFERENCES: Final = pairs({real.urandom: _urandom})
