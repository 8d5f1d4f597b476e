"""The fast forms that this server process should have, but cannot use. Slower forms with the same results replace them.

A server reports each at its start.
"""

from typing import Final

_NAMES: Final[set[str]] = set()


def record(name: str, explanation: str) -> str:
    """Add a name to INFO, and return the warning for the log."""
    _NAMES.add(name)
    return f"Fallback {name}: {explanation}"


def info_value() -> str:
    return ",".join(sorted(_NAMES)) or "none"
