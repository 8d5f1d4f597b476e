"""The error of all functions in this package. Its text is a complete reply."""

from typing import Final

from trivet_wire.errors import CommandError

JsonError = CommandError

TOO_DEEP: Final = b"ERR recursion limit exceeded"
NOT_UTF8: Final = b"Couldn't parse as UTF-8 string"


def decoded(text: bytes) -> str:
    """Return an argument that must be valid UTF-8."""
    try:
        return text.decode()
    except UnicodeDecodeError:
        raise JsonError(NOT_UTF8) from None
