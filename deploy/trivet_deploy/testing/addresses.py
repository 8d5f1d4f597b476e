"""Leads connections for a fixed address to a server of the test. `pytest --trivet-at` uses it."""

from typing import Any


def redirected(address: Any) -> Any:
    """Return the address to which a socket must connect in place of `address`."""
    return address
