"""Asks all servers for samples, and follows changes of the cluster."""

import ssl
import time
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final, TypeVar

import attrs
import trio

from trivet_client import Options
from trivet_deploy.admin.monitoring.servers import Servers, find_servers, is_watched, search_order
from trivet_deploy.admin.queries.connection import (
    SERVER_ERRORS,
    UNREACHABLE,
    ConnectionPool,
    parsing_replies,
)
from trivet_deploy.admin.queries.sampling import (
    ask_groups,
    take_sample,
)
from trivet_deploy.model.info import (
    seconds_left,
)
from trivet_deploy.model.sample import NO_ANSWER, FleetSample, NodeSample, ServerSample
from trivet_wire.addresses import Address
from trivet_wire.client_tls import for_connection
from trivet_wire.reply_parsing import info_fields
from trivet_wire.tcp import open_tcp

# How often to look for new servers.
_SEARCH_INTERVAL_S: Final = 10.0
# Rates are measured between samples that are at least this far apart, and at most that far.
_RATE_INTERVAL_S: Final = 1.0
_RATE_INTERVAL_MAX_S: Final = 30.0

S = TypeVar("S", bound=ServerSample)
_HANDSHAKE_TIMEOUT_S: Final = 2.0
_OUT_OF_REACH: Final = "out of reach from here"
_CONNECT_TIMEOUT_S: Final = 1.0
# A replica acknowledges every second.
_LAG_MAX_S: Final = 1
# By default, an idle primary sends its replicas a PING every ten seconds.
_IDLE_MAX_S: Final = 11


class Monitor:
    """All servers that belong to one of the `entries`, and the `proxies`. It keeps one connection to each."""

    def __init__(self, entries: Sequence[Address], options: Options, proxies: Sequence[Address] = ()) -> None:
        self._entries = entries
        self._proxies = proxies
        self._options = options
        self._servers = Servers()
        # The sample cannot always tell, because the other sentinels may list the entry under another address.
        self._is_entry_sentinel = False
        self._searched_at = -_SEARCH_INTERVAL_S
        self._connections = ConnectionPool(options)
        # The results of _make_trials() since the last search.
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
        other._servers, other._searched_at = self._servers, self._searched_at
        other._is_entry_sentinel = self._is_entry_sentinel
        return other

    async def sample(self) -> FleetSample:
        """Return the present state of all servers. Raises one of SERVER_ERRORS if none has ever answered."""
        async with self._lock:
            sample = await self._sample_and_search()
            async with trio.open_nursery() as nursery:
                for _, server in sample.servers:
                    if not server.problem and server.address not in self._trials:
                        nursery.start_soon(self._make_trials, server)
            unreached = await _out_of_reach(sample, self._connections)

        def completed(server: S) -> S:
            if server.address in unreached:
                return attrs.evolve(server, problem=_OUT_OF_REACH, is_out_of_reach=True)
            return (
                server if server.problem else attrs.evolve(server, info={**server.info, **self._trials[server.address]})
            )

        nodes, sentinels = tuple(map(completed, sample.nodes)), tuple(map(completed, sample.sentinels))
        return FleetSample(sample.time_s, nodes, sentinels, tuple(map(completed, sample.proxies)))

    async def _make_trials(self, server: ServerSample) -> None:
        """Get the fields that cost a server a write to its disk or a handshake, and so are not asked each time."""
        fields: dict[str, str] = {}
        if isinstance(server, NodeSample) and "trivet_version" in server.info:
            with suppress(*SERVER_ERRORS), parsing_replies():
                fields |= info_fields(await self._connections.get(server.address).call("INFO", "disk"))
        if self._options.tls is not None and not seconds_left(server.info):
            fields |= await ask_by_handshake(server.address, self._options.tls)
        self._trials[server.address] = fields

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

    async def _sample_and_search(self) -> FleetSample:
        known = self._servers
        is_search_due = trio.current_time() >= self._searched_at + _SEARCH_INTERVAL_S
        # The sample comes first, because it shows which servers still belong to the system.
        sample = await self._sample_known() if known.nodes else None
        if is_search_due:
            await self._search(sample or FleetSample(0, (), ()))
        return sample if sample and self._servers == known else await self._sample_known()

    async def _sample_known(self) -> FleetSample:
        return await take_sample(self._connections, self._servers.nodes, self._servers.sentinels, self._proxies)

    async def _search(self, sample: FleetSample) -> None:
        """Ask the first server that answers for all others."""
        answering = search_order(sample, self.entry, self._is_entry_sentinel)
        failures = []
        known = self._servers.sentinels
        sentinels = [each for each in dict.fromkeys([*answering, *known]) if each in known]
        for entry in dict.fromkeys([*answering, *self._entries]):
            try:
                found = await find_servers(entry, self._options, sentinels)
                self._servers = await self._with_missed_nodes(found, sample)
                break
            except SERVER_ERRORS as error:
                failures.append(error)
        else:
            if not self._servers.nodes:
                raise failures[-1]
        self._is_entry_sentinel |= self.entry in self._servers.sentinels
        self._searched_at = trio.current_time()
        self._trials.clear()
        await self._connections.close(keep=(*self._servers.nodes, *self._servers.sentinels, *self._proxies))

    async def _with_missed_nodes(self, found: Servers, sample: FleetSample) -> Servers:
        """Add the nodes that only this monitor remembers, unless they have left on purpose.

        A node has left if it is a primary or follows another one. A silent node has left if a new one replaces it.
        """
        missed = self._servers.unlisted.difference(found.nodes)
        nodes = [node for node in sample.nodes if node.address in missed and node.problem]
        # The others may have failed since the sample.
        nodes += (await take_sample(self._connections, sorted(missed - {node.address for node in nodes}))).nodes
        new_count = len(set(found.nodes).difference(self._servers.nodes))
        kept = [node.address for node in nodes if node.problem][new_count:]
        # During a full synchronization, the search has found the replica under another address.
        kept += [node.address for node in nodes if node.lacks_link and node.info.get("master_sync_in_progress") != "1"]
        return Servers(tuple(sorted([*found.nodes, *kept])), found.sentinels, found.unlisted.union(kept))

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


