"""Keeps passwords and tokens out of a recording, and so out of the terminal and all reports."""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final
from urllib.parse import quote, unquote, unquote_plus

_SECRET_NAME: Final = re.compile(r"(?i)auth|token|key|secret|sess|pass|pwd|sig|jwt|credential|^(sid|code|otp)$")
# Whatever its name is, a long word of letters and digits is no parameter that a reader needs.
_TOKEN: Final = re.compile(r"(?=.*\d)(?=.*[A-Za-z])[\w%.~+/=-]{16,}")
_IN_QUERY: Final = re.compile(r"(?<=[?&])([^\s=&#?]+)=([^\s&#\"']+)")
_IN_JSON: Final = re.compile(r'"([^"]+)"\s*:\s*"([^"]+)"')
# Hiding a shorter value, such as that of the cookie `consent=true`, would garble the application's output.
_LENGTH_MIN: Final = 6
# No ordinary word contains a secret of this length by chance.
_UNIQUE_LENGTH: Final = 12


def secrets_in(headers: Sequence[tuple[str, str]], urls: Iterable[str], bodies: Iterable[str]) -> set[str]:
    """Return the tokens of requests, such as `abc` of `Authorization: Bearer abc`, as a server can see them."""
    found = set(_in_headers(headers))
    for text in (*urls, *(f"?{body}" for body in bodies)):
        pairs = [*_IN_QUERY.findall(text), *_IN_JSON.findall(text)]
        found.update(value for name, value in pairs if _is_secret(name, value))
    found |= {decode(each) for each in found for decode in (unquote, unquote_plus)}
    # A signed cookie has the session's ID, which becomes a key, before its signature.
    found |= {part for each in found for part in re.split("[.:|]", each) if len(part) >= _UNIQUE_LENGTH}
    return {each for each in found if len(each) >= _LENGTH_MIN}


def masked(text: str, secrets: Iterable[str]) -> str:
    """Hide the secrets, also in the form that they have in a URL, and those in the query of any URL.

    A short secret is hidden only where it stands as a word of its own.
    """
    for secret in sorted(secrets, key=len, reverse=True):
        for form in map(re.escape, (quote(secret, safe="", errors="surrogateescape"), secret)):
            pattern = form if len(secret) >= _UNIQUE_LENGTH else rf"(?<![A-Za-z0-9]){form}(?![A-Za-z0-9])"
            text = re.sub(pattern, "***", text)
    return _IN_QUERY.sub(lambda pair: f"{pair[1]}=***" if _is_secret(pair[1], pair[2]) else pair[0], text)


def _is_secret(name: str, value: str) -> bool:
    return bool(_SECRET_NAME.search(name) or _TOKEN.fullmatch(value))


def _in_headers(headers: Sequence[tuple[str, str]]) -> Iterator[str]:
    for name, value in headers:
        if name.lower() == "cookie":
            yield from (each.partition("=")[2].strip(' "') for each in value.split(";"))
        elif name.lower() not in ("host", "content-type", "accept"):
            yield from (word for word in value.split()[-1:] if _is_secret(name, word))
