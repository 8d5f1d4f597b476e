"""Whether a server can write its files, according to a sentinel's INFO, or a node's INFO disk. No I/O."""

from collections.abc import Mapping
from typing import Final

CANNOT_WRITE: Final = "cannot write its files"
_FIELDS: Final = ("sentinel_last_save_status", "disk_trial_status")


def has_tried_disk(info: Mapping[str, str]) -> bool:
    """Redis, Valkey and Trivet 0.6 notice a full disk only when they need it."""
    return any(field in info for field in _FIELDS)


def can_write(info: Mapping[str, str]) -> bool:
    """Return False if the server has tried its disk in vain."""
    return all(info.get(field, "ok") == "ok" for field in _FIELDS)
