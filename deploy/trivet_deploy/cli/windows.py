"""What the commands do differently on Windows. servers/foreground.py and keyboard.py have the same for Unix."""

import ctypes
import msvcrt
import shutil
import signal
import struct
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from ctypes.wintypes import HANDLE
from typing import Final

import trio

# On other systems, mypy skips the rest.
assert sys.platform == "win32"

_JOB_OBJECT_EXTENDED_LIMIT_INFORMATION: Final = 9
_JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE: Final = 0x2000
# That structure with only `LimitFlags` set. It has 144 bytes in a process of 64 bits, and 112 in one of 32.
_LIMITS: Final = struct.pack("16xI124x" if sys.maxsize > 1 << 32 else "16xI92x", _JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE)
_THIS_PROCESS: Final = HANDLE(-1)
_KEYS_INTERVAL_S: Final = 0.05


def run_in_foreground(command: Sequence[str], environment: Mapping[str, str]) -> int:
    """Return the exit status of a command. It and its children end with this process. Raises OSError."""
    _end_children_with_this_process()
    # The console sends these to the command, too, which decides when to end.
    for number in (signal.SIGINT, signal.SIGBREAK):
        signal.signal(number, lambda *_: None)
    # CreateProcess() would miss npm.cmd, and would prefer the system's python.exe to that of a virtual environment.
    status = subprocess.call([shutil.which(command[0]) or command[0], *command[1:]], env=environment)
    # sys.exit() takes a status such as 0xC000013A, that of Ctrl-C, only with a sign.
    return ctypes.c_int32(status).value


def _end_children_with_this_process() -> None:
    """Later children inherit the job, but not its only handle, which the system closes when this process ends."""
    kernel = ctypes.WinDLL("kernel32", use_last_error=True)
    kernel.CreateJobObjectW.restype = HANDLE
    if not (
        (job := HANDLE(kernel.CreateJobObjectW(None, None)))
        and kernel.SetInformationJobObject(job, _JOB_OBJECT_EXTENDED_LIMIT_INFORMATION, _LIMITS, len(_LIMITS))
        and kernel.AssignProcessToJobObject(job, _THIS_PROCESS)
    ):
        raise ctypes.WinError(ctypes.get_last_error())


async def react_to_keys(reactions: Mapping[bytes, Callable[[], None]]) -> None:
    while True:
        while msvcrt.kbhit():
            reactions.get(msvcrt.getch(), lambda: None)()
        await trio.sleep(_KEYS_INTERVAL_S)
