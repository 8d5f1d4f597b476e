"""Commands on keys of any slots: one command for each slot, all at the same time, but not atomic together."""

from collections.abc import Iterable, Sequence

from trivet_client.arguments import Argument, encode_argument
from trivet_client.commands.base import Key, Pairs, V
from trivet_client.commands.json_documents import Documents, json_triples
from trivet_client.errors import CrossSlotError
from trivet_client.runner import Runner
from trivet_client.slots import key_slot
from trivet_wire.reply_reader import Reply


class AcrossSlots(Runner[V]):
    """In a client, mget(), json_mget(), delete(), unlink(), exists() and touch() send one command for each slot.

    mset() and json_mset() stay atomic, so they raise CrossSlotError for keys of several slots.
    """

    async def mget_nonatomic(self, *keys: Key | Iterable[Key]) -> list[V | None]:
        """MGET for keys of any slots, given one by one or as a list."""
        return await self._get_by_slot(
            [key for each in keys for key in ([each] if isinstance(each, Argument) else each)]
        )

    async def mset_nonatomic(self, values: Pairs) -> None:
        """MSET for keys of any slots. After an error some keys may be set."""
        await self._by_slot("MSET", list(values.items()))

    async def json_mset_nonatomic(self, documents: Documents) -> None:
        """JSON.MSET for keys of any slots. After an error some values may be set."""
        await self._by_slot("JSON.MSET", json_triples(documents))

    async def delete_nonatomic(self, *keys: Key) -> int:
        """DEL for keys of any slots."""
        return await self._sum_by_slot("DEL", keys)

    async def unlink_nonatomic(self, *keys: Key) -> int:
        """UNLINK for keys of any slots."""
        return await self._sum_by_slot("UNLINK", keys)

    async def exists_nonatomic(self, *keys: Key) -> int:
        """EXISTS for keys of any slots."""
        return await self._sum_by_slot("EXISTS", keys)

    async def touch_nonatomic(self, *keys: Key) -> int:
        """TOUCH for keys of any slots."""
        return await self._sum_by_slot("TOUCH", keys)

    async def _run_across_slots(self, arguments: tuple[Argument, ...], error: CrossSlotError) -> Reply:
        name, *keys = arguments
        if name == "MGET":
            return await self._get_by_slot(keys)
        if name == "JSON.MGET":
            return await self._get_by_slot(keys[:-1], name, keys[-1:])
        if name in ("DEL", "UNLINK", "EXISTS", "TOUCH"):
            return await self._sum_by_slot(name, keys)
        raise error

    async def _get_by_slot(
        self, keys: Sequence[Argument], name: Argument = "MGET", end: Sequence[Argument] = ()
    ) -> list[V | None]:
        values: dict[int, V | None] = {}
        for positions, reply in await self._by_slot(name, [(key,) for key in keys], end):
            values.update(zip(positions, self._decode(reply), strict=True))
        return [values[position] for position in range(len(keys))]

    async def _sum_by_slot(self, name: Argument, keys: Sequence[Argument]) -> int:
        return sum(reply for _, reply in await self._by_slot(name, [(key,) for key in keys]))

    async def _by_slot(
        self, name: Argument, items: Sequence[tuple[Argument, ...]], end: Sequence[Argument] = ()
    ) -> list[tuple[list[int], Reply]]:
        """Run the command `name` once for each slot. An item is a key with its further arguments. `end` follows them.

        Return for each slot the positions of its items, and the reply.
        """
        positions_of_slot: dict[int, list[int]] = {}
        for position, item in enumerate(items):
            slot = key_slot(encode_argument(item[0])) if self._dispatcher.clustered else 0
            positions_of_slot.setdefault(slot, []).append(position)
        groups = list(positions_of_slot.values())
        calls = []
        for positions in groups:
            words: list[Argument] = [word for position in positions for word in items[position]]
            calls.append(self._dispatcher.calls.call((name, *words, *end)))
        if calls:
            await self._dispatcher.run(calls)
        return list(zip(groups, [call.reply() for call in calls], strict=True))
