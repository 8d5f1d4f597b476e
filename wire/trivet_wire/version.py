"""The version of Redis that Trivet is compatible with, and the releases of Trivet that can run beside this one."""

import sys
from collections.abc import Mapping
from typing import Final

REDIS_VERSION: Final = "7.4.0"
MULTIPLEXING_API: Final = "epoll" if sys.platform == "linux" else "kqueue"

_OLDEST_PEER: Final = [0, 11]
# These words follow the name of a server.
RELEASE_REFUSAL: Final = "runs a Trivet older than 0.11. Stop all servers for the upgrade, or upgrade to 0.11 first"


def release_refusal(info: Mapping[str, str]) -> str | None:
    """Return RELEASE_REFUSAL if the fields of INFO are those of a Trivet that is too old to run beside this one."""
    # Redis and Valkey lack the field.
    release = [int(part) for part in info.get("trivet_version", "").split(".")[:2] if part.isdecimal()]
    return RELEASE_REFUSAL if release and release < _OLDEST_PEER else None
