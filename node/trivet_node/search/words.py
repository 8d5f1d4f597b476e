"""Splits text into words and tags, as RediSearch does, and finds the stem of a word.

Spaces, tabs and ASCII punctuation other than `_` separate words, unless a backslash stands before them. Line breaks
and NUL always do, unlike in RediSearch. Other control characters vanish, so no word has one. A tag keeps all its bytes.
"""

import re
from typing import Any, Final

import Stemmer

from trivet_node.search.definitions import FieldDefinition, lower_case

# A shorter word of a document is not stemmed.
STEMMED_BYTES_MIN: Final = 4

# Each line of PyStemmer stems some words in its own way, so nodes with different lines would find different documents.
# pyproject.toml allows the same line.
STEMMER_LINE: Final = "3.1"

_BACKSLASH: Final = 92
_SEPARATORS: Final = b" \t\n\v\f\r,./(){}[]:;~!@#$%^&*-=+|'`\"<>?"
_CONTROLS: Final = bytes([*range(9), *range(14, 32), 127])
_UNICODE_LINE_BREAK: Final = re.compile("\x85|\u2028|\u2029".encode())
_TO_SPACES: Final = bytes.maketrans(_SEPARATORS, b" " * len(_SEPARATORS)).lower()
_WORD: Final = re.compile(rb"(?:[^%s\\]++|\\[^\n-\r]?)++" % re.escape(_SEPARATORS))
_WORD_OF_PHRASE: Final = re.compile(rb"(?:[^%s\\]++|\\[^\n-\r]?)++" % re.escape(_SEPARATORS.replace(b"$", b"")))
_ESCAPE: Final = re.compile(rb"\\(.?)", re.DOTALL)
_STEMMERS: Final[dict[bytes, Any]] = {}


def split_words(text: bytes) -> list[bytes]:
    """Return the words of a document in lower case, with any stop words."""
    text = text.replace(b"\0", b"\n")
    if not text.isascii():
        text = _UNICODE_LINE_BREAK.sub(b"\n", lower_case(text))
    if _BACKSLASH in text:
        return _without_escapes(_WORD.findall(text.lower()))
    return text.translate(_TO_SPACES, _CONTROLS).split()


def split_phrase(text: bytes) -> list[bytes]:
    """Return the words between the quotes of a query. There, `$` separates nothing."""
    return _without_escapes(_WORD_OF_PHRASE.findall(lower_case(text)))


def split_tags(field: FieldDefinition, text: bytes) -> list[bytes]:
    tags = [tag.strip() for tag in text.split(field.separator)] if field.separator else [text]
    return [tag if field.is_case_sensitive else lower_case(tag) for tag in tags if tag or field.indexes_empty]


def require_stemmer(language: bytes) -> None:
    """Raise ImportError if PyStemmer is of another line, and whatever it raises if it cannot stem this language."""
    if not Stemmer.version().startswith(STEMMER_LINE + "."):
        # The error names no version, because 3.0.0 calls itself 2.0.1.
        raise ImportError(f"PyStemmer must be {STEMMER_LINE}.x on all nodes, but this one has another version")
    stem(language, b"word")


def stem(language: bytes, word: bytes) -> bytes:
    """A word that is not UTF-8 is its own stem."""
    stemmer = _STEMMERS.get(language)
    if stemmer is None:
        # Without a cache: an index asks only once for each of its words.
        stemmer = _STEMMERS[language] = Stemmer.Stemmer(language.decode(), 0)
    try:
        found: bytes = stemmer.stemWord(word)
    except UnicodeDecodeError:
        return word
    return found


def _without_escapes(words: list[bytes]) -> list[bytes]:
    plain = [_ESCAPE.sub(rb"\1", word).translate(None, _CONTROLS + b"\t") for word in words]
    return [word for word in plain if word]
