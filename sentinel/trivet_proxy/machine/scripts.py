"""The scripts that clients have loaded. A new or restarted primary lacks them, and EVALSHA in MULTI cannot recover.

Any break may mean such a primary, so it begins a new generation. One connection of each user then loads that user's
scripts, and the user's other new connections wait for it. So no script is sent with the rights of another user.
"""

from typing import Final, final

from trivet_proxy.machine.commands import OWN_SCRIPTS
from trivet_proxy.machine.requests import Batch
from trivet_wire.replies import encode_command

SCRIPTS_MAX: Final = 1000
SCRIPTS_MAX_BYTES: Final = 8 * 1024 * 1024


@final
class Scripts:
    def __init__(self) -> None:
        self.generation: int = 0
        # The users whose scripts a connection is loading now.
        self.loading: set[bytes] = set()
        # (user, script), the oldest first.
        self._known: dict[tuple[bytes, bytes], None] = {}
        self._bytes: int = 0
        # The generation in which each user's scripts were last known to be on the primary.
        self._loaded: dict[bytes, int] = {}

    def apply(self, user: bytes, arguments: list[bytes]) -> None:
        """Note a request that has succeeded."""
        command = [word.lower() for word in arguments[:2]]
        if command == [b"script", b"flush"]:
            self._known, self._loaded, self._bytes = {}, {}, 0
        elif command == [b"script", b"load"] and len(arguments[2]) <= SCRIPTS_MAX_BYTES:
            self._remember((user, arguments[2]))
            self._loaded.setdefault(user, self.generation)

    def _remember(self, entry: tuple[bytes, bytes]) -> None:
        if entry in self._known:
            del self._known[entry]
        else:
            self._bytes += len(entry[1])
        self._known[entry] = None
        while len(self._known) > SCRIPTS_MAX or self._bytes > SCRIPTS_MAX_BYTES:
            oldest = next(iter(self._known))
            del self._known[oldest]
            self._bytes -= len(oldest[1])

    def are_loaded(self, user: bytes, generation: int) -> bool:
        """Return whether a connection that was made in `generation` finds the scripts of `user`."""
        return self._loaded.get(user, generation) >= generation

    def begin_loading(self, user: bytes) -> Batch | None:
        """Return the requests that load the scripts of `user`, or None if there are none."""
        requests = [encode_command([b"SCRIPT", b"LOAD", script]) for owner, script in self._known if owner == user]
        if not requests:
            del self._loaded[user]
            return None
        self.loading.add(user)
        return Batch(OWN_SCRIPTS, b"".join(requests), len(requests), [])

    def end_loading(self, user: bytes, generation: int) -> None:
        self.loading.discard(user)
        self._loaded[user] = generation
