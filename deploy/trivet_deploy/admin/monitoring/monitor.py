"""Asks all servers for samples, and follows changes of the cluster."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final, TypeVar

import attrs
import trio

from trivet_client import Options
from trivet_deploy.admin.monitoring.reach import with_reach
from trivet_deploy.admin.monitoring.samples import FleetSample, NodeSample, Sample, SentinelSample
from trivet_deploy.admin.monitoring.sampling import sample_node, sample_proxy, sample_sentinel
from trivet_deploy.admin.monitoring.servers import SERVER_ERRORS, Servers, find_servers, parsing_replies
from trivet_deploy.admin.queries import certificates
from trivet_deploy.admin.queries.connection import ConnectionPool
from trivet_deploy.admin.queries.key_counts import ask_difference
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import info_fields

# How often to look for new servers.
_SEARCH_INTERVAL_S: Final = 10.0
# Rates are measured between samples that are at least this far apart, and at most that far.
_RATE_INTERVAL_S: Final = 1.0
_RATE_INTERVAL_MAX_S: Final = 30.0

S = TypeVar("S", bound=Sample)


class Monitor:
    """All servers that belong to one of the `entries`, and the `proxies`. It keeps one connection to each."""

    def __init__(self, entries: Sequence[Address], options: Options, proxies: Sequence[Address] = ()) -> None:
        self._entries = entries
        self._proxies = proxies
        self._options = options
        self._servers = Servers()
        self._answering: list[Address] = []
        self._searched_at = -_SEARCH_INTERVAL_S
        self._connections = ConnectionPool(options)
        # The results of _with_trials() since the last search.
        self._trials: dict[Address, dict[str, str]] = {}
        # One task at a time can use the connections.
        self._lock = trio.Lock()
        self._pair: tuple[FleetSample, FleetSample] | None = None

    @property
    def entry(self) -> Address:
        """The first address that the user has named."""
        return self._entries[0]

    def copy(self) -> "Monitor":
        """Return a monitor of the same servers with connections of its own, so that neither waits for the other."""
        other = Monitor(self._entries, self._options, self._proxies)
        other._servers, other._answering, other._searched_at = self._servers, self._answering, self._searched_at
        return other

    async def sample(self) -> FleetSample:
        """Return the present state of all servers. Raises one of SERVER_ERRORS if none has ever answered."""
        async with self._lock:
            if trio.current_time() >= self._searched_at + _SEARCH_INTERVAL_S:
                await self._search()
            time_s = trio.current_time()
            nodes: dict[Address, NodeSample] = {}
            sentinels: dict[Address, SentinelSample] = {}
            proxies: dict[Address, Sample] = {}

            async def add_node(address: Address) -> None:
                nodes[address] = await self._with_trials(await sample_node(self._connections.get(address)))

            async def add_sentinel(address: Address) -> None:
                sentinels[address] = await self._with_trials(await sample_sentinel(self._connections.get(address)))

            async def add_proxy(address: Address) -> None:
                proxies[address] = await self._with_trials(await sample_proxy(self._connections.get(address)))

            async with trio.open_nursery() as nursery:
                for address in self._proxies:
                    nursery.start_soon(add_proxy, address)
                for address in self._servers.nodes:
                    nursery.start_soon(add_node, address)
                for address in self._servers.sentinels:
                    nursery.start_soon(add_sentinel, address)
            self._answering = [each.address for each in (*nodes.values(), *sentinels.values()) if not each.problem]
            sample = FleetSample(
                time_s,
                [nodes[address] for address in self._servers.nodes],
                [sentinels[address] for address in self._servers.sentinels],
                [proxies[address] for address in self._proxies],
            )
            return await with_reach(await self._with_count_differences(sample), self._connections.get)

    async def _with_trials(self, server: S) -> S:
        """Add the fields that cost a server a write to its disk or a handshake, and so are not asked each time."""
        if server.problem:
            return server
        if server.address not in self._trials:
            fields: dict[str, str] = {}
            if isinstance(server, NodeSample) and "trivet_version" in server.info:
                with suppress(*SERVER_ERRORS), parsing_replies():
                    fields |= info_fields(await self._connections.get(server.address).call("INFO", "disk"))
            if self._options.tls is not None and not certificates.seconds_left(server.info):
                fields |= await certificates.ask_by_handshake(server.address, self._options.tls)
            self._trials[server.address] = fields
        return attrs.evolve(server, info={**server.info, **self._trials[server.address]})

    async def _with_count_differences(self, sample: FleetSample) -> FleetSample:
        found: dict[Address, str | None] = {}

        async def add_shard(primary: NodeSample) -> None:
            for replica in sample.replicas_of(primary):
                pair = [(self._connections.get(node.address), node.info) for node in (primary, replica)]
                found[replica.address] = await ask_difference(*pair)

        async with trio.open_nursery() as nursery:
            # A node that is known under two addresses must not get two tasks on its replicas' connections.
            for primary in {node.info["master_replid"]: node for node in sample.owners}.values():
                nursery.start_soon(add_shard, primary)
        nodes = [attrs.evolve(node, count_difference=found.get(node.address)) for node in sample.nodes]
        return attrs.evolve(sample, nodes=nodes)

    async def sample_twice(self) -> tuple[FleetSample, FleetSample]:
        """Return an earlier sample and a present one, at least a second apart. Raises what sample() raises."""
        now = trio.current_time()
        if self._pair is None or now > self._pair[1].time_s + _RATE_INTERVAL_MAX_S:
            earlier = await self.sample()
            await trio.sleep(_RATE_INTERVAL_S)
            self._pair = earlier, await self.sample()
        elif now >= self._pair[1].time_s + _RATE_INTERVAL_S:
            self._pair = self._pair[1], await self.sample()
        return self._pair

    async def _search(self) -> None:
        """Ask the first server that answers for all others."""
        failures = []
        # The first entries may have failed or left the cluster since.
        for entry in dict.fromkeys([*self._answering, *self._entries]):
            try:
                self._servers = await find_servers(entry, self._options, self._servers.sentinels)
                break
            except SERVER_ERRORS as error:
                failures.append(error)
        else:
            if not self._servers.nodes:
                raise failures[-1]
        self._searched_at = trio.current_time()
        self._trials.clear()
        await self._connections.close(keep=(*self._servers.nodes, *self._servers.sentinels, *self._proxies))

    async def close(self) -> None:
        await self._connections.close()


@asynccontextmanager
async def open_monitor(
    entries: Sequence[Address], options: Options, proxies: Sequence[Address] = ()
) -> AsyncIterator[Monitor]:
    """Provide a monitor, and close its connections at the end."""
    monitor = Monitor(entries, options, proxies)
    try:
        yield monitor
    finally:
        await monitor.close()
