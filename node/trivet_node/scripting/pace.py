"""Decides when the hook of the sandbox interrupts a script, so that the node stays alive and SCRIPT KILL works.

Lua calls the hook after a number of instructions. But one instruction can copy a string of any length, or call a slow
command. So the number shrinks while instructions are slow, and Python functions run the hook themselves if it is late.
"""

from typing import Any, Final, final

from trivet_node.scripting.errors import REPLY, ScriptError
from trivet_node.scripting.gateway import Gateway

INSTRUCTIONS_MAX: Final = 1000
# The hook is late after this time.
_LATE_MS: Final = 20


@final
class Pace:
    """`run_hook` is a Lua function. It returns the error that must end the script, or false."""

    def __init__(self, gateway: Gateway) -> None:
        self.run_hook: Any = None
        # Gateway.running_ms() when the hook last let the script go on.
        self.hooked_ms: int = 0
        self._gateway: Gateway = gateway
        self._instructions: int = INSTRUCTIONS_MAX

    def next_instructions(self) -> int:
        """Record a call of the hook, and return the number of instructions until the next."""
        running_ms = self._gateway.running_ms()
        is_late = running_ms - self.hooked_ms > _LATE_MS
        self.hooked_ms = running_ms
        self._instructions = 1 if is_late else min(2 * self._instructions, INSTRUCTIONS_MAX)
        return self._instructions

    def give_way(self) -> None:
        """Run the hook if it is late. Raises ScriptError if the script must end, or LuaMemoryError."""
        if self._gateway.running_ms() - self.hooked_ms > _LATE_MS and (error := self.run_hook()):
            raise ScriptError(error, REPLY)
