"""Keeps passwords and tokens out of a recording, and so out of the terminal and all reports.

without_secrets() masks a recording once, when the drill ends, because an application uses a new session before a probe
gets its cookie. Only names are masked earlier: those of pages, which the drill shows while it runs, and those of keys,
because the relay's pattern of a key could keep a part of a secret.
"""

import re
from base64 import b64decode, urlsafe_b64decode
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final, TypeVar, cast
from urllib.parse import quote, quote_plus, unquote, unquote_plus
from uuid import UUID

import attrs

from trivet_deploy.drills.recording import CommandRecord, Line, Probe

# The short names count only at the end of a word, unlike in `author`, `keyword`, `passenger` and `design`.
_SECRET_NAME: Final = re.compile(
    r"(?i:token|secret|session|sessid|passw|passphrase|passcode|pwd|signature|jwt|credential|authori[sz]|authentic)"
    r"|(?i:auth|keys?|pass|sess|sig)(?![a-z])|^(?i:sid|code|otp)$"
)
# Whatever its name is, a long word of letters and digits is no parameter that a reader needs.
_TOKEN: Final = re.compile(r"(?=.*\d)(?=.*[A-Za-z])[\w%.~+/=-]{16,}")
_IN_QUERY: Final = re.compile(r"(?<=[?&])([^\s=&#?]+)=([^\s&#\"']+)")
_IN_JSON: Final = re.compile(r'"([^"]+)"\s*:\s*"([^"]+)"')
_IN_HEADER: Final = re.compile(r'(\w+)="?([^\s",;]+)')
# Hiding a shorter value, such as that of the cookie `consent=true`, would garble the application's output.
_LENGTH_MIN: Final = 6
# No ordinary word contains a secret of this length by chance.
_UNIQUE_LENGTH: Final = 12
# Rails puts `--` before the signature.
_SEPARATOR: Final = re.compile(r"[.:|]|--")
_ID: Final = re.compile(rb"[\w+/=-]{%d,}" % _UNIQUE_LENGTH)
_NOTHING: Final = "(?!)"
_UUID_BYTES: Final = 16
# Gorilla's cookies have Base64 inside Base64.
_LAYERS_MAX: Final = 2
# The texts that come from the user or the application. In the drill's own words, a short password would only garble.
_QUOTING_FIELDS: Final = {CommandRecord: "command", Line: "text", Probe: "error"}

_Data = TypeVar("_Data")


def secrets_in(headers: Sequence[tuple[str, str]], urls: Iterable[str], bodies: Iterable[str]) -> set[str]:
    """Return the tokens of requests, such as `abc` of `Authorization: Bearer abc`, as a server can see them."""
    found = set(_in_headers(headers))
    for text in (*urls, *(f"?{body}" for body in bodies)):
        pairs = [*_IN_QUERY.findall(text), *_IN_JSON.findall(text)]
        found.update(value for name, value in pairs if _is_secret(name, value))
    found |= {decode(each) for each in found for decode in (unquote, unquote_plus)}
    return with_url_forms(each for each in _with_contents(found, _LAYERS_MAX) if len(each) >= _LENGTH_MIN)


def _with_contents(tokens: set[str], layers: int) -> set[str]:
    """Add what the tokens contain. A session's ID, which becomes a key, can be encoded and signed."""
    parts = {part for each in tokens for part in _SEPARATOR.split(each) if len(part) >= _UNIQUE_LENGTH}
    decoded = {run for each in parts if layers for run in _decoded_texts(each)}
    return tokens | parts | (_with_contents(decoded, layers - 1) if decoded else set())


def _decoded_texts(token: str) -> Iterator[str]:
    """Yield the IDs in the token's Base64, of either alphabet, or in its hexadecimal digits."""
    for decode in (bytes.fromhex, lambda text: urlsafe_b64decode(f"{text}==")):
        with suppress(ValueError):
            data = decode(token)
            yield from (run.decode() for run in _ID.findall(data))
            if len(data) == _UUID_BYTES:
                yield from (data.hex(), str(UUID(bytes=data)))


def with_url_forms(secrets: Iterable[str]) -> set[str]:
    """Return the secrets, and the forms that they have in a URL."""
    plain = set(secrets)
    return plain | {encode(each, safe="", errors="surrogateescape") for each in plain for encode in (quote, quote_plus)}


def masked(text: str, secrets: Iterable[str]) -> str:
    """Hide the secrets, and those in the query of any URL. A short one is hidden only as a word of its own."""
    for secret in sorted((each for each in secrets if each in text), key=len, reverse=True):
        form = re.escape(secret)
        text = re.sub(form if len(secret) >= _UNIQUE_LENGTH else rf"(?<![A-Za-z0-9]){form}(?![A-Za-z0-9])", "***", text)
    return _IN_QUERY.sub(lambda pair: f"{pair[1]}=***" if _is_secret(pair[1], pair[2]) else pair[0], text)


def without_secrets(data: _Data, secrets: Collection[str], cookies: Iterable[str]) -> _Data:
    """Return a part of a recording without the secrets, and without the long values of these cookies.

    Each value of a cookie gets a number, because the checkers count different keys.
    """
    found = (each for each in secrets_in([("Cookie", pair) for pair in cookies], [], []) if len(each) >= _UNIQUE_LENGTH)
    pattern = re.compile("|".join(map(re.escape, sorted(found, key=len, reverse=True))) or _NOTHING)
    numbers: dict[str, int] = {}

    def hidden(value: Any) -> Any:
        if type(value) is str:
            return pattern.sub(lambda match: f"***{numbers.setdefault(match[0], len(numbers) + 1)}", value)
        if type(value) in (list, tuple):
            return type(value)(map(hidden, value))
        if isinstance(value, dict):
            return {hidden(key): hidden(each) for key, each in value.items()}
        if not attrs.has(type(value)):
            return value
        fields = attrs.asdict(value, recurse=False)
        if quoting := _QUOTING_FIELDS.get(type(value)):
            fields[quoting] = masked(fields[quoting], secrets)
        return attrs.evolve(value, **{name: hidden(each) for name, each in fields.items()})

    return cast("_Data", hidden(data))


def _is_secret(name: str, value: str) -> bool:
    return bool(_SECRET_NAME.search(name) or _TOKEN.fullmatch(value))


def _in_headers(headers: Sequence[tuple[str, str]]) -> Iterator[str]:
    for name, value in headers:
        if name.lower() == "cookie":
            yield from (each.partition("=")[2].strip(' "') for each in value.split(";"))
        elif name.lower() not in ("host", "content-type", "accept"):
            yield from (word for word in value.split()[-1:] if _is_secret(name, word))
            yield from (word for part, word in _IN_HEADER.findall(value) if _is_secret(part, word))
            if value.lower().startswith("basic "):
                with suppress(ValueError):
                    user, _, password = b64decode(value.split()[-1]).decode().partition(":")
                    # Some services take their key in place of the user.
                    yield from (user, password) if not password or _TOKEN.fullmatch(user) else (password,)
