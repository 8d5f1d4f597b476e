"""The state of a shutdown and its options.

NOT_REQUESTED        the node runs normally
HANDS_OVER           the primary serves clients until a replica has taken over (handover.py)
REDIRECTS            a replica has taken over; clients get a moment to learn that
WAITS_FOR_REPLICAS   writes are paused until the replicas have acknowledged the whole stream
FINISHED             the final snapshot is written, and no command runs any more
"""

from typing import Final, final

NOT_REQUESTED: Final = 0
WAITS_FOR_REPLICAS: Final = 1
FINISHED: Final = 2
HANDS_OVER: Final = 3
REDIRECTS: Final = 4

# The options of SHUTDOWN and shutdown-on-sigterm.
SAVE: Final = "save"
NO_SAVE: Final = "nosave"
NOW: Final = "now"
FORCE: Final = "force"
# Only for signals.
FAILOVER: Final = "failover"


@final
class ShutdownState:
    """The shutdown under way, if there is one."""

    def __init__(self) -> None:
        self.state: int = NOT_REQUESTED
        self.options: frozenset[str] = frozenset()
        # When the node stops waiting in this state, in monotonic milliseconds.
        self.timeout_at_ms: int = 0
        self.handover_requests: int = 0

    def is_waiting(self) -> bool:
        """Return whether a shutdown is under way and can still be aborted."""
        return self.state not in (NOT_REQUESTED, FINISHED)

    def saves(self, has_save_points: bool) -> bool:
        """Return whether to write a snapshot. Without an option, save points decide."""
        return SAVE in self.options or (has_save_points and NO_SAVE not in self.options)
