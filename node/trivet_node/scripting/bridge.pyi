"""The C module bridge.c."""

from collections.abc import Callable

def connect_next(
    run: Callable[[list[bytes] | None], bytes], serve: Callable[[int, int, list[bytes] | None], bytes], /
) -> None:
    """Connect the next Lua state to these methods of RedisApi. The caller must keep them as long as the state."""

def last_state() -> object:
    """Return the Lua state that this thread has connected last, for run_script(). This does not keep it alive."""

def run_script(
    state: object,
    body: int,
    is_function: bool,
    arguments: list[bytes],
    first_key: int,
    first_argument: int,
    constant_reply: Callable[[bool | None], bytes],
    /,
) -> bytes | None:
    """Run the Lua function with the number `body`, and return its result as an encoded reply. Raises MemoryError.

    None: the run has failed, or its result is large or unusual. Then interface.kept_outcome() of sandbox.lua has it.
    """
