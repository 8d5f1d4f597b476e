"""The setting notify-keyspace-events, if an application has set it through this proxy.

Applications set it once, before they subscribe. It belongs to one process, so after a failover or a restart their
events would stop. The next link of the same user sets it again, unless the process has a value of its own.
"""

from typing import Final, final

from trivet_proxy.machine.commands import OWN_GET_EVENTS, OWN_SET_EVENTS
from trivet_proxy.machine.requests import Batch, batch_of

_NAME: Final = b"notify-keyspace-events"


@final
class EventsSetting:
    def __init__(self) -> None:
        # The latest process that has got the value.
        self.process: bytes = b""
        # The tunnel that has set it. It needs a link even while idle, because subscribers may be other users.
        self.tunnel_id: int = 0
        self._user: bytes | None = None
        self._value: bytes = b""

    def apply(self, tunnel_id: int, user: bytes, process: bytes, arguments: list[bytes]) -> None:
        """Note a request that has succeeded."""
        if len(arguments) < 4 or arguments[0].lower() != b"config" or arguments[1].lower() != b"set":
            return
        for at in range(2, len(arguments) - 1, 2):
            if arguments[at].lower() == _NAME:
                self.tunnel_id, self._user, self.process, self._value = tunnel_id, user, process, arguments[at + 1]

    def question(self, user: bytes, process: bytes) -> Batch | None:
        """Return the request that a link of `user` must send to `process`, if any."""
        if user != self._user or process == self.process:
            return None
        return batch_of(OWN_GET_EVENTS, [b"CONFIG", b"GET", _NAME])

    def setting(self) -> Batch:
        return batch_of(OWN_SET_EVENTS, [b"CONFIG", b"SET", _NAME, self._value])
