"""The message by which a sentinel tells its external endpoint to other sentinels and to tools.

A hello message cannot have further fields. So this one goes before it on the same channel, and begins like it:
`host,port,external host,external port`. Sentinels of Redis ignore it.
"""

from typing import Final

from trivet_wire.addresses import Address

_COMMAS: Final = 3


def encode(address: Address, external: Address) -> str:
    return f"{address.host},{address.port},{external.host},{external.port}"


def decode(payload: bytes) -> tuple[Address, Address] | None:
    """Return the sentinel's own address and its external endpoint, or None for another message."""
    if payload.count(b",") != _COMMAS:
        return None
    try:
        host, port, external_host, external_port = payload.decode().split(",")
        return Address(host, int(port)), Address(external_host, int(external_port))
    except ValueError:
        return None
