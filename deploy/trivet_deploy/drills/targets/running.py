"""The user's own servers as the target of a drill: `trivet drill --on ADDRESS`.

The target notes each server before it breaks it, so that close() can undo all faults wherever the drill has stopped.
A killed primary starts again only after another node has taken its place. Otherwise a Redis without recent files would
return as an empty primary, and its replicas would delete their data to follow it.
"""

import secrets
import traceback
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final
from urllib.parse import quote

import attrs
import trio

from trivet_client import BaseClient, Client, ClusterClient, OptionArguments, Options, SentinelClient
from trivet_deploy.admin.queries.connection import SERVER_ERRORS, describe
from trivet_deploy.admin.queries.sampling import ask_info
from trivet_deploy.drills.keys import keys_between
from trivet_deploy.drills.targets.safety import health_problems
from trivet_deploy.drills.targets.survey import System, connected, ready_sample, run_ids
from trivet_deploy.drills.targets.target import Ability, Process, Target
from trivet_deploy.errors import LocalServerError
from trivet_deploy.model.cluster_nodes import ranges_of
from trivet_deploy.model.sample import NO_ANSWER, FleetSample, NodeSample
from trivet_deploy.servers.control import Member
from trivet_deploy.servers.launcher import temporary
from trivet_deploy.signals import interrupt_delayed, run_until_signal
from trivet_wire.addresses import Address
from trivet_wire.failures import unwrap_group
from trivet_wire.reply_reader import checked
from trivet_wire.slots import SLOT_COUNT
from trivet_wire.units import MS_PER_S

# Beyond the time in which the servers detect a failure.
_PATIENCE_S: Final = 120.0
_POLL_INTERVAL_S: Final = 0.5
_SCAN_COUNT: Final = 1000
_FindProblem = Callable[[], Awaitable[str | None]]


class NotRestored(LocalServerError):
    """The user's servers need attention, so no further drill may run."""


@attrs.frozen
class RunningKind:
    """The servers that all drills of one command share. `say` shows a line to the user."""

    system: System
    say: Callable[[str], None]
    key_prefix: str = attrs.Factory(lambda: f"trivet-drill:{secrets.token_hex(4)}:")
    name = "your-servers"
    title = "your servers"
    # The scenarios that these servers permit are in `safety`. A healthy system has replicas.
    abilities = Ability.REPLICAS | Ability.FAILOVER

    @property
    def explanation(self) -> str:
        return f"{len(self.system.sample.nodes)} nodes and {len(self.system.sample.sentinels)} sentinels"

    def key_of_each_shard(self) -> list[bytes]:
        ranges = sorted(map(_largest_range, self.system.sample.owners))
        return [next(keys_between("shard", slots)).encode() for slots in ranges]

    def make(self, _settings: Mapping[str, str], _needs: Ability) -> Target:
        return RunningTarget(self.system, self.key_prefix, self.say)


