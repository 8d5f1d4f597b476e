"""Finds the primary of a group by asking sentinels, and makes clients for it.

    sentinels = SentinelClient(["127.0.0.1:26379", "127.0.0.1:26380"])
    address = await sentinels.primary_address("mymaster")
    async with sentinels.client("mymaster") as c:
        await c.set("key", "value")

(Redis documentation, "Guidelines for Redis clients with support for Redis Sentinel".)
"""

import random
from collections.abc import Iterable
from typing import Any, Literal, Self, Unpack, overload

from attrs import evolve

from trivet_client.client import BaseClient
from trivet_client.core.sources import SentinelSource
from trivet_client.dispatcher import Dispatcher
from trivet_client.options import AddressLike, OptionArguments, as_addresses, as_options
from trivet_client.topology import Shard
from trivet_client.urls import parse_url
from trivet_wire.addresses import Address


class SentinelClient:
    """Asks sentinels which server is the primary of a group, and makes clients for it. It keeps no connection open.

    `options` apply to the connections to the sentinels; see `Options`.
    """

    def __init__(self, sentinels: Iterable[AddressLike], **options: Unpack[OptionArguments]) -> None:
        self.sentinels = as_addresses(sentinels)
        self._options = as_options(options)
        # Each remembers the other sentinels of its group.
        self._sources: dict[str, SentinelSource] = {}
        self._client_defaults: dict[str, Any] = {"address_remap": self._options.address_remap}

    @classmethod
    def from_url(cls, url: str, **options: Unpack[OptionArguments]) -> Self:
        """Return the sentinels of a `redis+sentinel://` URL. Its user, password and database are for client()."""
        parsed = parse_url(url, {})
        if parsed.group is None:
            raise ValueError("a URL of sentinels begins with redis+sentinel:// or rediss+sentinel://")
        sentinel_options: dict[str, Any] = {**parsed.sentinel_options, **options}
        sentinels = cls(parsed.addresses, **sentinel_options)
        sentinels._client_defaults |= parsed.options
        return sentinels

    async def primary_address(self, name: str) -> Address:
        """Return the address of the primary of group `name`.

        Raises ClusterUnavailable if no sentinel is up or knows the name.
        """
        return (await self._group(name)).primary

    async def replica_addresses(self, name: str) -> list[Address]:
        """Return the addresses of the replicas of group `name` that are up."""
        return list((await self._group(name)).replicas)

    @overload
    def client(
        self, name: str, *, decode_responses: Literal[False] = False, **options: Unpack[OptionArguments]
    ) -> BaseClient[bytes]: ...

    @overload
    def client(
        self, name: str, *, decode_responses: Literal[True], **options: Unpack[OptionArguments]
    ) -> BaseClient[str]: ...

    @overload
    def client(self, name: str, *, decode_responses: bool, **options: Unpack[OptionArguments]) -> BaseClient[Any]: ...

    def client(
        self, name: str, *, decode_responses: bool = False, **options: Unpack[OptionArguments]
    ) -> BaseClient[Any]:
        """Return a client for the primary of group `name`. After a failover it uses the new primary."""
        arguments: dict[str, Any] = {**self._client_defaults, **options}
        return BaseClient(self._source(name), as_options(arguments), decode_responses)

    def _source(self, name: str) -> SentinelSource:
        return self._sources.setdefault(name, SentinelSource(self.sentinels, name, self._options))

    async def _group(self, name: str) -> Shard:
        dispatcher = Dispatcher(self._source(name), evolve(self._options, retry_timeout_s=0), random.Random())
        shell = dispatcher.runtime.open()
        try:
            return (await dispatcher.refresh()).shards[0]
        finally:
            shell.close()
