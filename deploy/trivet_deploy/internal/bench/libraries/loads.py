"""The list of loads. This module imports none of the libraries."""

from collections.abc import Callable, Sequence
from importlib.util import find_spec
from typing import Final

import attrs

from trivet_deploy.internal.bench.errors import BenchError

# Does this many jobs or requests.
Work = Callable[[int], None]


@attrs.frozen
class Load:
    """`function` is `module:name` in this package. A round has `count` jobs or requests. `needs` are modules.

    The training of a tuned build does not run a load that `is_held_out`. Its figures show what other programs gain.
    """

    name: str
    function: str
    count: int
    needs: tuple[str, ...] = ()
    is_held_out: bool = False


LIBRARIES: Final = (
    Load("BullMQ", "queues:bullmq_jobs", 300, ("bullmq",)),
    Load("Celery", "queues:celery_tasks", 100, ("celery", "redis")),
    Load("rq", "queues:rq_jobs", 24, ("rq",), is_held_out=True),
    Load("dramatiq", "queues:dramatiq_messages", 400, ("dramatiq", "redis"), is_held_out=True),
    Load("limits", "web:rate_limits", 1200, ("limits", "redis")),
    Load("django-cacheops", "web:cached_queries", 300, ("cacheops",), is_held_out=True),
    Load("Django sessions", "web:sessions", 300, ("django", "redis")),
    Load("Django sessions, new connections", "web:sessions_on_new_connections", 200, ("django", "redis")),
    Load("Trivet's recipes", "web:recipes", 120),
)
HANDSHAKES: Final = (
    Load("handshake", "handshakes:resp2", 400),
    Load("handshake, RESP3", "handshakes:resp3", 400),
    Load("handshake, AUTH and SETNAME", "handshakes:auth_and_setname", 400),
    Load("handshake, all in HELLO 3", "handshakes:all_in_hello", 400),
)


def require_libraries(loads: Sequence[Load]) -> None:
    """Raise BenchError if a library of these loads is not installed."""
    if missing := sorted({module for load in loads for module in load.needs if find_spec(module) is None}):
        raise BenchError(f"not installed: {', '.join(missing)}. pip install 'trivet[libraries]' installs all")


def expect(what: str, found: object, expected: object) -> None:
    """Raise BenchError unless a result of a library is the expected one."""
    if found != expected:
        raise BenchError(f"{what}: expected {expected!r}, found {found!r}")
