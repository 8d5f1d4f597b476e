r"""Quotes bytes as Redis does in its configuration and in MONITOR, and splits lines with such words.

(Redis: sds.c sdscatrepr and sdssplitargs.)
"""

import codecs
from typing import Final

# Python's escapes are those of Redis, except for the double quote, the bell and the backspace.
_ESCAPE: Final = codecs.getencoder("unicode_escape")
_HEX_DIGITS: Final = b"0123456789abcdefABCDEF"
_UNESCAPED: Final = {ord("n"): 10, ord("r"): 13, ord("t"): 9, ord("b"): 8, ord("a"): 7}


def quoted(data: bytes) -> bytes:
    r"""Return `data` in double quotes, with escapes such as \n or \xHH for bytes that are not printable ASCII."""
    text = _ESCAPE(data.decode("latin-1"))[0]
    if 7 in data or 8 in data:
        # The data can have a backslash before `x07`. So a NUL stands for each escaped backslash meanwhile.
        text = text.replace(rb"\\", b"\0").replace(rb"\x07", rb"\a").replace(rb"\x08", rb"\b").replace(b"\0", rb"\\")
    return b'"%b"' % text.replace(b'"', rb"\"")


def split_words(line: bytes) -> list[bytes] | None:
    r"""Return the words of an inline command or a configuration line; None if quotes do not balance.

    In double quotes, \n \r \t \b \a \xHH are escapes, and a backslash before any other byte is dropped. In single
    quotes only \' is an escape. A space or the end of the line must follow a closing quote. A NUL ends the line.
    """
    line = line.partition(b"\0")[0]
    words: list[bytes] = []
    position = 0
    while True:
        while position < len(line) and line[position] in b" \t\n\v\f\r":
            position += 1
        if position >= len(line):
            return words
        word = bytearray()
        end = _read_word(line, position, word)
        if end < 0:
            return None
        words.append(bytes(word))
        position = end


def _read_word(line: bytes, position: int, word: bytearray) -> int:
    """Append one word to `word`. Return the position after it, or -1 if its quotes do not balance."""
    while position < len(line) and line[position] not in b" \n\r\t":
        byte = line[position]
        if byte == ord('"') or byte == ord("'"):
            return _read_quoted(line, position, word)
        word.append(byte)
        position += 1
    return position


def _read_quoted(line: bytes, opening: int, word: bytearray) -> int:
    quote = line[opening]
    position = opening + 1
    while position < len(line):
        byte = line[position]
        if byte == quote:
            behind = position + 1
            return behind if behind == len(line) or line[behind] in b" \t\n\v\f\r" else -1
        if byte == ord("\\") and position + 1 < len(line):
            position += _read_escape(line, position, quote, word)
        else:
            word.append(byte)
            position += 1
    return -1


def _read_escape(line: bytes, position: int, quote: int, word: bytearray) -> int:
    """Append the byte of the escape at `position`. Return the length of the escape."""
    escaped = line[position + 1]
    if quote == ord("'"):
        if escaped == quote:
            word.append(escaped)
            return 2
        word.append(ord("\\"))
        return 1
    digits = line[position + 2 : position + 4]
    if escaped == ord("x") and len(digits) == 2 and digits[0] in _HEX_DIGITS and digits[1] in _HEX_DIGITS:
        word.append(int(digits, 16))
        return 4
    word.append(_UNESCAPED.get(escaped, escaped))
    return 2
