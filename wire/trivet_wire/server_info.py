"""The fields of INFO server that nodes and sentinels share."""

from collections.abc import Sequence
from typing import Final

from trivet_wire.build import BUILD, is_tuned

# The proxy reports these too.
BUILD_FIELDS: Final = (("trivet_build", BUILD), ("trivet_tuned", "yes" if is_tuned() else "no"))
# Redis reports such zeros if it was built without git, or by another compiler than GCC.
SOURCE_FIELDS: Final = (("redis_git_sha1", "00000000"), ("redis_git_dirty", "0"), ("redis_build_id", "0"))
COMPILER_FIELDS: Final = (("atomicvar_api", "none"), ("gcc_version", "0.0.0"))
# The LRU clock of Redis counts seconds in 24 bits.
LRU_CLOCK_SIZE: Final = 1 << 24


def listener_fields(bind: Sequence[str], port: int, unixsocket: str, tls_port: int) -> list[tuple[str, str]]:
    """Return a field for each kind of socket that clients can connect to. As in Redis, a kind has a fixed number."""
    addresses = "".join([f",bind={_one_line(address)}" for address in bind])
    fields = [("listener0", f"name=tcp{addresses},port={port}")] if port and addresses else []
    if unixsocket:
        fields.append(("listener1", f"name=unix,bind={_one_line(unixsocket)}"))
    if tls_port and addresses:
        fields.append(("listener2", f"name=tls{addresses},port={tls_port}"))
    return fields


def _one_line(text: str) -> str:
    """Return a value that cannot break the lines and lists of INFO."""
    return "".join([letter if letter.isprintable() and letter != "," else "_" for letter in text])
