"""Gives all nodes and sentinels of a deployment the same `server-secret` (trivet_wire/server_secret.py).

`trivet form` can run on several hosts at once, and each can make a secret. So all choose among different secrets by the
same rule. The sentinels come first in it, because several deployments can share them.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from trivet_deploy.admin.queries.connection import SERVER_ERRORS, ServerConnection, describe
from trivet_deploy.admin.queries.runtime import Request
from trivet_wire.config_text import to_bytes
from trivet_wire.connection import ErrorReply
from trivet_wire.reply_parsing import as_dict
from trivet_wire.server_secret import SERVER_SECRET, new_secret

NO_FILE: Final = "ERR The server is running without a config file"


def choose(of_sentinels: Sequence[bytes], of_nodes: Sequence[bytes]) -> bytes | None:
    """Return the secret of most sentinels, or else of most nodes. None if no server has one."""
    known = filter(None, (*of_sentinels, *of_nodes))
    return max(known, key=lambda secret: (of_sentinels.count(secret), of_nodes.count(secret), secret), default=None)


async def ask_secret(server: ServerConnection, *, is_sentinel: bool = False) -> bytes | None:
    """Return a server's secret, empty if it lacks one. None for Redis, Trivet 0.11, and a user who may not read it."""
    (reply,) = await server.call_all([(*_config(is_sentinel), "GET", SERVER_SECRET)])
    return None if isinstance(reply, ErrorReply) else as_dict(reply).get(SERVER_SECRET.encode())


async def share(
    nodes: Sequence[ServerConnection],
    sentinels: Sequence[ServerConnection],
    warn: Callable[[str], None],
    *,
    replaces: bool = True,
) -> Mapping[ServerConnection, bytes | None]:
    """Give the secret to the servers that lack it, and with `replaces` to those with another one. They save it.

    Return what ask_secret() has found, for each server that has answered and needs nothing more.
    A new secret is made only if all nodes answer, because a silent one may have the secret already.
    """
    found: dict[ServerConnection, bytes | None] = {}

    async def ask(server: ServerConnection) -> None:
        with suppress(*SERVER_ERRORS):
            found[server] = await ask_secret(server, is_sentinel=server in sentinels)

    async with nodes[0].runtime.open_nursery() as nursery:
        for server in (*nodes, *sentinels):
            nursery.start_soon(ask, server)
    secret = choose(*([found.get(server) or b"" for server in servers] for servers in (sentinels, nodes)))
    if secret is None and not all(node in found for node in nodes):
        return {}
    secret = secret or to_bytes(new_secret())
    # The sentinels log in at the nodes as soon as they have it.
    for server in (*nodes, *sentinels):
        own = found.get(server)
        if own is not None and own != secret and (replaces or not own):
            try:
                await _give(server, secret, warn, is_sentinel=server in sentinels)
            except SERVER_ERRORS as error:
                warn(f"{server.address} may lack {SERVER_SECRET}: {describe(error)}")
                del found[server]
    return found


async def _give(server: ServerConnection, secret: bytes, warn: Callable[[str], None], *, is_sentinel: bool) -> None:
    # In one turn, so that an interruption does not leave the secret unsaved. A sentinel saves by itself.
    change: Request = (*_config(is_sentinel), "SET", SERVER_SECRET, secret)
    changed, *saved = await server.call_all([change] if is_sentinel else [change, ("CONFIG", "REWRITE")])
    if isinstance(changed, ErrorReply):
        raise changed
    if saved and isinstance(saved[0], ErrorReply) and not str(saved[0]).startswith(NO_FILE):
        warn(f"{server.address} cannot save {SERVER_SECRET}: {saved[0]}. Repeat `trivet form` after its restart")


def _config(is_sentinel: bool) -> tuple[str, ...]:
    return ("SENTINEL", "CONFIG") if is_sentinel else ("CONFIG",)
