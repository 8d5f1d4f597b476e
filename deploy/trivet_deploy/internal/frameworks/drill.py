"""Runs the programs of some frameworks on one kind of servers, through failovers, lost replies and outages.

Restarts of the proxy come last. A restart closes the programs' connections, so errors are expected from then on, and
counted apart. Jobs must still run exactly once.

The functions that cause a single fault block, and raise LocalServerError.
The frameworks' workers have the default settings, except for the number of processes.
"""

import contextlib
import importlib.machinery
import importlib.util
import itertools
import os
import random
import re
import shlex
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import attrs
import trio

from trivet_deploy.drills.application.shell import run_in_shell
from trivet_deploy.errors import LocalServerError
from trivet_deploy.internal.frameworks import ledger
from trivet_deploy.testing.servers import failing_as
from trivet_deploy.testing.standalone import LocalSentinels
from trivet_wire.failures import unwrap_group
from trivet_wire.units import MS_PER_S

PROGRAMS: Final = f"{__package__}.programs"
_FAULTS: Final[Mapping[str, Callable[[LocalSentinels], contextlib.AbstractContextManager[object]]]] = {
    "kill": LocalSentinels.primary_killed,
    "pause": LocalSentinels.primary_paused,
    "partition": lambda servers: servers.partitioned(servers.primary),
}
KINDS: Final = tuple(_FAULTS)
# After a kill, the sentinels of a synchronous shard do not wait.
_SILENT_KINDS: Final = ("pause", "partition")
# The sentinels wait so long for a silent primary: usually, and in an outage.
DOWN_AFTER_MS: Final = 1000
OUTAGE_S: Final = 15
_FAILOVER_MAX_S: Final = 60.0
_FAILOVER_POLL_S: Final = 0.1
# For so long the former primary stays away after the failover.
_ABSENCE_S: Final = 1.0
_LOSS_WINDOW_S: Final = 0.4
_LOSS_ATTEMPTS: Final = 150
REPLIES_PER_FAULT: Final = 5
_START_TIMEOUT_S: Final = 120.0
_STOP_TIMEOUT_S: Final = 60.0
# A job counts as lost when no other has run for so long. A job that runs twice gets the shorter time to show.
_DRAINED_S: Final = 10.0
_SETTLED_S: Final = 2.0
_POLL_INTERVAL_S: Final = 0.2
# A worker that has lost its connection needs some seconds to come back.
_RECOVERY_S: Final = 40.0
_LINES_IN_ERROR: Final = 20
_COMPLAINT: Final = re.compile(r"Error\b|\b(?:ERROR|CRITICAL)\b|(?i:connection.* lost|could not connect)")


@attrs.frozen
class Framework:
    """A framework and its program.

    package     what must be installed
    worker      the arguments of `python -m` that start a worker, with `{}` for the program; empty if there is none
    commands    those by which it sends and fetches jobs. The drill loses their replies
    directory   has the package and its own redis-py, if these are not in this environment
    """

    name: str
    package: str
    worker: str
    commands: tuple[str, ...]
    directory: Path | None = None

    @property
    def program(self) -> str:
        return f"{PROGRAMS}.with_{self.name.replace('-', '_')}"

    @property
    def is_installed(self) -> bool:
        if self.directory is not None:
            return importlib.machinery.PathFinder.find_spec(self.package, [str(self.directory)]) is not None
        return all(importlib.util.find_spec(package) for package in (self.package, "redis"))


_CELERY_WORKER: Final = "celery -A {} worker --concurrency 1"
FRAMEWORKS: Final = {
    framework.name: framework
    for framework in (
        Framework("celery", "celery", _CELERY_WORKER, ("LPUSH", "BRPOP")),
        Framework("rq", "rq", "rq.cli worker -c {}", ("RPUSH", "BLMOVE")),
        Framework("dramatiq", "dramatiq", "dramatiq {} --processes 1", ("EVALSHA",)),
        Framework("huey", "huey", "huey.bin.huey_consumer {}.huey", ("LPUSH", "BRPOP")),
        Framework("django", "django", "", ("SET",)),
        # Its caller waits for messages of pub/sub.
        Framework("celery-results", "celery", _CELERY_WORKER, ("LPUSH", "BRPOP", "PUBLISH")),
        Framework("arq", "arq", "arq {}.WORKER", ("WATCH", "EXISTS", "PSETEX")),
    )
}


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
            time.sleep(_FAILOVER_POLL_S)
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


@attrs.frozen
class Setup:
    """Servers with a primary, a replica and three sentinels. Without a proxy, programs ask the sentinels."""

    title: str
    server: str
    has_proxy: bool

    def new_servers(self) -> LocalSentinels:
        is_sync = self.server == "trivet"
        return LocalSentinels(down_after_ms=DOWN_AFTER_MS, server=self.server, sync=is_sync, proxy=self.has_proxy)


