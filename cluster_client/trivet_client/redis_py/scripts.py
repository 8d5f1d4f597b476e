"""Refuses the scripts that would give a wrong result without an error, in a cluster or with a prefix.

A server cannot refuse them: it does not know that the program expects one server, or that the keys have a prefix. So
the client reads the text of a script. It sees only calls that name their command, as `redis.call('GET', KEYS[1])` does,
and does not follow variables. `trivet lint` sees what a script really does.
"""

import hashlib
import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from trivet_client.core.command_table import KNOWN_COMMANDS
from trivet_client.redis_py.plans import SCRIPTS, Plan, Words, refused
from trivet_client.redis_py.prefixes import OVER_ALL_KEYS

_WITH_TEXT: Final = frozenset({b"EVAL", b"EVAL_RO"})
_WITH_SHA: Final = frozenset({b"EVALSHA", b"EVALSHA_RO"})
COMMANDS: Final = frozenset({*_WITH_TEXT, *_WITH_SHA, b"SCRIPT"})

_TOKEN: Final = re.compile(
    rb"""(?:--)?\[(=*)\[.*?(?:\]\1\]|\Z)  # a long comment or string
    | --[^\n]*
    | "(?:\\.|[^"\\])*"? | '(?:\\.|[^'\\])*'?
    | (?:redis|server)\.p?call\s*\(
    | \w+ | \S""",
    re.VERBOSE | re.DOTALL,
)
_CALL: Final = re.compile(rb"(?:redis|server)\.p?call\s*\(")
_NAME: Final = re.compile(rb"""["'](\w+)["']""")
_DECLARED_KEY: Final = re.compile(rb"KEYS\[\w+\]")


class Hazards(NamedTuple):
    """Each field has the name of a command that the script calls in this way, or None."""

    over_all_keys: str | None = None
    with_own_key: str | None = None
    with_key_as_value: str | None = None


# The scripts with a hazard that this process has sent with SCRIPT LOAD, by their SHA-1.
_LOADED: Final[dict[bytes, Hazards]] = {}


def refusal(words: Words, has_prefix: bool, is_cluster: bool) -> Plan | None:
    """Return the plan that refuses a command of COMMANDS, or None if it may run. Takes note of a SCRIPT LOAD."""
    if len(words) < 3:
        return None
    name = words[0].upper()
    if name in _WITH_TEXT:
        hazards = hazards_of(words[1])
    elif name in _WITH_SHA:
        script = SCRIPTS.get(words[1])
        hazards = _LOADED.get(words[1].lower(), Hazards()) if script is None else hazards_of(script.encoded)
    else:
        if words[1].upper() == b"LOAD" and any(hazards := hazards_of(words[2])):
            _LOADED[hashlib.sha1(words[2], usedforsecurity=False).hexdigest().encode()] = hazards
        return None
    has_keys = words[2] != b"0"
    if has_prefix and not has_keys and (command := hazards.over_all_keys or hazards.with_own_key):
        reason = f"with a prefix: its {command} would ignore the prefix. Pass the keys in KEYS"
    elif has_prefix and (command := hazards.with_key_as_value):
        reason = f"with a prefix: its {command} takes one of KEYS as a value, which would have the prefix"
    elif is_cluster and not has_keys and (command := hazards.over_all_keys):
        reason = f"in a cluster: it has no keys, and its {command} would reach only one shard"
    else:
        return None
    return refused(f"ERR trivet_client cannot run this script {reason}")


@lru_cache(maxsize=256)
def hazards_of(script: bytes) -> Hazards:
    tokens = [match[0] for match in _TOKEN.finditer(script) if not match[0].startswith(b"--")]
    over_all_keys = with_own_key = with_key_as_value = None
    reads_keys = b"KEYS" in tokens
    for first, *arguments in _calls(tokens):
        if (quoted := _NAME.fullmatch(first)) is None:
            continue
        name = quoted[1].upper()
        info = KNOWN_COMMANDS.get(name.lower())
        values: Words = []
        if name in OVER_ALL_KEYS or name == b"SCAN":
            over_all_keys = name.decode()
        elif name in (b"PUBLISH", b"SPUBLISH"):
            values = arguments
        elif info is not None and info.key_specs:
            if not reads_keys:
                with_own_key = name.decode()
            # In other commands, the places of the keys can depend on values that only the run shows.
            if info.has_only_first_key:
                values = arguments[1:]
        if any(map(_DECLARED_KEY.fullmatch, values)):
            with_key_as_value = name.decode()
    return Hazards(over_all_keys, with_own_key, with_key_as_value)


def _calls(tokens: Words) -> Iterator[Words]:
    """Yield the arguments of each redis.call(). Of a bracket inside an argument, only an index is kept."""
    # For each open bracket: the token that has opened it, and the texts between its commas.
    brackets: list[tuple[bytes, Words]] = [(b"", [b""])]
    for token in tokens:
        if token in (b"(", b"[", b"{") or _CALL.fullmatch(token):
            brackets.append((token, [b""]))
        elif token in (b")", b"]", b"}") and len(brackets) > 1:
            opener, parts = brackets.pop()
            if _CALL.fullmatch(opener):
                yield parts
            brackets[-1][1][-1] += b"[%s]" % parts[0] if opener == b"[" else b"()"
        elif token == b",":
            brackets[-1][1].append(b"")
        elif len(brackets) > 1:
            brackets[-1][1][-1] += token
