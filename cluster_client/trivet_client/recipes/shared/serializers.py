"""How sessions and cached values become bytes."""

from typing import Any, Protocol

from trivet_client.callbacks import plain_function


class Serializer(Protocol):
    """An object with `dumps` and `loads`, such as the modules `json`, `orjson` and `msgpack`."""

    def dumps(self, value: Any, /) -> bytes | str:
        """Return the form in which the server stores the value."""

    def loads(self, data: bytes, /) -> Any:
        """Return the value for a result of dumps()."""


def checked_serializer(serializer: Serializer) -> Serializer:
    if not all(callable(getattr(serializer, name, None)) for name in ("dumps", "loads")):
        raise TypeError(f"serializer must have the functions dumps and loads, unlike {serializer!r}")
    for name in ("dumps", "loads"):
        plain_function(f"serializer.{name}", getattr(serializer, name))
    return serializer
