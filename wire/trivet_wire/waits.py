"""Requests that can wait for other clients, such as BLPOP, and how one continues on a new connection."""

import re
from typing import Final, final

from trivet_wire.option_keys import STREAM_OPTIONS
from trivet_wire.units import MS_PER_S

# The index of the timeout. These commands take an element, and count in seconds.
_POPS: Final[dict[bytes, int]] = {
    **dict.fromkeys([b"blmove", b"blpop", b"brpop", b"brpoplpush", b"bzpopmax", b"bzpopmin"], -1),
    **dict.fromkeys([b"blmpop", b"bzmpop"], 1),
    b"blmovem": 5,
}
_REPLICA_WAITS: Final = (b"wait", b"waitaof")
_STREAM_READS: Final = (b"xread", b"xreadgroup")
NAMES: Final[tuple[bytes, ...]] = (*_POPS, *_REPLICA_WAITS, *_STREAM_READS)

# Redis 7.0 rounds 0.001 seconds down to no timeout.
SHORTEST_MS: Final = 2
_SECONDS: Final = re.compile(rb"([0-9]{1,12}(\.[0-9]*)?|\.[0-9]+)([eE][-+]?0?[0-9])?")
_MILLISECONDS: Final = re.compile(rb"[1-9][0-9]{0,14}")


@final
class Wait:
    """One such request. `timeout_ms` is 0 if it waits for ever, or if the server is going to refuse its timeout."""

    def __init__(self, arguments: list[bytes], timeout_at: int, ids_at: int) -> None:
        name = arguments[0].lower()
        self.takes_element: bool = name in _POPS or name == b"xreadgroup"
        self.waits_for_replicas: bool = name in _REPLICA_WAITS
        self._arguments: list[bytes] = arguments
        self._timeout_at: int = timeout_at
        self._ids_at: int = ids_at
        self._has_seconds: bool = name in _POPS
        text = arguments[timeout_at]
        is_valid = (_SECONDS if self._has_seconds else _MILLISECONDS).fullmatch(text) is not None
        self.timeout_ms: int = round(float(text) * (MS_PER_S if self._has_seconds else 1)) if is_valid else 0

    def reads_from_end(self) -> bool:
        """Return whether it has the ID `$`, whose meaning depends on when the request arrives."""
        return b"$" in self._arguments[self._ids_at :]

    def streams(self) -> list[tuple[bytes, bytes]]:
        """Return the keys of XREAD, each with its ID."""
        ids = self._arguments[self._ids_at :]
        return list(zip(self._arguments[self._ids_at - len(ids) : self._ids_at], ids, strict=True))

    def fix_ids(self, bookmark: bytes) -> None:
        """Replace the IDs of XREAD by those in a bookmark of the kind IDS."""
        self._arguments = self._arguments[: self._ids_at] + bookmark.split()

    def at_once(self) -> list[bytes]:
        """Return the request that looks at its keys, and then times out."""
        return self._with_timeout(SHORTEST_MS)

    def after(self, waited_ms: int) -> list[bytes]:
        """Return the request that waits for the rest of the time. If none is left, it looks at its keys once more."""
        if self.timeout_ms == 0:
            return list(self._arguments)
        return self._with_timeout(max(SHORTEST_MS, self.timeout_ms - waited_ms))

    def _with_timeout(self, timeout_ms: int) -> list[bytes]:
        text = f"{timeout_ms // MS_PER_S}.{timeout_ms % MS_PER_S:03}" if self._has_seconds else str(timeout_ms)
        arguments = list(self._arguments)
        arguments[self._timeout_at] = text.encode()
        return arguments


def wait_of(arguments: list[bytes]) -> Wait | None:
    """Return None if the request cannot wait."""
    name = arguments[0].lower()
    if len(arguments) < 3:
        return None
    if name in _STREAM_READS:
        return _stream_wait(arguments)
    if name in _POPS or name in _REPLICA_WAITS:
        timeout_at = _POPS.get(name, -1)
        return Wait(arguments, timeout_at, len(arguments)) if timeout_at < len(arguments) else None
    return None


def _stream_wait(arguments: list[bytes]) -> Wait | None:
    at, timeout_at = 1, 0
    while at < len(arguments) - 1:
        word = arguments[at].lower()
        if word == b"streams":
            return None if timeout_at == 0 else Wait(arguments, timeout_at, (at + 1 + len(arguments)) // 2)
        if word == b"block":
            timeout_at = at + 1
        # A newer server may have further options.
        at += 1 + STREAM_OPTIONS.get(word, 0)
    return None
