"""What the reactor knows about the other tasks of its process."""

from mypy_extensions import i64, mypyc_attr


@mypyc_attr(allow_interpreted_subclasses=True)
class OtherTasks:
    """Tells for how long the reactor may wait for requests without delaying another task.

    This class knows nothing, so the reactor always returns to the host soon. system/other_tasks.py knows more.
    """

    def __init__(self) -> None:
        # The reactor's poller reports this descriptor when I/O of another task is ready. -1: there is none.
        self.fd: i64 = -1
        # The reactor sets this when its poller has reported `fd`.
        self.have_io: bool = False

    def idle_s(self) -> float:
        """Return the seconds for which no other task has to run, unless the poller reports `fd`."""
        return 0.0

    def end_watch(self) -> None:
        """Undo what idle_s() has prepared. The reactor calls this before it returns to the host."""
