"""Hide passwords and user names in requests that MONITOR and the slow log show, and users' data in the log.

(Redis: redactClientCommandArgument and its callers, SENSITIVE_CONFIG.)
"""

import re
from typing import Final

from trivet_node.command import Command

_HIDDEN: Final = b"(redacted)"
SECRET_SETTINGS: Final = frozenset(
    [
        *(b"masterauth", b"primaryauth", b"requirepass", b"cluster-secret", b"cluster-secret-previous"),
        *(b"tls-key-file-pass", b"tls-client-key-file-pass", b"server-secret"),
    ]
)
_HIDDEN_SETTINGS: Final = SECRET_SETTINGS | {b"masteruser", b"primaryuser"}
# CONFIG SET takes pairs of a name and a value from this argument on.
_FIRST_SETTING: Final = 2
# For each command, how many arguments are hidden after which word.
_HIDDEN_AFTER: Final[dict[str, dict[bytes, int]]] = {
    "hello": {b"auth": 2},
    "migrate": {b"auth": 1, b"auth2": 2},
}
# Where an error begins to quote a request or a value.
_QUOTATION: Final = re.compile(rb"""(?<![a-zA-Z])['"]|[`(]|: """)
# A shorter argument is more likely a word of the error's own text.
_HIDDEN_MIN_BYTES: Final = 6


def without_data(error: bytes, arguments: list[bytes]) -> str:
    """Return the error of a request for the log and for INFO, whose readers may have no right to keys and values."""
    if error.startswith(b"ERR unknown command"):
        return error.partition(b", with args")[0].decode(errors="replace")
    shown = _QUOTATION.split(error, maxsplit=1)[0]
    for argument in arguments[1:]:
        if len(argument) >= _HIDDEN_MIN_BYTES:
            shown = shown.replace(argument, _HIDDEN)
    return shown.decode(errors="replace").rstrip()


def redacted(command: Command, arguments: list[bytes]) -> list[bytes]:
    """Return the arguments with secrets replaced."""
    if command.name == "auth":
        return arguments[:1] + [_HIDDEN] * (len(arguments) - 1)
    if command.name == "acl|setuser":
        return arguments[:_FIRST_SETTING] + [_HIDDEN] * (len(arguments) - _FIRST_SETTING)
    if command.name == "config|set":
        return _redacted_settings(arguments)
    words = _HIDDEN_AFTER.get(command.name)
    return arguments if words is None else _redacted_after(words, arguments)


def _redacted_settings(arguments: list[bytes]) -> list[bytes]:
    shown = list(arguments)
    for place in range(_FIRST_SETTING, len(arguments) - 1, 2):
        if arguments[place].lower() in _HIDDEN_SETTINGS:
            shown[place + 1] = _HIDDEN
    return shown


def _redacted_after(words: dict[bytes, int], arguments: list[bytes]) -> list[bytes]:
    shown: list[bytes] = []
    hidden = 0
    for argument in arguments:
        if hidden:
            shown.append(_HIDDEN)
            hidden -= 1
        else:
            shown.append(argument)
            hidden = words.get(argument.lower(), 0)
    return shown
