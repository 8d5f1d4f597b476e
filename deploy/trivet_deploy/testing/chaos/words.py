"""The commands, replies and names of an application as short texts that are safe for a terminal."""

import contextlib
import hashlib
import re
from collections.abc import Sequence
from typing import Final

from trivet_deploy.tables import key_text, printable
from trivet_wire.reply_reader import INCOMPLETE, ConnectionClosed, ErrorReply, reply_reader

_WORD_MAX: Final = 40
_WORDS_MAX: Final = 100
_REPLY_MAX: Final = 70
_DIGEST_MAX: Final = 7
_SCRIPTS: Final = frozenset([b"eval", b"evalsha", b"eval_ro", b"evalsha_ro"])
_NEEDS_NO_QUOTES: Final = re.compile(r"""[^\s"';]+""")


def command_text(requests: Sequence[Sequence[bytes]]) -> str:
    """Return a command, or those of a transaction, as one short line without control characters."""
    texts = (" ".join(_words(request[:_WORDS_MAX])) for request in requests[:_WORDS_MAX])
    return _shortened("; ".join(texts), _WORDS_MAX)


def database_text(database: int) -> str:
    return f" in database {database}" if database else ""


def reply_text(reply: bytes) -> str:
    """Do the same for a reply, or for its beginning."""
    reader = reply_reader()
    reader.feed(reply)
    # A map whose keys are lists raises TypeError.
    with contextlib.suppress(ConnectionClosed, TypeError):
        if (value := reader.gets()) is not INCOMPLETE:
            return _shortened(_value(value), _REPLY_MAX)
    return "a long reply"


def _words(request: Sequence[bytes]) -> list[str]:
    """A script has the same name whether the client sends its text or its SHA-1."""
    words = list(map(_word, request))
    if len(request) > 1 and (name := request[0].lower()) in _SCRIPTS:
        is_text = not name.startswith(b"evalsha")
        digest = hashlib.sha1(request[1], usedforsecurity=False).hexdigest().encode() if is_text else request[1]
        words[1] = f"<script {_word(digest[:_DIGEST_MAX].lower())}>"
    return words


def error_text(error: BaseException) -> str:
    return _shortened(printable(f"{type(error).__name__}: {error}".removesuffix(": ")), _WORDS_MAX)


def name_text(name: str) -> str:
    return _shortened(printable(name), _REPLY_MAX)


def _value(value: object) -> str:
    if isinstance(value, ErrorReply):
        return printable(str(value))
    if isinstance(value, bytes):
        return _word(value)
    if isinstance(value, list | set):
        return f"[{', '.join(map(_value, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{_value(key)}: {_value(each)}' for key, each in value.items())}}}"
    return "nil" if value is None else printable(str(value))


def _word(word: bytes) -> str:
    text = printable(_shortened(key_text(word[: 4 * _WORD_MAX + 1]), _WORD_MAX))
    return text if _NEEDS_NO_QUOTES.fullmatch(text) else '"{}"'.format(text.replace('"', '\\"'))


def _shortened(text: str, limit: int) -> str:
    return text if len(text) <= limit else f"{text[: limit - 3]}..."