# By the names of the targets of other drills.
SETUPS: Final = {
    "no-cluster": Setup("Trivet with sync and its proxy; the programs have only a URL", "trivet", has_proxy=True),
    "redis": Setup("Redis with its sentinels; the programs retry for 30 s", "redis-server", has_proxy=False),
}


@attrs.frozen
class FaultCounts:
    """The numbers of quick failovers, of those that take OUTAGE_S, and of restarts of the proxy."""

    faults: int
    outages: int
    restarts: int


@attrs.frozen
class Result:
    """What one framework has noticed. `complaints` are the lines about errors in its worker's log, and its exits.

    They and `tally.errors` end at the first restart of the proxy. `restart_errors` are the later ones of both kinds.
    """

    framework: str
    tally: ledger.Tally
    complaints: Sequence[str]
    restart_errors: Sequence[str] = ()

    @property
    def passed(self) -> bool:
        return not (self.tally.errors or self.tally.lost or self.tally.repeated or self.complaints)


@attrs.frozen
class Outcome:
    setup: Setup
    results: Sequence[Result]
    struck: Struck
    proxy_info: Mapping[str, str]

    @property
    def passed(self) -> bool:
        return all(result.passed for result in self.results)


class _Application:
    """The caller and the worker of one framework."""

    def __init__(self, framework: Framework, folder: Path, variables: Mapping[str, str]) -> None:
        self.framework = framework
        self._ledger = folder / f"{framework.name}.ledger"
        self._ledger.touch()
        self._variables = {**variables, ledger.VARIABLE: str(self._ledger)}
        if framework.directory is not None:
            paths = (str(framework.directory), os.environ.get("PYTHONPATH"))
            self._variables["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
        self._output: list[str] = []
        self._complaints: list[str] = []
        # The numbers of failed calls and of complaints at the first restart of the proxy.
        self._before_restarts: tuple[int, int] | None = None
        self._has_stopped = trio.Event()

    def tally(self) -> ledger.Tally:
        return ledger.read(self._ledger)

    def result(self) -> Result:
        tally, complaints = self.tally(), self._complaints
        failed, complained = self._before_restarts or (len(tally.errors), len(complaints))
        later = [*tally.errors[failed:], *complaints[complained:]]
        tally.errors = tally.errors[:failed]
        stuck = [] if self._has_stopped.is_set() else [f"the last call has not returned within {_STOP_TIMEOUT_S:g} s"]
        return Result(self.framework.name, tally, [*stuck, *complaints[:complained]], later)

    def expect_errors(self) -> None:
        """Count all further errors as those of restarts."""
        self._before_restarts = self._before_restarts or (len(self.tally().errors), len(self._complaints))

    async def run_worker(self) -> None:
        """Start the worker again whenever it exits, as a supervisor would."""
        while self.framework.worker:
            status = await self._run(self.framework.worker.format(self.framework.program))
            self._complaints.append(f"the worker has exited with status {status}")
            await trio.sleep(_POLL_INTERVAL_S)

    async def run_caller(self) -> None:
        if status := await self._run(f"{PROGRAMS}.caller {self.framework.program}"):
            raise self._failure(f"has ended with status {status}")
        self._has_stopped.set()

    async def wait_until_working(self) -> None:
        with trio.move_on_after(_START_TIMEOUT_S):
            while not self.tally().runs:  # noqa: ASYNC110 (other processes write the file)
                await trio.sleep(_POLL_INTERVAL_S)
            return
        raise self._failure(f"has run no job within {_START_TIMEOUT_S:g} s")

    async def wait_until_recovered(self) -> None:
        """Wait until a job has run that was sent after now, for at most _RECOVERY_S."""
        # The call with the next number may be running already.
        number = self.tally().calls + 1
        with trio.move_on_after(_RECOVERY_S):
            while max(self.tally().runs) < number:  # noqa: ASYNC110 (other processes write the file)
                await trio.sleep(_POLL_INTERVAL_S)

    async def finish(self) -> None:
        """Stop the caller, and wait until the worker has nothing more to do."""
        self._ledger.with_suffix(ledger.STOP).touch()
        with trio.move_on_after(_STOP_TIMEOUT_S):
            await self._has_stopped.wait()
        tally, changed_s = self.tally(), trio.current_time()
        while trio.current_time() - changed_s < (_DRAINED_S if tally.lost else _SETTLED_S):
            await trio.sleep(_POLL_INTERVAL_S)
            if (latest := self.tally()) != tally:
                tally, changed_s = latest, trio.current_time()

    async def _run(self, arguments: str) -> int:
        command = f"{shlex.quote(sys.executable)} -m {arguments}"
        async with run_in_shell(command, self._variables, self._add_line) as running:
            return await running.wait()

    def _add_line(self, line: str) -> None:
        self._output.append(line)
        if _COMPLAINT.search(line):
            self._complaints.append(line)

    def _failure(self, what: str) -> LocalServerError:
        lines = [*self.tally().errors[-1:], *self._output[-_LINES_IN_ERROR:]]
        return LocalServerError("\n".join([f"the program for {self.framework.name} {what}", *lines]))


async def run_drill(
    setup: Setup, frameworks: Sequence[Framework], plan: FaultCounts, seed: int, show: Callable[[str], None]
) -> Outcome:
    """Cause the faults of `plan`, except restarts if `setup` has no proxy. Raises LocalServerError."""
    with tempfile.TemporaryDirectory(prefix="trivet-frameworks-") as folder, unwrap_group(LocalServerError):
        async with setup.new_servers() as servers, trio.open_nursery() as programs:
            applications = [
                _Application(framework, Path(folder), _variables(setup, servers, database))
                for database, framework in enumerate(frameworks)
            ]
            for application in applications:
                programs.start_soon(application.run_worker)
                programs.start_soon(application.run_caller)
            for application in applications:
                await application.wait_until_working()
            rng = random.Random(seed)
            struck = await _strike(servers, frameworks, plan.faults, rng, show)
            for number, kind in enumerate(itertools.islice(_kinds(rng, _SILENT_KINDS), plan.outages), 1):
                struck.outages_s.append(await trio.to_thread.run_sync(cause_outage, servers, kind))
                struck.outages[kind] += 1
                show(f"outage {number} of {plan.outages}: {kind}, a new primary after {struck.outages_s[-1]:.1f} s")
                await _wait_until_recovered(applications)
            # A restart clears the counters.
            info = await trio.to_thread.run_sync(servers.proxy_info) if setup.has_proxy else {}
            if setup.has_proxy:
                struck.restarts_s = await _restart_proxy(servers, applications, plan.restarts, show)
            async with trio.open_nursery() as finishing:
                for application in applications:
                    finishing.start_soon(application.finish)
            results = [application.result() for application in applications]
            programs.cancel_scope.cancel()
    return Outcome(setup, results, struck, info)


async def _strike(
    servers: LocalSentinels,
    frameworks: Sequence[Framework],
    faults: int,
    rng: random.Random,
    show: Callable[[str], None],
) -> Struck:
    """All kinds of faults, and all commands, take turns."""
    names = sorted({command for framework in frameworks for command in framework.commands})
    commands = itertools.cycle(rng.sample(names, len(names)))
    struck = Struck()
    for number, kind in enumerate(itertools.islice(_kinds(rng), faults), 1):
        struck.failovers_s.append(await trio.to_thread.run_sync(replace_primary, servers, kind))
        struck.failovers[kind] += 1
        for _ in range(REPLIES_PER_FAULT):
            struck.lost_replies[await trio.to_thread.run_sync(lose_reply, servers, commands)] += 1
        show(f"{number} of {faults}: {kind}, a new primary after {struck.failovers_s[-1]:.1f} s")
    return struck


def _kinds(rng: random.Random, kinds: Sequence[str] = KINDS) -> Iterator[str]:
    return itertools.cycle(rng.sample(kinds, len(kinds)))


async def _restart_proxy(
    servers: LocalSentinels, applications: Sequence[_Application], restarts: int, show: Callable[[str], None]
) -> list[float]:
    """Return the seconds that each restart took."""
    times_s = []
    for number in range(1, restarts + 1):
        await _wait_until_recovered(applications)
        for application in applications:
            application.expect_errors()
        times_s.append(await trio.to_thread.run_sync(restart_proxy, servers))
        show(f"restart {number} of {restarts}: the proxy serves again after {times_s[-1]:.1f} s")
    if restarts:
        await _wait_until_recovered(applications)
    return times_s


async def _wait_until_recovered(applications: Sequence[_Application]) -> None:
    async with trio.open_nursery() as nursery:
        for application in applications:
            nursery.start_soon(application.wait_until_recovered)


def _variables(setup: Setup, servers: LocalSentinels, database: int) -> dict[str, str]:
    """Return what programs/servers.py reads."""
    if setup.has_proxy:
        return {"REDIS_URL": f"{servers.proxy_url}/{database}", "SENTINELS": "", "DATABASE": str(database)}
    sentinels = " ".join(f"{host}:{port}" for host, port in servers.sentinels)
    return {"REDIS_URL": "", "SENTINELS": sentinels, "PRIMARY_NAME": servers.service_name, "DATABASE": str(database)}
