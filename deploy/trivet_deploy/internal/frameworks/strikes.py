"""The faults of the drill. The functions block, and raise LocalServerError."""

import contextlib
import itertools
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.testing.servers import failing_as
from trivet_deploy.testing.standalone import LocalSentinels
from trivet_wire.units import MS_PER_S

_FAULTS: Final[Mapping[str, Callable[[LocalSentinels], contextlib.AbstractContextManager[object]]]] = {
    "kill": LocalSentinels.primary_killed,
    "pause": LocalSentinels.primary_paused,
    "partition": lambda servers: servers.partitioned(servers.primary),
}
KINDS: Final = tuple(_FAULTS)
# The sentinels wait so long for a silent primary: usually, and in an outage.
DOWN_AFTER_MS: Final = 1000
OUTAGE_S: Final = 15
_FAILOVER_MAX_S: Final = 60.0
_POLL_INTERVAL_S: Final = 0.1
# For so long the former primary stays away after the failover.
_ABSENCE_S: Final = 1.0
_LOSS_WINDOW_S: Final = 0.4
_LOSS_ATTEMPTS: Final = 150


@attrs.define
class Struck:
    """The faults that have taken effect.

    failovers     by kind of fault, how often the sentinels have replaced the primary
    failovers_s   the time from each fault until most sentinels named a new primary
    lost_replies  by command, how often it has run and its reply was dropped
    outages       as `failovers`, with sentinels that wait for OUTAGE_S
    restarts_s    the time from each SIGTERM of the proxy until its successor knew the primary
    """

    failovers: Counter[str] = attrs.field(factory=Counter)
    failovers_s: list[float] = attrs.field(factory=list)
    lost_replies: Counter[str] = attrs.field(factory=Counter)
    outages: Counter[str] = attrs.field(factory=Counter)
    outages_s: list[float] = attrs.field(factory=list)
    restarts_s: list[float] = attrs.field(factory=list)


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


def cause_outage(servers: LocalSentinels, kind: str) -> float:
    """As replace_primary(), but the sentinels take OUTAGE_S to notice the fault."""
    _set_down_after(servers, OUTAGE_S * MS_PER_S)
    taken_s = replace_primary(servers, kind)
    _set_down_after(servers, DOWN_AFTER_MS)
    return taken_s


def _set_down_after(servers: LocalSentinels, milliseconds: int) -> None:
    for sentinel in (server for server in servers.servers if server.is_sentinel):
        with failing_as(f"cannot configure {sentinel.name}"):
            sentinel.call("SENTINEL", "SET", servers.service_name, "down-after-milliseconds", milliseconds)


def restart_proxy(servers: LocalSentinels) -> float:
    """Return the seconds that the restart took."""
    started_s = time.monotonic()
    servers.restart_proxy()
    return time.monotonic() - started_s


def lose_reply(servers: LocalSentinels, commands: Iterator[str]) -> str:
    """Lose one reply to the first of the `commands` that a client runs within a moment. Return that command."""
    for command in itertools.islice(commands, _LOSS_ATTEMPTS):
        with contextlib.suppress(LocalServerError):
            with servers.reply_lost(command):
                time.sleep(_LOSS_WINDOW_S)
            return command
    raise LocalServerError("no reply could be lost, because the programs send no more jobs")
