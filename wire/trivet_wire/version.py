"""The version of Redis that Trivet is compatible with, and the releases of Trivet that can run beside this one."""

import sys
from collections.abc import Mapping
from typing import Final

REDIS_VERSION: Final = "7.4.0"
MULTIPLEXING_API: Final = "epoll" if sys.platform == "linux" else "kqueue"

_OLDEST_PEER: Final = [0, 10]


def release_of(info: Mapping[str, str]) -> list[int]:
    """Return the major and minor version of Trivet from the fields of a server's INFO; empty for Redis and Valkey."""
    return [int(part) for part in info.get("trivet_version", "").split(".")[:2] if part.isdecimal()]


def release_refusal(info: Mapping[str, str]) -> str | None:
    """Return why a server is too old to run beside this release, in words that follow its name; None if it is not."""
    release = release_of(info)
    if not release or release >= _OLDEST_PEER:
        return None
    return "runs a Trivet older than 0.10. Stop all servers for the upgrade, or upgrade to 0.10 first"