class RunningTarget(Target):
    """If a primary has several ranges of slots, `shards` has its largest, and the workers use only that one."""

    def __init__(self, system: System, key_prefix: str, say: Callable[[str], None]) -> None:
        sample = system.sample
        self._system = system
        self._say = say
        self._has_started = False
        primaries = sorted(sample.owners, key=_slots)
        self.is_cluster = primaries[0].view is not None
        self._shard_by_slot = {slot: shard for shard, primary in enumerate(primaries) for slot in _slots(primary)}
        self.key_prefix = key_prefix
        self.shards = [_largest_range(primary) for primary in primaries]
        self._servers: list[GuardedServer] = []
        self.processes: list[Process] = []
        shards = [(shard, (primary, *sample.replicas_of(primary))) for shard, primary in enumerate(primaries)]
        for shard, nodes in shards:
            copies = [self._guarded(node.address) for node in nodes]
            for node, server in zip(nodes, copies, strict=True):
                server.partners = [each for each in copies if each is not server]
                self.processes.append(Process(server.name, node.address, server, shard, node.is_primary))
        for sentinel in sample.sentinels:
            server = self._guarded(sentinel.address)
            self.processes.append(Process(server.name, sentinel.address, server, None))
        self.failover_timeout_s = failover_timeout_s(sample)
        if sample.sentinels:
            self.primary_name = sample.groups_of(sample.sentinels[0])[0]["name"]

    def start(self) -> None:
        """Check the servers again, because the user may have taken hours to confirm the plan."""
        with unwrap_group(LocalServerError):
            sample = run_until_signal(partial(ready_sample, self._system.sample_again))
        if _layout(sample) != _layout(self._system.sample):
            raise LocalServerError("a server has restarted or a shard has changed since the plan; run the drill again")
        self._system.sample = sample
        self._has_started = True

    def close(self) -> None:
        """Undo all faults and remove the drill's keys. Signals wait for that. Raises NotRestored."""
        with interrupt_delayed():
            if not self._has_started:
                return
            self._has_started = False
            if broken := sorted(each.name for each in self._servers if each.is_broken):
                self._say(f"bringing back {', '.join(broken)}; please wait")
            problems = _failures(self.restore, partial(trio.run, self._wait_for, self._remove_keys))
            # A delayed signal would hide the text of an exception.
            self._say("\n".join(problems) or "all servers are healthy, and the drill's keys are removed")
            if problems:
                raise NotRestored("your servers are not as they were; `trivet cluster check` tells more")

    def restore(self) -> None:
        # Killed primaries wait for a failover, which may need the other servers.
        in_order = sorted(self._servers, key=lambda server: server.needs_successor)
        if problems := _failures(*(server.resume for server in in_order if server.is_broken)):
            raise LocalServerError("\n".join(problems))
        trio.run(self._wait_for, self._health_problem)

    def needs_handover(self) -> bool:
        return self._system.has_other_sentinels and self._system.handover_obstacle is None

    def shard_of(self, slot: int) -> int:
        return self._shard_by_slot[slot]

    def options_of(self, process: Process) -> Options:
        return self._system.options

    def client(self, options: OptionArguments) -> BaseClient[bytes]:
        options, proxy = {**options, **self._access()}, self._system.proxy
        if proxy is not None and self.workers_use_proxy:
            return Client(proxy.host, proxy.port, **options)
        entries = [each for each in self.processes if each.is_sentinel != self.is_cluster]
        addresses = [self._system.options.remap(each.address) for each in entries]
        if self.is_cluster:
            return ClusterClient(addresses, **options)
        return SentinelClient(addresses, **self._access()).client(self.primary_name, **options)

    def client_of(self, process: Process, options: OptionArguments) -> BaseClient[bytes]:
        address, options = self._system.options.remap(process.address), {**options, **self._access()}
        return Client(address.host, address.port, **options)

    def environment(self) -> dict[str, str]:
        options, sample = self._system.options, self._system.sample
        user, password = quote(options.username or "", safe=""), quote(options.password or "", safe="")
        login = f"{user}:{password}@" if password else ""
        address = self._system.proxy or options.remap(sample.owners[0].address)
        variables = {"REDIS_URL": f"{'rediss' if options.tls else 'redis'}://{login}{address}"}
        if self.is_cluster:
            variables["REDIS_CLUSTER_NODES"] = ",".join(str(options.remap(each.address)) for each in sample.nodes)
        else:
            variables["REDIS_SENTINELS"] = ",".join(str(options.remap(each.address)) for each in sample.sentinels)
            variables["REDIS_SENTINEL_SERVICE"] = self.primary_name
        # Otherwise a `trivet kill` in the check could hit servers that are not part of the plan.
        return variables | {temporary.VARIABLE: temporary.NO_OWNER}

    def _access(self) -> OptionArguments:
        own = self._system.options
        return {"username": own.username, "password": own.password, "tls": own.tls, "address_remap": own.address_remap}

    def _guarded(self, address: Address) -> "GuardedServer":
        server = GuardedServer(address, self._system, self._wait_for, self._health_problem)
        self._servers.append(server)
        return server

    async def _health_problem(self) -> str | None:
        sample = await self._system.sample_again()
        if problems := health_problems(sample):
            return f"the servers are not healthy again: {'; '.join(problems)}"
        self._system.sample = sample
        return None

    async def _remove_keys(self) -> str | None:
        """Delete the drill's keys on all primaries. Return why some may be left."""
        primaries = (await self._system.sample_again()).owners
        reason = None if len(primaries) == len(self.shards) else "not each shard has one primary"
        for primary in primaries:
            try:
                async with connected(primary.address, self._system.options) as server:
                    cursor = None
                    while cursor != b"0":
                        scan = ("SCAN", cursor or 0, "MATCH", f"{self.key_prefix}*", "COUNT", _SCAN_COUNT)
                        cursor, keys = await server.call(*scan)
                        for reply in await server.call_all([("DEL", key) for key in keys]):
                            checked(reply)
            except SERVER_ERRORS as error:
                reason = f"{primary.address}: {describe(error)}"
        return reason and f"keys that begin with {self.key_prefix} may be left ({reason})"

    async def _wait_for(self, find_problem: _FindProblem) -> None:
        """Return when there is no problem. Raises LocalServerError with one that lasts."""
        deadline_s = trio.current_time() + 2 * self.failover_timeout_s + _PATIENCE_S
        while problem := await find_problem():
            if trio.current_time() > deadline_s:
                raise LocalServerError(problem)
            await trio.sleep(_POLL_INTERVAL_S)


