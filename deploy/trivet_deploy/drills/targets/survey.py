"""Finds all servers of the user's system through one of them, and the means to break each. It changes nothing."""

import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import PurePosixPath
from typing import Final

import attrs
import trio

from trivet_client import Options
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.admin.queries.connection import (
    SERVER_ERRORS,
    ConnectionPool,
    ServerConnection,
    describe,
    parsing_replies,
)
from trivet_deploy.admin.queries.sampling import (
    ask_proxy,
    take_sample,
)
from trivet_deploy.drills.targets.controls import Engine, Fingerprint, find_up_server
from trivet_deploy.drills.targets.safety import health_problems, lack_of_room
from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.handover import REHEARSAL
from trivet_deploy.model.info import pairs, primary_of
from trivet_deploy.model.sample import FleetSample, NodeSample, ServerSample
from trivet_deploy.servers.control import Member
from trivet_wire.addresses import Address, parse_address
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import info_fields

_TIMEOUT_S: Final = 10.0
# Servers that have just started need a moment to find each other.
_SETTLING_S: Final = 15.0
_POLL_INTERVAL_S: Final = 0.5


@attrs.define
class System:
    """The user's servers.

    proxy       the address that the user has named, if it is that of a proxy
    sample      their state when they were last seen healthy
    controls    for the servers that are identified
    handover_obstacle  why the drill cannot protect writes at a planned failover, if the sentinels do not
    """

    options: Options
    proxy: Address | None
    sample: FleetSample
    controls: dict[Address, Member] = attrs.Factory(dict)
    handover_obstacle: str | None = None

    @property
    def has_other_sentinels(self) -> bool:
        """Whether a sentinel of Redis or Valkey would lead a planned failover."""
        return any("trivet_version" not in each.info for each in self.sample.sentinels[:1])

    def name_of(self, address: Address) -> str:
        return self.controls[address].name if address in self.controls else str(address)

    async def sample_again(self) -> FleetSample:
        """Return the current state of the same servers."""
        nodes, sentinels = ([each.address for each in kind] for kind in (self.sample.nodes, self.sample.sentinels))
        async with ConnectionPool(self.options, _TIMEOUT_S) as pool:
            return await take_sample(pool, nodes, sentinels)


@asynccontextmanager
async def connected(address: Address, options: Options) -> AsyncIterator[ServerConnection]:
    server = ServerConnection(str(address), address, _TIMEOUT_S, options)
    try:
        yield server
    finally:
        await server.close()


async def survey(entry: Address, options: Options) -> System:
    """Return the system of a node, sentinel or proxy. Raises LocalServerError unless it is ready for a drill."""
    engine = await trio.to_thread.run_sync(Engine, entry)
    # Only Linux reaches containers by their IP addresses, and certificates are valid for the announced names.
    remap = engine.remap if sys.platform == "linux" and options.tls is None else None
    options = attrs.evolve(options, address_remap=remap, protocol=2, connect_timeout_s=_TIMEOUT_S)
    try:
        with parsing_replies():
            async with connected(entry, options) as server:
                behind = await _primary_behind(server)
                run_id = info_fields(await server.call("INFO", "server"))["run_id"]
        async with open_monitor([options.remap(behind or entry)], options) as monitor:
            sample = await ready_sample(monitor.sample)
    except SERVER_ERRORS as error:
        raise LocalServerError(f"cannot find the servers through {entry}: {describe(error)}") from error
    if run_id not in run_ids(sample):
        # Behind a tunnel or a published port, a server can announce 127.0.0.1:7000, which is another server here.
        raise LocalServerError(f"the addresses that {entry} announces lead to other servers from here")
    system = System(options, entry if behind else None, sample)
    for _, each in sample.servers:
        if control := await identify(each, options, engine):
            system.controls[each.address] = control
    if system.has_other_sentinels:
        system.handover_obstacle = await _handover_obstacle(sample.nodes, options)
    return system


async def _handover_obstacle(nodes: Sequence[NodeSample], options: Options) -> str | None:
    for node in nodes:
        if [int(part) for part in node.info["redis_version"].split(".")[:2]] < [6, 2]:
            return f"{node.address} is older than Redis 6.2"
        try:
            async with connected(node.address, options) as server:
                # If the node refuses MULTI, the rest of a pipeline would run, and end another client's pause.
                for request in REHEARSAL:
                    (reply,) = await server.call_all([request])
                    if isinstance(reply, ErrorReply):
                        return f"{node.address} refuses {' '.join(request[:2]).strip()}"
        except SERVER_ERRORS as error:
            raise LocalServerError(f"{node.address}: {describe(error)}") from error
    return None


async def ready_sample(take_sample: Callable[[], Awaitable[FleetSample]]) -> FleetSample:
    """Return a sample in which a drill can begin. Raises LocalServerError if none comes soon."""
    deadline_s = trio.current_time() + _SETTLING_S
    while True:
        sample = await take_sample()
        if not (problems := [*health_problems(sample), *lack_of_room(sample)]):
            return sample
        if trio.current_time() > deadline_s:
            raise LocalServerError("\n  ".join(["these servers are not ready for a drill:", *problems]))
        await trio.sleep(_POLL_INTERVAL_S)


def run_ids(sample: FleetSample) -> Sequence[str | None]:
    return [server.info.get("run_id") for _, server in sample.servers]


async def _primary_behind(server: ServerConnection) -> Address | None:
    """Return the primary of a proxy, or None for another kind of server."""
    try:
        primary = primary_of((await ask_proxy(server)).info)
    except ErrorReply:
        return None
    if not primary:
        raise LocalServerError(f"the proxy {server.address} knows no primary")
    return parse_address(primary)


async def identify(sample: ServerSample, options: Options, engine: Engine) -> Member | None:
    """Return the means to break a server, if any. The connection is the proof, so it stays open during the search."""
    async with connected(sample.address, options) as server:
        try:
            with parsing_replies():
                fingerprint = await _ask_fingerprint(server, sample)
        except SERVER_ERRORS:
            return None
        return find_up_server(fingerprint) or await trio.to_thread.run_sync(engine.find, fingerprint)


async def _ask_fingerprint(server: ServerConnection, sample: ServerSample) -> Fingerprint:
    directory = None
    if isinstance(sample, NodeSample):
        with suppress(ErrorReply):
            directory = pairs(await server.call("CONFIG", "GET", "dir")).get("dir")
    elif config_file := sample.info.get("config_file"):
        directory = str(PurePosixPath(config_file).parent)
    client = dict(field.split("=", 1) for field in (await server.call("CLIENT", "INFO")).decode().split())
    local, peer = parse_address(client["laddr"]), parse_address(client["addr"])
    return Fingerprint(sample.address, int(sample.info["process_id"]), local, peer.port, directory)
