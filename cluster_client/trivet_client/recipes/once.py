"""The base class of recipes whose writes need a receipt (`shared/receipts.py`) to be safe to repeat."""

from typing import Any

from trivet_client.arguments import Argument
from trivet_client.client import BaseClient
from trivet_client.recipes.base import Recipe
from trivet_client.recipes.replication import ReplicatedScript
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared.failures import CALLERS, repeat_window_ms


class OnceRecipe(Recipe):
    def __init__(self, client: BaseClient[Any], kind: str, name: str | bytes, replicas: int | None) -> None:
        super().__init__(client, kind, name)
        self._replicas = None if replicas is None else checks.count("replicas", replicas, 0)
        self._scripts: dict[tuple[str, str], ReplicatedScript] = {}

    async def _once(self, step: str, source: str, key: bytes, *args: Argument, has_alternative: bool = False) -> bytes:
        """Run a script of `receipts.once()`, wait for the replicas, and return its result."""
        if (step, source) not in self._scripts:
            self._scripts[step, source] = ReplicatedScript(self._for(step), source, self._replicas)
        caller, sequence = CALLERS.borrow()
        try:
            keys = key, b"%b:receipt:%b" % (key, caller)
            args += sequence, repeat_window_ms(self._client.options)
            confirmed = await self._scripts[step, source](keys, args, has_alternative=has_alternative)
        finally:
            CALLERS.give_back(caller, sequence)
        return bytes(confirmed.reply)
