"""What a seed draws. Sizes are small, because features meet as well among 20 tasks as among 1,000."""

import random

from attrs import Factory, frozen

from trivet_client import NearCache

# The first value of each option is its default.
OPTIONS = {
    "fail_fast": (False, True),
    "fail_fast_after_s": (1.0, 0.2),
    "max_connections_per_node": (1024, 1024, 4, 8),
    "max_waiting_calls": (100_000,) * 5 + (3,),
    "response_timeout_s": (5.0, 5.0, 1.5),
    "health_check_interval_s": (0, 0, 0, 0.3),
    "read_from_replicas": (False, False, True),
    "near_cache": (None, None, NearCache()),
}
# Each activity with its possible numbers of tasks.
ACTIVITIES = {
    "callers": (1, 3),
    "lockers": (3, 6),
    "waiters": (3, 10),
    "workers": (2, 4),
    "producers": (5, 20),
    "subscribers": (2, 6),
    "loaders": (2, 5),
    "readers": (3, 12),
    "blockers": (2, 6),
}
_OF_CLIENTS = ("stall", "stall", "silence", "cut")
_OF_REPLICAS = ("lag", "kill", "handover")
FAULTS = {
    "server": _OF_CLIENTS,
    "sentinels": (*_OF_CLIENTS, *_OF_REPLICAS),
    "cluster": (*_OF_CLIENTS, *_OF_REPLICAS, "slot_move"),
}
SMALL_BYTES = 10


@frozen
class Fault:
    kind: str
    # Counted from the start of the run, or from the end of the fault before.
    after_s: float
    duration_s: float


@frozen(kw_only=True)
class Plan:
    """The defaults describe a plain client of one healthy server, so a scenario names only what matters to it."""

    shell: str = "asyncio"
    servers: str = "server"
    sync: bool = False
    # A fault that is shorter than this causes no failover.
    down_after_s: float = 5
    options: dict = Factory(dict)
    # The argument `replicas` of the recipes.
    replicas: int | None = None
    activities: dict = Factory(dict)
    job_bytes: int = SMALL_BYTES
    message_bytes: int = SMALL_BYTES
    # The position of a job that is too large for the server among the jobs of the producers, from 0 to 1.
    oversized_at: float | None = None
    # Whether one of these jobs is almost too large.
    has_large_job: bool = False
    # The share of calls that are cancelled.
    cancel_share: float = 0
    # For how long the application blocks each turn of the event loop.
    turn_s: float = 0
    # The delay of each request and each reply.
    delay_s: float = 0
    # The share of writes to a socket that arrive in two pieces.
    split_share: float = 0
    has_tls_records: bool = False
    faults: tuple[Fault, ...] = ()


def draw_plan(seed):
    rng = random.Random(f"combination {seed}")
    shell = rng.choice(("asyncio", "trio") * 3 + ("sync",))
    # A thread has no event loop to block, and cannot be cancelled.
    is_async = shell != "sync"
    servers = rng.choice(("server", "server", "sentinels", "sentinels", "cluster"))
    options = {name: value for name, values in OPTIONS.items() if (value := rng.choice(values)) != values[0]}
    if "near_cache" not in options and rng.random() < 0.2:
        options["protocol"] = 2
    names = rng.sample(list(ACTIVITIES), rng.choice((2, 2, 3, 3)))
    return Plan(
        shell=shell,
        servers=servers,
        # A synchronous cluster takes five times as long to start as other servers.
        sync=rng.random() < {"server": 0, "sentinels": 0.25, "cluster": 0.1}[servers],
        down_after_s=rng.choice((1, 5)),
        options=options,
        replicas=None if servers == "server" else rng.choice((None, None, None, 1, 0)),
        activities={name: rng.choice(ACTIVITIES[name]) for name in names},
        job_bytes=rng.choice((SMALL_BYTES, SMALL_BYTES, 60_000)),
        message_bytes=rng.choice((SMALL_BYTES, 50_000)),
        oversized_at=rng.choice((None, None, 0, rng.random())),
        has_large_job=rng.random() < 0.5,
        cancel_share=rng.choice((0, 0.2, 0.5)) * is_async,
        turn_s=rng.choice((0, 0, 0, 0.05, 0.1)) * is_async,
        delay_s=rng.choice((0, 0, 0.002, 0.02, 0.1)),
        split_share=rng.choice((0, 0.1, 0.5)),
        has_tls_records=rng.random() < 0.3,
        faults=tuple(_draw_fault(rng, servers) for _ in range(rng.choice((0, 0, 0, 1, 1, 1, 2)))),
    )


def _draw_fault(rng, servers):
    # Tasks act at multiples of half a second, so a fault just after such a moment finds requests under way.
    after_s = rng.choice((0.5, 1, 1.5)) + rng.choice((-0.1, rng.uniform(0, 0.003), rng.uniform(0, 0.3)))
    return Fault(rng.choice(FAULTS[servers]), round(after_s, 4), rng.choice((0.05, 0.7, 2, 3.5)))
