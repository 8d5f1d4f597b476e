"""What one request may see of the keyspace, and how long it may run."""

from collections.abc import Callable
from typing import final


def _no_time_limit() -> None:
    pass


def _any_work(duration_us: int) -> None:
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
        expect_work: Callable[[int], None] = _any_work,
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
        # Call this with the estimated microseconds of work that cannot check the time, such as a sort or the writing of
        # the reply. It raises CommandError if the request should rather take turns.
        self.expect_work: Callable[[int], None] = expect_work
        # Whether no other part will be merged with this one. Then rows that LIMIT skips need not be loaded.
        self.is_only_part: bool = is_only_part

    def limited_to(self, keys: list[bytes]) -> "View":
        """Return a view that hides all other keys."""
        wanted, may_see = set(keys), self.may_see
        return View(
            self.value,
            self.hidden,
            self.slots,
            lambda key: key in wanted and (may_see is None or may_see(key)),
            self.check_time,
        )
