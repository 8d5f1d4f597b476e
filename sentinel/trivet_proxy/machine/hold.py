"""The time for which one client waits for a primary, and the pauses between its attempts to get a link."""

from typing import Final, final

from trivet_proxy.machine.proxy import Proxy

_RETRY_STEP_MS: Final = 20
_RETRY_MAX_MS: Final = 100


@final
class Hold:
    """It keeps the ID of its tunnel in the sets of Proxy: `held`, `resubscribing` and `timed`."""

    def __init__(self, proxy: Proxy, tunnel_id: int) -> None:
        self.is_on: bool = False
        # The links that have failed since the client was last served.
        self.failures: int = 0
        self.retry_at_ms: int = 0
        self._proxy: Proxy = proxy
        self._id: int = tunnel_id
        self._since_ms: int = 0
        self._keeps_ticking: bool = False

    def begin(self) -> None:
        if not self.is_on:
            self.is_on = True
            self._since_ms = self._proxy.now_ms
            self._proxy.held.add(self._id)
            self._proxy.timed[self._id] = None

    def end(self) -> None:
        """Note that the client is served, or has nothing to wait for."""
        self.is_on = False
        self._proxy.held.discard(self._id)
        self._proxy.held_unauthenticated.pop(self._id, None)
        self._proxy.resubscribing.discard(self._id)
        if not self._keeps_ticking:
            self._proxy.timed.pop(self._id, None)

    def duration_ms(self) -> int:
        return self._proxy.now_ms - self._since_ms if self.is_on else 0

    def note_failure(self) -> None:
        self.retry_at_ms = self._proxy.now_ms + min(self.failures * _RETRY_STEP_MS, _RETRY_MAX_MS)
        self.failures += 1

    def keep_ticking(self) -> None:
        """Ask for ticks until close(), also outside a hold."""
        self._keeps_ticking = True
        self._proxy.timed[self._id] = None

    def close(self) -> None:
        self._keeps_ticking = False
        self.end()
