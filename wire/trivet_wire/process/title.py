"""The title of a process. ps shows it to all users of the machine, in place of the arguments with their passwords."""

from collections.abc import Sequence
from typing import Final

from trivet_wire.process import linux

# On macOS, even the import makes a process crash after a later fork.
if not linux.IS_PORTABLE:
    from setproctitle import getthreadtitle, setproctitle, setthreadtitle

_OPTION: Final = "--password"
_HIDDEN: Final = "(redacted)"


def show_title(title: str) -> None:
    """Set the title of this process on Linux. Keep its short name, by which `pkill -x` and port_holders.py find it."""
    if not linux.IS_PORTABLE:
        name = getthreadtitle()
        setproctitle(title)
        setthreadtitle(name)


def listen_address(bind: Sequence[str], port: int, unix_socket: str) -> str:
    """Return the first address that a server listens on, for its title. Without a port, that is its Unix socket."""
    if not port:
        return unix_socket
    return f"{bind[0].removeprefix('-') if bind else '*'}:{port}"


def hide_password(arguments: Sequence[str]) -> None:
    """Hide the value of --password in the title of this process, which is the command `trivet` with `arguments`."""
    shown = list(arguments)
    for index, argument in enumerate(arguments):
        if argument == _OPTION and index + 1 < len(shown):
            shown[index + 1] = _HIDDEN
        elif argument.startswith(f"{_OPTION}="):
            shown[index] = f"{_OPTION}={_HIDDEN}"
    if shown != list(arguments):
        show_title(" ".join(["trivet", *shown]))
