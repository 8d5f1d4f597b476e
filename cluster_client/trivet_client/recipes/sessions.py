"""Login sessions. `shared/sessions.py` describes their tokens and keys."""

import json
from typing import Any

from trivet_client.client import BaseClient
from trivet_client.recipes.once import OnceRecipe
from trivet_client.recipes.shared import checks, sessions
from trivet_client.recipes.shared.serializers import Serializer, checked_serializer
from trivet_client.recipes.shared.sessions import Session, group_of, guest_group, new_token, parse_token


class SessionStore(OnceRecipe):
    """Sessions that end after `idle_timeout_s` without use, and at the latest `lifetime_s` after their creation.

    A missing or malformed token counts as an ended session. If a user has `max_sessions`, a new one ends the session
    that would expire first. `replicas` must confirm each change; None means all that are up.

    A token has 256 random bits, of which the server stores only a digest. The token begins with an unsalted digest of
    the user's name, which selects the key.
    """

    def __init__(
        self,
        client: BaseClient[Any],
        name: str | bytes,
        *,
        idle_timeout_s: float = 1800,
        lifetime_s: float = 86400,
        max_sessions: int = 100,
        replicas: int | None = None,
        serializer: Serializer = json,
    ) -> None:
        super().__init__(client, "sessions", name, replicas)
        self._idle_ms = checks.milliseconds("idle_timeout_s", idle_timeout_s)
        self._lifetime_ms = checks.milliseconds("lifetime_s", lifetime_s)
        self._max_sessions = checks.count("max_sessions", max_sessions, 1, 10_000)
        self._serializer = checked_serializer(serializer)
        self._get = self._for("get").register_script(sessions.GET)

    async def create(self, user: str | None, data: Any = None) -> str:
        """Start a session of a user, or with None of a guest. Return its token."""
        group = guest_group() if user is None else group_of(user)
        token, session_id = new_token(group)
        args = user or "", self._serializer.dumps(data), self._lifetime_ms, self._max_sessions
        await self._change("create", sessions.CREATE, group, session_id, *args)
        return token

    async def get(self, token: str | None, *, touch: bool = True) -> Session | None:
        """Return the session, or None if it has ended. `touch` restarts its idle timeout."""
        if (parsed := parse_token(token)) is None:
            return None
        group, session_id = parsed
        if (reply := await self._get([self._key(group)], [session_id, self._idle_ms, int(touch)])) is None:
            return None
        user, data, expires_in_us = reply
        return Session(user.decode() or None, self._serializer.loads(data), expires_in_us / 1e6)

    async def save(self, token: str | None, data: Any) -> bool:
        """Replace the session's data. Return False, and store nothing, if it has ended."""
        parsed = parse_token(token)
        return (
            parsed is not None and await self._change("save", sessions.SAVE, *parsed, self._serializer.dumps(data)) == 1
        )

    async def rotate(self, token: str | None) -> str | None:
        """Replace the token and return the new one, or None if the session has ended. Its lifetime does not restart."""
        if (parsed := parse_token(token)) is None:
            return None
        token, session_id = new_token(parsed[0])
        return token if await self._change("rotate", sessions.ROTATE, *parsed, session_id) else None

    async def logout(self, token: str | None) -> bool:
        """End the session. Return False if it had ended before."""
        parsed = parse_token(token)
        return parsed is not None and await self._change("logout", sessions.LOGOUT, *parsed) == 1

    async def logout_all(self, user: str, *, keep: str | None = None) -> int:
        """End the user's sessions, except that of the token `keep`. Return their number."""
        _, session_id = parse_token(keep) or ("", "")
        return await self._change("logout_all", sessions.LOGOUT_OTHERS, group_of(user), session_id)

    async def _change(self, step: str, script: str, group: str, session_id: str, *args: bytes | str | int) -> int:
        return int(await self._once(step, script, self._key(group), session_id, self._idle_ms, *args))
