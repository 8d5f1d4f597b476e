"""A ranking on a sorted set."""

from typing import Generic

from trivet_client.arguments import Argument
from trivet_client.client import BaseClient
from trivet_client.commands.base import V
from trivet_client.recipes.base import step_view
from trivet_client.recipes.once import OnceRecipe
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared.leaderboard import CLEAR, MAX_SCORE, READ, REMOVE, WRITE, Standing, standings


class Leaderboard(OnceRecipe, Generic[V]):
    """A ranking of members by their scores, which are doubles. The highest score is the best, unless `lowest_first`.

    Equal scores share a rank: 1, 2, 2, 4. Such members are listed by name: descending, or ascending with
    `lowest_first`. Members are str if the client decodes replies. `replicas` must confirm each write; None means all
    that are up.
    """

    def __init__(
        self,
        client: BaseClient[V],
        name: str | bytes,
        *,
        lowest_first: bool = False,
        replicas: int | None = None,
        read_from_replicas: bool = False,
    ) -> None:
        super().__init__(client, "leaderboard", name, replicas)
        self._lowest_first = checks.choice("lowest_first", lowest_first, False, True)
        self._reader: BaseClient[V] = step_view(client, self, "read").with_options(
            read_from_replicas=read_from_replicas, retry_lost="safe", use_near_cache=False
        )
        self._read_script = self._reader.register_script(READ, read_only=True)

    async def set(self, member: Argument, score: float) -> None:
        """Give the member this score, also if it is worse than its current one."""
        await self._write("CH", member, score)

    async def submit(self, member: Argument, score: float) -> float:
        """Keep the better of this score and the member's current one, and return it."""
        return await self._write("LT" if self._lowest_first else "GT", member, score)

    async def incr(self, member: Argument, amount: float = 1) -> float:
        """Add to the member's score, and return the sum."""
        return await self._write("INCR", member, amount)

    async def remove(self, member: Argument) -> bool:
        """Remove the member, and return whether it had a score."""
        return await self._once("remove", REMOVE, self._key(), member) == b"1"

    async def clear(self) -> None:
        """Remove all members."""
        await self._once("clear", CLEAR, self._key())

    async def size(self) -> int:
        """Return the number of members."""
        return await self._reader.zcard(self._key())

    async def top(self, count: int = 10, *, offset: int = 0, with_ties: bool = False) -> list[Standing[V]]:
        """Return the best `count` members after the first `offset`. `with_ties` adds all that tie with the last."""
        last = checks.count("offset", offset, 0) + checks.count("count", count, 0) - 1
        return await self._read(offset, last, with_ties=with_ties) if count else []

    async def rank(self, member: Argument) -> Standing[V] | None:
        """Return the member's rank and score, or None if it has no score."""
        return next(iter(await self._read(0, 0, member)), None)

    async def around(self, member: Argument, count: int = 2) -> list[Standing[V]]:
        """Return the member with up to `count` neighbours on each side, or nothing if it has no score."""
        return await self._read(-checks.count("count", count, 0), count, member)

    async def _write(self, option: str, member: Argument, score: float) -> float:
        checks.number("score", score, -MAX_SCORE, MAX_SCORE)
        return float(await self._once("write", WRITE, self._key(), option, score, member))

    async def _read(self, first: int, last: int, *member: Argument, with_ties: bool = False) -> list[Standing[V]]:
        args = [int(self._lowest_first), int(with_ties), first, last, *member]
        return standings(*await self._read_script([self._key()], args))
