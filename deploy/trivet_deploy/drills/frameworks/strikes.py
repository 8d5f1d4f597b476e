"""The faults of the drill. The functions block, and raise LocalServerError."""

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from trivet_deploy.errors import LocalServerError
from trivet_deploy.testing.standalone import LocalSentinels

_FAULTS: Final[Mapping[str, Callable[[LocalSentinels], contextlib.AbstractContextManager[object]]]] = {
    "kill": LocalSentinels.primary_killed,
    "pause": LocalSentinels.primary_paused,
    "partition": lambda servers: servers.partitioned(servers.primary),
}
KINDS: Final = tuple(_FAULTS)
_FAILOVER_MAX_S: Final = 60.0
_POLL_INTERVAL_S: Final = 0.1
# For so long the former primary stays away after the failover.
_ABSENCE_S: Final = 1.0
_LOSS_WINDOW_S: Final = 0.4
_LOSS_ATTEMPTS: Final = 150


def replace_primary(servers: LocalSentinels, kind: str) -> float:
    """Let the primary fail until the sentinels name another, then heal all. Return the seconds until they did."""
    former = servers.primary.port
    with _FAULTS[kind](servers):
        started_s = time.monotonic()
        while servers.primary.port == former:
            if time.monotonic() - started_s > _FAILOVER_MAX_S:
                raise LocalServerError(f"no failover within {_FAILOVER_MAX_S:g} s after a {kind} of the primary")
            time.sleep(_POLL_INTERVAL_S)
        taken_s = time.monotonic() - started_s
        time.sleep(_ABSENCE_S)
    return taken_s


def lose_reply(servers: LocalSentinels, commands: Iterator[str]) -> None:
    """Lose one reply to the next of the `commands`. If no client sends that for a moment, try the one after it."""
    for _ in range(_LOSS_ATTEMPTS):
        with contextlib.suppress(LocalServerError):
            with servers.reply_lost(next(commands)):
                time.sleep(_LOSS_WINDOW_S)
            return
    raise LocalServerError("no reply could be lost, because the programs send no more jobs")