@attrs.define(eq=False)
class GuardedServer:
    """One of the user's servers, which refuses a fault that could cost data. `partners` is None for a sentinel."""

    address: Address
    _system: System
    _wait_for: Callable[[_FindProblem], Awaitable[None]]
    _health_problem: _FindProblem
    # The other nodes of its shard.
    partners: list["GuardedServer"] | None = None
    is_broken: bool = False
    # Whether it was killed as a primary.
    needs_successor: bool = False

    @property
    def name(self) -> str:
        return self._system.name_of(self.address)

    def kill(self) -> None:
        self.needs_successor |= trio.run(self._require_other_copy)
        self._breaking().kill()

    def pause(self) -> None:
        trio.run(self._require_other_copy)
        self._breaking().pause()

    def resume(self) -> None:
        """Bring it back, whether it is paused or has ended."""
        if self.needs_successor:
            trio.run(self._wait_for, self._succession_problem)
        member = self._system.controls[self.address]
        (member.resume if member.is_running() else member.restart)()
        self.is_broken = self.needs_successor = False

    def restart(self) -> None:
        if self.is_broken:
            self.resume()
            return
        # The node that has restarted before this one may still be loading.
        trio.run(self._wait_for, self._health_problem)
        self._breaking().restart()
        self.is_broken = False

    def _breaking(self) -> Member:
        member = self._system.controls[self.address]
        self.is_broken = True
        if not member.is_running():
            raise LocalServerError(f"{self.name} no longer runs")
        return member

    async def _sample(self) -> NodeSample:
        with suppress(*SERVER_ERRORS):
            async with connected(self.address, self._system.options) as server:
                return await ask_info(server, "replication")
        return NodeSample(self.address, problem=NO_ANSWER)

    async def _intact_partners(self) -> list[NodeSample]:
        return [await each._sample() for each in self.partners or () if not each.is_broken]

    async def _require_other_copy(self) -> bool:
        """Raise LocalServerError unless another node has its data right now. Return whether it is a primary."""
        if self.partners is None:
            return False
        own = await self._sample()
        for other in await self._intact_partners():
            if (other.is_primary or other.is_linked) and other.info["master_replid"] == own.info.get("master_replid"):
                return own.is_primary
        raise LocalServerError(f"{self.name} may have the only copy of its data now, so the drill leaves it alone")

    async def _succession_problem(self) -> str | None:
        # If it answers, the kill has failed, or somebody else has started it.
        if any(each.is_primary for each in await self._intact_partners()) or (await self._sample()).info:
            return None
        return (
            f"no replica has replaced {self.name}, which therefore stays down: it could overwrite them with older "
            "data. Promote one with SENTINEL FAILOVER or CLUSTER FAILOVER FORCE, and then start it "
            f"({self._system.controls[self.address].description})"
        )


def failover_timeout_s(sample: FleetSample) -> float:
    """Return how long a primary must be silent before its failover begins."""
    times_ms = [group["down-after-milliseconds"] for each in sample.sentinels for group in sample.groups_of(each)]
    return max(map(int, times_ms or [node.settings["cluster-node-timeout"] for node in sample.nodes])) / MS_PER_S


def _slots(primary: NodeSample) -> list[int]:
    return sorted(primary.view.owned_slots()) if primary.view else list(range(SLOT_COUNT))


def _largest_range(primary: NodeSample) -> tuple[int, int]:
    return max(ranges_of(_slots(primary)), key=lambda ends: ends[1] - ends[0])


def _layout(sample: FleetSample) -> object:
    shards = [(_slots(each), {node.address for node in (each, *sample.replicas_of(each))}) for each in sample.owners]
    return run_ids(sample), sorted(shards)


def _failures(*steps: Callable[[], object]) -> list[str]:
    """Run all steps, also after one has failed. Return the errors."""
    problems = []
    for step in steps:
        try:
            step()
        except LocalServerError as error:
            problems.append(str(error))
        except Exception:
            problems.append(traceback.format_exc().rstrip())
    return problems