async def ask_by_handshake(address: Address, context: ssl.SSLContext) -> dict[str, str]:
    """Return the field of INFO for the certificate that a server presents. Redis does not report it.

    The result is empty if the handshake fails, or if `context` verifies no certificates.
    """
    with suppress(*UNREACHABLE), trio.fail_after(_HANDSHAKE_TIMEOUT_S):
        stream = await open_tcp(address)
        context, name = for_connection(context, address)
        async with trio.SSLStream(stream, context, server_hostname=name) as secured:
            await secured.do_handshake()
            if end := (secured.getpeercert() or {}).get("notAfter"):
                left_s = max(0, int(ssl.cert_time_to_seconds(end) - time.time()))
                return {"tls_server_cert_expires_in_seconds": str(left_s)}
    return {}


async def _out_of_reach(sample: FleetSample, pool: ConnectionPool) -> set[Address]:
    """Return the servers that accept no connection from here, while another server is connected to them."""
    suspects = await _alive_servers(
        sample, pool, {each.address for _, each in sample.servers if each.problem == NO_ANSWER}
    )

    async def acquit_if_listening(address: Address) -> None:
        with suppress(OSError), trio.move_on_after(_CONNECT_TIMEOUT_S):
            async with await open_tcp(address):
                suspects.discard(address)

    async with trio.open_nursery() as nursery:
        for address in list(suspects):
            nursery.start_soon(acquit_if_listening, address)
    if not suspects:
        return suspects
    # The witnesses are asked again, because they may have answered before a suspect died, or before they noticed.
    nodes = [each.address for each in sample.nodes if not each.problem]
    later = await take_sample(pool, nodes, [each.address for each in sample.sentinels if not each.problem])
    suspects = await _alive_servers(attrs.evolve(sample, nodes=later.nodes), pool, suspects)
    # A host that loses power closes no connection, so a replica calls its link up for a minute. Sentinels know better.
    unheard = [each.unheard for each in later.sentinels if each.groups]
    return suspects - frozenset.intersection(*unheard) if unheard else suspects


async def _alive_servers(sample: FleetSample, pool: ConnectionPool, among: set[Address]) -> set[Address]:
    alive = _alive_nodes(sample)
    if any(each.address in among for each in sample.sentinels):
        with suppress(*SERVER_ERRORS), parsing_replies():
            alive |= await _alive_sentinels(sample, pool)
    return alive & among


def _alive_nodes(sample: FleetSample) -> set[Address]:
    known = next((node.known for node in sample.nodes if node.known), None)
    if known is None:
        return {address for node in sample.nodes for address in _replication_partners(node)}
    return {node.address for node in known if node.is_connected and node.is_usable and "fail?" not in node.flags}


def _replication_partners(node: NodeSample) -> Iterable[Address]:
    if node.is_linked and node.followed and int(node.info.get("master_last_io_seconds_ago", 0)) <= _IDLE_MAX_S:
        yield node.followed
    for link in node.numbered("slave").values():
        if link.get("state") == "online" and int(link["lag"]) <= _LAG_MAX_S:
            yield Address(link["ip"], int(link["port"]))


async def _alive_sentinels(sample: FleetSample, pool: ConnectionPool) -> set[Address]:
    if witness := next((each for each in sample.sentinels if not each.problem), None):
        peers = [peer for _, known in await ask_groups(pool.get(witness.address), "SENTINELS") for peer in known]
        return {Address(peer["ip"], int(peer["port"])) for peer in peers if peer["flags"] == "sentinel"}
    if node := next((each for each in sample.nodes if not each.problem), None):
        # The node cannot tell which sentinels watch it.
        return {each.address for each in sample.sentinels} if await is_watched(pool.get(node.address)) else set()
    return set()
