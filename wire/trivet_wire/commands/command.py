"""The parts of COMMAND that do not concern keys. (Redis: server.c.)"""

from collections.abc import Mapping, Sequence
from typing import Final

from trivet_wire import errors
from trivet_wire.commands.arguments import option
from trivet_wire.errors import CommandError
from trivet_wire.glob import glob_match
from trivet_wire.replies import ReplyBuffer

_CATEGORY_OF_MODULE: Final = {b"ReJSON": "json", b"search": "search"}


def reply_list(reply: ReplyBuffer, categories: Mapping[str, Sequence[str]], arguments: list[bytes]) -> None:
    """COMMAND LIST [FILTERBY MODULE name|ACLCAT category|PATTERN pattern]. `categories` has all commands by name."""
    kind = option(arguments[3]) if len(arguments) == 5 and option(arguments[2]) == b"FILTERBY" else b""
    if len(arguments) == 2:
        names = list(categories)
    elif kind == b"MODULE":
        names = [name for name in categories if _CATEGORY_OF_MODULE.get(arguments[4], "") in categories[name]]
    elif kind == b"ACLCAT":
        names = [name for name in categories if arguments[4].decode(errors="replace").lower() in categories[name]]
    elif kind == b"PATTERN":
        names = [name for name in categories if glob_match(arguments[4].lower(), name.encode())]
    else:
        raise CommandError(errors.SYNTAX)
    reply.bulk_array([name.encode() for name in names])


def reply_words(reply: ReplyBuffer, words: Sequence[str]) -> None:
    """Append a set of simple strings."""
    reply.set(len(words))
    for word in words:
        reply.simple(word.encode())
