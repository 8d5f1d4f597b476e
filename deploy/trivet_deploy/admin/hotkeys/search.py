"""Finds the hot keys of all primaries, by the method that they support."""

from collections.abc import Sequence

import attrs
import trio

from trivet_client import Options as ClientOptions
from trivet_deploy.admin.hotkeys.frequencies import most_frequent
from trivet_deploy.admin.hotkeys.report import HotKey, NodeReport, merge, ranked
from trivet_deploy.admin.hotkeys.sampling import Node, NoHotKeysCommand, SamplingError, connected, sample
from trivet_wire.addresses import Address
from trivet_wire.connection import ErrorReply


@attrs.frozen
class Options:
    """Where to count, for how long, and which keys to report."""

    address: Address
    client_options: ClientOptions
    seconds: float
    count: int
    sample_ratio: int
    by: str


@attrs.frozen
class Outcome:
    """The keys, hottest first; the report of each node, except with LFU counters; and the errors."""

    keys: list[HotKey]
    reports: list[NodeReport] = attrs.field(factory=list)
    failures: list[str] = attrs.field(factory=list)


async def find_hot_keys(options: Options, interrupted: trio.Event) -> Outcome:
    """Return the hot keys of all primaries. Raises SamplingError if one of them cannot count."""
    async with connected([options.address], options.client_options) as (first,):
        primaries = await first.primaries()
    async with connected(primaries or [options.address], options.client_options) as nodes:
        try:
            reports, failures = await sample(nodes, options.seconds, options.sample_ratio, interrupted)
        except NoHotKeysCommand:
            return Outcome(await _by_frequency(nodes, options, primaries is not None, interrupted))
        keys = merge(reports, by=options.by, count=options.count, in_cluster=primaries is not None)
        return Outcome(await _described(nodes, keys), reports, failures)


async def _by_frequency(
    nodes: Sequence[Node], options: Options, in_cluster: bool, interrupted: trio.Event
) -> list[HotKey]:
    found: list[HotKey] = []
    for node in nodes:
        try:
            found += await most_frequent(node, options.count, in_cluster, interrupted)
        except ErrorReply as error:
            raise SamplingError(f"{node.address}: {error}") from error
    return await _described(nodes, ranked(found, options.by)[: options.count])


async def _described(nodes: Sequence[Node], keys: Sequence[HotKey]) -> list[HotKey]:
    """Return the keys with their types and sizes."""
    by_name = {str(node.address): node for node in nodes}
    return [await by_name[hot.node].describe(hot) for hot in keys]
