"""Spreads the reads of one value, or the writes of one counter, over all shards."""

import json
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, TypeVar

from trivet_client.arguments import Argument
from trivet_client.client import BaseClient
from trivet_client.core.batch import ShardSkipped
from trivet_client.errors import ClientError
from trivet_client.recipes.base import step_view
from trivet_client.recipes.once import OnceRecipe
from trivet_client.recipes.shared import checks, hot_keys
from trivet_client.recipes.shared.serializers import Serializer, checked_serializer
from trivet_client.slots import key_slot
from trivet_client.topology import EMPTY

T = TypeVar("T")


class CopiedValue(OnceRecipe):
    """A value with a copy on each shard. A reader asks a working shard, and restores a missing copy from the original.

    copy_ttl_s      a copy can be out of date for this long after a writer's crash, a failover or resharding
    replicas        how many replicas must confirm a write of the original; None: all that are up
    use_near_cache  keep the value in the client's near cache, which must cover the prefix `copied:`
    """

    def __init__(
        self,
        client: BaseClient[Any],
        name: str | bytes,
        *,
        copy_ttl_s: float = 10,
        replicas: int | None = None,
        read_from_replicas: bool = False,
        use_near_cache: bool = False,
        serializer: Serializer = json,
    ) -> None:
        super().__init__(client, "copied", name, replicas)
        self._copy_ttl_ms = checks.milliseconds("copy_ttl_s", copy_ttl_s)
        self._serializer = checked_serializer(serializer)
        near_cache = client.options.near_cache
        if use_near_cache and not (near_cache and self._key(0).startswith(near_cache.prefixes or b"")):
            raise ValueError("use_near_cache needs a client whose near_cache covers the prefix 'copied:'")
        reader = client.as_bytes().with_options(
            read_from_replicas=read_from_replicas, use_near_cache=use_near_cache, retry_lost="safe"
        )
        self._reader = step_view(reader, self, "get")._dispatcher
        self._read_original = self._for("get").register_script(hot_keys.READ_ORIGINAL, read_only=True)
        self._write_copy = self._client.register_script(hot_keys.WRITE_COPY)
        self._placement = EMPTY, list[bytes]()

    async def get(self, default: Any = None) -> Any:
        """Return the value, or `default` if there is none."""

        async def read(key: bytes, has_alternative: bool) -> tuple[bytes, Any]:
            call = self._reader.calls.call(("HMGET", key, "version", "value"))
            call.has_alternative = has_alternative
            return key, await self._reader.reply(call)

        key, (version, data) = await _on_a_working_shard(self._client, await self.keys(), read)
        if version is None:
            *stamp, data = await self._read_original([self._key()], [self._copy_ttl_ms])
            # If this fails, the next reader tries again.
            with suppress(ClientError):
                await self._copy([key], *stamp, *([] if data is None else [data]))
        return default if data is None else self._serializer.loads(data)

    async def set(self, value: Any, *, ttl_s: float | None = None) -> None:
        """Write the original, and then all copies."""
        await self._write(0 if ttl_s is None else checks.milliseconds("ttl_s", ttl_s), self._serializer.dumps(value))

    async def delete(self) -> None:
        """Delete the value in the original, and then in all copies."""
        await self._write(self._copy_ttl_ms, None)

    async def keys(self) -> list[bytes]:
        """Return the keys of the copies: one for each shard that the client knows."""
        topology = self._client.topology
        if not topology.primaries:
            topology = await self._client.refresh_topology()
        placed_for, keys = self._placement
        if topology is not placed_for:
            keys = hot_keys.key_on_each_shard(self._kind, self._name, topology)
            self._placement = topology, keys
        return list(keys)

    async def _write(self, ttl_ms: int, data: bytes | str | None) -> None:
        args = int(data is not None), data or b"", ttl_ms, self._copy_ttl_ms
        stamp = await self._once("write", hot_keys.WRITE_ORIGINAL, self._key(), *args)
        await self._copy(await self.keys(), *stamp.split(), *([] if data is None else [data]))

    async def _copy(self, keys: list[bytes], *args: Argument) -> None:
        pipeline = self._for("copy").pipeline()
        for key in keys:
            pipeline.run_script(self._write_copy, [key], args)
        await pipeline.execute()


class ShardedCounter(OnceRecipe):
    """A counter that is the sum of `parts` keys in different slots, so that its writes spread over the shards.

    Choose a few parts for each shard, and at most 256. You can raise `parts` later, in readers first: a reader with
    fewer parts than a writer misses increments. `replicas` must confirm each increment; None means all that are up.
    """

    def __init__(
        self,
        client: BaseClient[Any],
        name: str | bytes,
        *,
        parts: int = 16,
        replicas: int | None = None,
        read_from_replicas: bool = False,
    ) -> None:
        super().__init__(client, "counter", name, replicas)
        self.keys = hot_keys.spread_keys(self._kind, self._name, checks.count("parts", parts, 1, hot_keys.MAX_PARTS))
        self._reader = self._for("get").with_options(read_from_replicas=read_from_replicas)

    async def incr(self, amount: int = 1) -> None:
        """Add `amount`, which can be negative, to a random part on a working shard."""
        checks.count("amount", amount, -(2**63), 2**63 - 1)

        async def add(key: bytes, has_alternative: bool) -> None:
            await self._once("incr", hot_keys.INCREMENT, key, amount, has_alternative=has_alternative)

        await _on_a_working_shard(self._client, list(self.keys), add)

    async def get(self) -> int:
        """Return the sum. It may or may not include increments that run at the same time."""
        return sum(int(part or 0) for part in await self._reader.mget_nonatomic(self.keys))

    async def reset(self) -> None:
        """Delete the parts, one after the other."""
        for key in self.keys:
            await self._once("reset", hot_keys.RESET, key)


async def _on_a_working_shard(
    client: BaseClient[Any], keys: list[bytes], step: Callable[[bytes, bool], Awaitable[T]]
) -> T:
    """Run the step with one of the keys, and tell it whether another one could do as well. This uses `keys` up."""
    shell = client._dispatcher.runtime.shell()
    shards = shell.machine.shards
    while True:
        working = keys
        if shards.troubled:
            working = shell.apply(lambda: [key for key in keys if shards.is_working(shards.primary_at(key_slot(key)))])
        key = random.choice(working or keys)
        with suppress(ShardSkipped):
            return await step(key, len(working) > 1)
        keys.remove(key)
