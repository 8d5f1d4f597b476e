"""The interface by which all tools kill, pause and restart a server."""

from typing import Protocol


class Instance(Protocol):
    """The process or container of a server. If it has ended, the methods do nothing."""

    def is_running(self) -> bool:
        """Return whether it runs or is paused."""

    def kill(self) -> None:
        """End it at once, as in a crash, and wait for that."""

    def stop(self) -> None:
        """Let it shut down, and wait for that. Raises LocalServerError if it had to be killed."""

    def pause(self) -> None:
        """Stop it without closing its connections."""

    def resume(self) -> None:
        """End pause()."""
