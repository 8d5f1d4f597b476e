# Generated from trivet_client/recipes/fence.py by generate.py. Do not edit.
"""Guards a key against former holders of a lock."""

from typing import Any

from trivet_client.arguments import Argument, encode_argument
from trivet_client.core.command_table import KNOWN_COMMANDS
from trivet_client.recipes.shared import checks
from trivet_client.recipes.shared.failures import repeat_window_ms, unique_id
from trivet_client.recipes.shared.fence import EXECUTE, MAX_TOKEN, StaleToken, fence_key
from trivet_client.sync.client import BaseClient
from trivet_client.sync.recipes.base import repeating_view, step_view
from trivet_client.sync.recipes.replication import ReplicatedScript


class Fence:
    """Protects `key` from former holders of a lock: it refuses a command with a smaller token than an earlier one.

    `replicas` is as for `Lock`. Commands run in Lua, so they take fewer than 8,000 arguments, and integer replies are
    exact up to 2^53.
    """

    def __init__(self, client: BaseClient[Any], key: str | bytes, *, replicas: int | None = None) -> None:
        self._client = repeating_view(client)
        self._key = checks.name("key", key)
        self._token_key = fence_key(self._key)
        # The replies are the caller's data, so they are decoded as the client does.
        view = step_view(client.with_options(retry_lost="always"), self, "execute")
        self._script = ReplicatedScript(view, EXECUTE, replicas, is_exclusive=True)

    def execute(self, token: int, *command: Argument) -> Any:
        """Run a command on the key once, and return its reply as a script does. Raises StaleToken.

        Read through the fence too: from then on, no earlier holder can change what was read.
        """
        checks.count("token", token, 0, MAX_TOKEN)
        words = [encode_argument(word) for word in command]
        if self._key not in words[1:]:
            raise ValueError(f"the command must name the key of the fence, {self._key!r}")
        info = KNOWN_COMMANDS.get(words[0].lower())
        keep_ms = 0 if info is not None and info.reads_only else repeat_window_ms(self._client.options)
        keys = self._token_key, b"%b:%b" % (self._token_key, unique_id()), self._key
        has_run, reply = self._script(keys, (token, keep_ms, *words), lambda reply: reply[0] == 1).reply
        if not has_run:
            raise StaleToken(f"the token {token} is stale: the fence of {self._key!r} has seen {reply}")
        return reply

    def forget(self) -> None:
        """Delete the greatest token, when the key is no longer used. Any token passes afterwards."""
        # A repeated DEL could delete a token that was stored in between.
        step_view(self._client, self, "forget").with_options(retry_lost="auto").delete(self._token_key)
