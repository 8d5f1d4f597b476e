"""A quick check of what a restricted user may run. It decides about the requests with one key or none.

A user's rules are interpreted code, because they rarely matter. So each request of a restricted user would cost several
times as much as the command itself.
"""

from typing import Final, final

from trivet_node.command import Command
from trivet_wire.acl.users import User
from trivet_wire.glob import glob_match
from trivet_wire.pushes import HELLO_CHANNEL

CHANNEL_COMMANDS: Final = frozenset(["publish", "spublish", "subscribe", "ssubscribe", "psubscribe"])
_HELLO: Final = HELLO_CHANNEL.encode()


def is_hello(command: Command, arguments: list[bytes]) -> bool:
    """Return whether a request publishes a message for the sentinels."""
    return command.name == "publish" and arguments[1] == _HELLO


@final
class QuickPermissions:
    """The simple rules of a user's own selector. Make a new object when the rules change."""

    def __init__(self, user: User) -> None:
        own = user.own
        self._all_commands: bool = own.all_commands
        self._commands: set[str] = own.commands
        self._all_keys: bool = own.all_keys
        self._patterns: list[bytes] = [known.pattern for known in own.keys if known.reads and known.writes]
        self._all_channels: bool = own.all_channels

    def allow(self, command: Command, arguments: list[bytes]) -> bool:
        """Return whether the user surely may run a request. If not, only the whole check knows."""
        name = command.name
        if not self._all_commands and name not in self._commands:
            return False
        if name in CHANNEL_COMMANDS and (not self._all_channels or is_hello(command, arguments)):
            return False
        if self._all_keys or command.is_keyless:
            return True
        if not command.has_single_key:
            return False
        return any(glob_match(pattern, arguments[1]) for pattern in self._patterns)
