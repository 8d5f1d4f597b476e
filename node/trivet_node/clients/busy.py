"""For how long work has kept a node from serving its clients. server/failover/patience.py acts on that."""

from typing import Final, final

# From this time on, other servers learn that the node is busy.
_LONG_MS: Final = 500


@final
class BusyPeriod:
    """The time from the first report of progress until the node sends its replies. `began_ms` is monotonic."""

    def __init__(self, began_ms: int) -> None:
        self.began_ms: int = began_ms
        self.duration_ms: int = 0
        self.is_logged: bool = False
        # The client whose requests run, and the `duration_ms` at which its proxy gets the next notice of that.
        self.client_id: int = 0
        self.notice_due_ms: int = 0
        # `busy-failover-timeout` has passed: the node answers neither sentinels nor other nodes.
        self.is_silent: bool = False

    def is_long(self) -> bool:
        return self.duration_ms >= _LONG_MS
