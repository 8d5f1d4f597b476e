"""The interface through which scripts use the server."""

from typing import Final

from mypy_extensions import mypyc_attr

NO_LIMIT_BYTES: Final = (1 << 60) - 1


@mypyc_attr(allow_interpreted_subclasses=True)
class Gateway:
    """The server as scripts see it. Every method may raise ScriptError."""

    def call(self, arguments: list[bytes]) -> bytes:
        """Run a command and return its encoded reply. Raises ScriptError if scripts may not run the command."""
        raise NotImplementedError

    def is_running(self) -> bool:
        """Return whether a script or function is running."""
        raise NotImplementedError

    def set_protocol(self, protocol: int) -> None:
        """Set the protocol of replies to this script: RESP 2 or 3 (redis.setresp)."""
        raise NotImplementedError

    def set_propagation(self, targets: int) -> None:
        """Propagate the script's writes to the append-only file (1), to replicas (2), or both (3) (redis.set_repl)."""
        raise NotImplementedError

    def may_run(self, arguments: list[bytes]) -> bool:
        """Return whether the script's user may run a command (redis.acl_check_cmd)."""
        raise NotImplementedError

    def log(self, level: int, text: bytes) -> None:
        """Write a log line. `level` is 0 (debug) to 3 (warning) (redis.log)."""
        raise NotImplementedError

    def is_logged(self, level: int) -> bool:
        """Return whether the log takes lines of a level."""
        return True

    def memory_limit_bytes(self, for_libraries: bool) -> int:
        """Return the limit on the memory of a Lua state, for the code that it runs or loads next."""
        return NO_LIMIT_BYTES

    def interrupt(self) -> bytes:
        """Serve other clients if the script has run too long. Return an error to end the script, else b""."""
        raise NotImplementedError

    def running_ms(self) -> int:
        """Return for how long the script has been running."""
        return 0

    def is_repeatable(self) -> bool:
        """Return whether the calls of interrupt() must not depend on the speed of the processor."""
        return False

    def log_exception(self) -> None:
        """Log the exception that is being handled."""
        raise NotImplementedError
