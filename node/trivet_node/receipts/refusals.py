"""The keys of the requests that a session must send again, so that no later write overtakes them (rule X10)."""

from typing import Final, final

from mypy_extensions import i64

# The errors after which a client sends its request again.
PASSING_ERRORS: Final = (b"MOVED ", b"ASK ", b"TRYAGAIN ", b"CLUSTERDOWN ", b"MASTERDOWN ", b"LOADING ")
OVERTAKING: Final = b"TRYAGAIN An earlier request on this key was refused, and its reply is not acknowledged"
# Beyond this, a later write can run. Trivet's client then reports that the refused request has not run.
_KEYS_MAX: Final = 10_000
_KEY_BYTES_MAX: Final = 1 << 20


@final
class Refusals:
    """For each key, the number of the request whose reply the client must acknowledge before it writes that key."""

    def __init__(self) -> None:
        self._numbers: dict[bytes, int] = {}
        self._key_bytes: i64 = 0

    def __len__(self) -> int:
        return len(self._numbers)

    def add(self, keys: list[bytes], number: i64) -> None:
        for key in keys:
            if key not in self._numbers:
                if len(self._numbers) >= _KEYS_MAX or self._key_bytes + len(key) > _KEY_BYTES_MAX:
                    continue
                self._key_bytes += len(key)
            self._numbers[key] = number

    def latest(self, keys: list[bytes]) -> i64:
        """Return the number of the latest refusal on any of the keys, or 0."""
        return max([self._numbers.get(key, 0) for key in keys], default=0)

    def acknowledge(self, received: i64) -> None:
        self._numbers = {key: number for key, number in self._numbers.items() if number > received}
        self._key_bytes = sum([len(key) for key in self._numbers])
