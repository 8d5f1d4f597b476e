"""Runs a shell command of the user in a process group that ends with the drill, also after kill -9.

A command is stopped as Docker stops a container: only its main processes get SIGTERM, and they stop their own children.
A worker that got the signal from its parent and from the drill would take the second one for an order to abort.
"""

import os
import re
import subprocess
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Final

import psutil
import trio

from trivet_deploy.servers.foreground import shell_status
from trivet_deploy.testing.lending import inherited_variables

_GUARD: Final = "trivet-drill-guard"
# The guard kills the group when the drill's end closes the standard input. After SIGTERM, the shell waits for the
# running program and passes its exit status on.
_SCRIPT: Final = f"""exec 3<&0 </dev/null
( (trap '' TERM; exec /bin/sh -c 'read -r _ <&3; kill -KILL 0' {_GUARD}) >/dev/null 2>&1 & )
exec 3<&-
trap 'exit $?' TERM
eval "shift; $1"
"""
# Each round sends SIGTERM, and waits this long. The second signal makes Compose kill its containers, for which it
# waits ten seconds or more itself. SIGKILL would leave them running.
_STOP_ROUNDS_S: Final = (10.0, 5.0)
_STOP_INTERVAL_S: Final = 0.1
# A look at all processes takes a few milliseconds. Most children begin early, so the pauses grow to this length.
_LOOK_PAUSE_MAX_S: Final = 1.0
# A process that has left the group can keep the output open.
_OUTPUT_TIMEOUT_S: Final = 2.0
_LINE_BYTES_MAX: Final = 2000
_COLOR: Final = re.compile(r"\x1b\[[0-9;]*m")


class ShellCommand:
    """A command that has started. `was_stopped` tells whether it still ran when stop() began."""

    def __init__(self, process: trio.Process) -> None:
        self.was_stopped = False
        self.output_ended = trio.Event()
        self._process = process
        self._known: set[psutil.Process] = set()

    async def wait(self) -> int:
        """Return the exit status, as a shell reports it."""
        return shell_status(await self._process.wait())

    async def wait_for_output(self) -> None:
        """Wait until the last lines of a command that has ended have been read."""
        with trio.move_on_after(_OUTPUT_TIMEOUT_S):
            await self.output_ended.wait()

    async def stop(self) -> None:
        """Send SIGTERM to the main processes, and to each other one once its parent is gone. Kill what remains."""
        assert self._process.stdin is not None
        self.was_stopped |= self._process.returncode is None
        for limit_s in _STOP_ROUNDS_S:
            asked = set[psutil.Process]()
            with trio.move_on_after(limit_s):
                while parents := self._parents():
                    stoppers = {each.pid for each in parents} - {self._process.pid}
                    main = {each for each, parent in parents.items() if parent not in stoppers} - asked
                    # The shell comes first, so that it does not go on to its next command.
                    for each in sorted(main, key=lambda each: each.pid != self._process.pid):
                        with suppress(psutil.Error):
                            each.terminate()
                    asked |= main
                    await trio.sleep(_STOP_INTERVAL_S)
        for each in self._parents():
            with suppress(psutil.Error):
                each.kill()
        await self._process.stdin.aclose()
        await self.wait()

    async def follow(self, scope: trio.CancelScope) -> None:
        """Keep noting the descendants. One that has left the session cannot be found after its parent's end."""
        pause_s = _STOP_INTERVAL_S
        with scope:
            while True:
                await trio.sleep(pause_s)
                self._parents()
                pause_s = min(1.5 * pause_s, _LOOK_PAUSE_MAX_S)

    def _parents(self) -> dict[psutil.Process, int]:
        """Return the command's living processes, each with its parent's ID. A child can have left the session."""
        for pid in psutil.pids():
            with suppress(OSError, psutil.Error):
                if pid and os.getsid(pid) == self._process.pid:
                    self._known.add(psutil.Process(pid))
        living = self._living()
        self._known, pids = set(living), {each.pid for each in living}
        for root in (each for each, parent in living.items() if parent not in pids):
            with suppress(psutil.Error):
                self._known.update(root.children(recursive=True))
        return self._living()

    def _living(self) -> dict[psutil.Process, int]:
        parents = {}
        for each in self._known:
            with suppress(psutil.Error):
                if each.is_running() and each.status() != psutil.STATUS_ZOMBIE and each.cmdline()[-1:] != [_GUARD]:
                    parents[each] = each.ppid()
        return parents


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
        nursery.start_soon(_read_lines, process.stdout, add_line, running.output_ended)
        following = trio.CancelScope()
        nursery.start_soon(running.follow, following)
        try:
            yield running
        finally:
            following.cancel()
            with trio.CancelScope(shield=True):
                await running.stop()
            nursery.cancel_scope.deadline = trio.current_time() + _OUTPUT_TIMEOUT_S


async def _read_lines(output: trio.abc.ReceiveStream, add_line: Callable[[str], None], ended: trio.Event) -> None:
    rest = b""
    async for data in output:
        *lines, rest = (rest[:_LINE_BYTES_MAX] + data).split(b"\n")
        for line in lines:
            add_line(_text(line))
    if rest:
        add_line(_text(rest))
    ended.set()


def _text(line: bytes) -> str:
    return _COLOR.sub("", line[:_LINE_BYTES_MAX].decode(errors="replace")).rstrip().expandtabs()
