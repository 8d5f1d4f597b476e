"""What one request may see of the keyspace, and how long it may run."""

from collections.abc import Callable
from typing import final


def _no_time_limit() -> None:
    pass


@final
class View:
    """A document that is hidden, in another slot or forbidden counts neither for a total nor among the k nearest."""

    def __init__(
        self,
        value: Callable[[bytes], object],
        hidden: list[bytes] | None = None,
        slots: bytes = b"",
        may_see: Callable[[bytes], bool] | None = None,
        check_time: Callable[[], None] = _no_time_limit,
        *,
        is_only_part: bool = False,
    ) -> None:
        # Returns the current value of a key or None, and changes nothing.
        self.value: Callable[[bytes], object] = value
        # Keys to leave out, such as expired ones that a replica still has.
        self.hidden: list[bytes] = [] if hidden is None else hidden
        # Empty, or a byte for each slot, which is 1 if its documents count.
        self.slots: bytes = slots
        self.may_see: Callable[[bytes], bool] | None = may_see
        # Raises CommandError if the request has run for too long. Loops call it about once in a millisecond.
        self.check_time: Callable[[], None] = check_time
        # Whether no other part will be merged with this one. Then rows that LIMIT skips need not be loaded.
        self.is_only_part: bool = is_only_part
