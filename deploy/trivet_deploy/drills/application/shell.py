"""Runs a shell command of the user in a process group that ends with the drill, also after kill -9."""

import os
import re
import signal
import subprocess
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Final

import trio

from trivet_deploy.servers.foreground import shell_status
from trivet_deploy.testing.lending import inherited_variables

# A background process kills the group when the drill closes the standard input. After SIGTERM, the shell waits for the
# running program and passes its exit status on.
_SCRIPT: Final = """exec 3<&0 </dev/null
( (trap '' TERM; read -r _ <&3; kill -KILL 0) >/dev/null 2>&1 & )
exec 3<&-
trap 'exit $?' TERM
eval "shift; $1"
"""
_STOP_TIMEOUT_S: Final = 10.0
# A process that has left the group can keep the output open.
_OUTPUT_TIMEOUT_S: Final = 2.0
_LINE_BYTES_MAX: Final = 2000
_COLOR: Final = re.compile(r"\x1b\[[0-9;]*m")


class ShellCommand:
    """A command that has started."""

    def __init__(self, process: trio.Process) -> None:
        self._process = process

    async def wait(self) -> int:
        """Return the exit status, as a shell reports it."""
        return shell_status(await self._process.wait())

    async def stop(self) -> None:
        """Send SIGTERM to all its processes. Kill those that are left when the command ends, or after ten seconds."""
        assert self._process.stdin is not None
        if self._process.returncode is None:
            self._signal(signal.SIGTERM)
            with trio.move_on_after(_STOP_TIMEOUT_S):
                await self.wait()
        if self._process.returncode is None:
            self._signal(signal.SIGKILL)
        await self._process.stdin.aclose()
        await self.wait()

    def _signal(self, number: signal.Signals) -> None:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, number)


@asynccontextmanager
async def run_in_shell(
    command: str, variables: Mapping[str, str], add_line: Callable[[str], None]
) -> AsyncIterator[ShellCommand]:
    """Run a command until the block ends. `add_line` gets each line of its standard output and error."""
    process = await trio.lowlevel.open_process(
        ["/bin/sh", "-c", _SCRIPT, "sh", command],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        # A line gets the time when it arrives, so it should not wait in a buffer.
        env={"PYTHONUNBUFFERED": "1", **inherited_variables(), **variables},
        start_new_session=True,
    )
    assert process.stdout is not None
    running = ShellCommand(process)
    async with process.stdout, trio.open_nursery() as nursery:
        nursery.start_soon(_read_lines, process.stdout, add_line)
        try:
            yield running
        finally:
            with trio.CancelScope(shield=True):
                await running.stop()
            nursery.cancel_scope.deadline = trio.current_time() + _OUTPUT_TIMEOUT_S


async def _read_lines(output: trio.abc.ReceiveStream, add_line: Callable[[str], None]) -> None:
    rest = b""
    async for data in output:
        *lines, rest = (rest[:_LINE_BYTES_MAX] + data).split(b"\n")
        for line in lines:
            add_line(_text(line))
    if rest:
        add_line(_text(rest))


def _text(line: bytes) -> str:
    return _COLOR.sub("", line[:_LINE_BYTES_MAX].decode(errors="replace")).rstrip().expandtabs()
