"""The secret with which the servers of a deployment log in at each other, whatever the users and their passwords are.

A server tries `AUTH "internal connection" SECRET` first. A refusal is no error, because the peer can be Redis, an
earlier release, or a server that has not got the secret yet. The server then logs in with its password, or not at all.

The name is that of Redis 8. No user can have it, because it contains a space. Such a connection has all rights and
belongs to no user, so no change of users closes or restricts it.
"""

import hashlib
import hmac
import secrets
from collections.abc import Sequence
from typing import Final

from trivet_wire.config_text import to_bytes

SERVER_SECRET: Final = "server-secret"
INTERNAL_USER: Final = "internal connection"
_INTERNAL_NAME: Final = INTERNAL_USER.encode()


def new_secret() -> str:
    """For tools. A server never makes a secret."""
    return secrets.token_hex(32)


def login_requests(secret: str, user: str, password: str) -> list[list[bytes]]:
    """Return the AUTH requests to try in this order, until the peer accepts one."""
    requests = [[b"AUTH", _INTERNAL_NAME, to_bytes(secret)]] if secret else []
    if password:
        requests.append([b"AUTH", *(to_bytes(text) for text in (user, password) if text)])
    return requests


def is_secret_login(request: Sequence[bytes]) -> bool:
    return len(request) == 3 and request[1] == _INTERNAL_NAME


def accepts_secret(secret: str, name: bytes, password: bytes) -> bool:
    """Return whether a login has this server's `secret`. The time tells nothing about the secret, nor its length."""
    if name != _INTERNAL_NAME or not secret:
        return False
    return hmac.compare_digest(hashlib.sha256(password).digest(), hashlib.sha256(to_bytes(secret)).digest())
