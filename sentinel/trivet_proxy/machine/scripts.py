"""The scripts of SCRIPT LOAD and EVAL. A new or restarted primary lacks them, and EVALSHA in MULTI cannot recover.

Any break may mean such a primary, so it begins a new generation. One connection of each user then loads that user's
scripts, and the user's other new connections wait for it. So no script is sent with the rights of another user.

Nodes of Trivet, which the proxy knows by their bookmarks, replicate scripts themselves. Between two such nodes the
proxy carries no script of EVAL, because SCRIPT LOAD would make the node keep it for ever.
"""

from typing import Final, final

from trivet_proxy.machine.commands import OWN_SCRIPTS
from trivet_proxy.machine.requests import Batch
from trivet_wire.replies import encode_command

SCRIPTS_MAX: Final = 1000
SCRIPTS_MAX_BYTES: Final = 8 * 1024 * 1024
# After these errors of EVAL, the primary does not have the script.
_NOT_LOADED: Final = (b"-NOAUTH", b"-NOPERM", b"-ERR Error compiling")


@final
class _Latest:
    """The latest scripts, within the limits."""

    def __init__(self) -> None:
        # (user, script), the oldest first; True if it has come by EVAL, and the node has replicated it.
        self.entries: dict[tuple[bytes, bytes], bool] = {}
        self._bytes: int = 0

    def add(self, user: bytes, script: bytes, is_replicated: bool) -> bool:
        """Return whether there is a new entry."""
        entry = (user, script)
        is_new = entry not in self.entries
        if not is_new:
            del self.entries[entry]
        elif len(script) > SCRIPTS_MAX_BYTES:
            return False
        else:
            self._bytes += len(script)
        self.entries[entry] = is_replicated
        while len(self.entries) > SCRIPTS_MAX or self._bytes > SCRIPTS_MAX_BYTES:
            oldest = next(iter(self.entries))
            del self.entries[oldest]
            self._bytes -= len(oldest[1])
        return is_new


@final
class Scripts:
    def __init__(self) -> None:
        self.generation: int = 0
        self.additions: int = 0
        # The users whose scripts a connection is loading now.
        self.loading: set[bytes] = set()
        # Some applications send a new script with each EVAL. These must not displace those of SCRIPT LOAD.
        self._of_load: _Latest = _Latest()
        self._of_eval: _Latest = _Latest()
        # The generation in which each user's scripts were last known to be on the primary.
        self._loaded: dict[bytes, int] = {}

    def apply(self, user: bytes, arguments: list[bytes]) -> None:
        """Note a request that has succeeded."""
        command = [word.lower() for word in arguments[:2]]
        if command == [b"script", b"flush"]:
            self._of_load, self._of_eval, self._loaded = _Latest(), _Latest(), {}
        elif command == [b"script", b"load"]:
            self._add(self._of_load, user, arguments[2], False)

    def note_eval(self, user: bytes, script: bytes, reply: bytes, is_replicated: bool) -> None:
        if not reply.startswith(_NOT_LOADED):
            self._add(self._of_eval, user, script, is_replicated)

    def _add(self, latest: _Latest, user: bytes, script: bytes, is_replicated: bool) -> None:
        if latest.add(user, script, is_replicated):
            self.additions += 1
        self._loaded.setdefault(user, self.generation)

    def are_loaded(self, user: bytes, generation: int) -> bool:
        """Return whether a connection that was made in `generation` finds the scripts of `user`."""
        return self._loaded.get(user, generation) >= generation

    def begin_loading(self, user: bytes, has_replicated: bool) -> Batch | None:
        """Return the requests that load the scripts of `user`, or None if there are none.

        `has_replicated`: the primary has the scripts that another node has replicated.
        """
        evaluated = [entry for entry, flag in self._of_eval.entries.items() if not (flag and has_replicated)]
        known = dict.fromkeys([*self._of_load.entries, *evaluated])
        requests = [encode_command([b"SCRIPT", b"LOAD", script]) for owner, script in known if owner == user]
        if not requests:
            del self._loaded[user]
            return None
        self.loading.add(user)
        return Batch(OWN_SCRIPTS, b"".join(requests), len(requests), [])

    def end_loading(self, user: bytes, generation: int) -> None:
        self.loading.discard(user)
        self._loaded[user] = generation
