"""One line of MONITOR, such as `1700000000.123456 [0 127.0.0.1:50000] "GET" "a"`, and the keys in it."""

import codecs
import hashlib
import re
from collections.abc import Sequence
from typing import Final

import attrs

from trivet_deploy.tables import key_text
from trivet_wire.command_facts import GROUPS, SCRIPTS
from trivet_wire.key_specs import KeySpec
from trivet_wire.option_keys import KEY_FINDERS

PLACES: Final = {
    name: [KeySpec(*each) for each in places] for places, _, names in GROUPS for name in names.encode().split()
}
# An address of IPv6 has brackets of its own.
_HEAD: Final = re.compile(rb'\d+\.\d+ \[(\d+) (.*?)\] (?=")')
_WORD: Final = re.compile(rb'"((?:[^"\\]++|\\.)*+)"')
_KEY_BYTES_SHOWN: Final = 120
_WORDS_SHOWN: Final = 8
_DIGITS_SHOWN: Final = 8


@attrs.frozen
class Call:
    """A command that has run. `name` is in lower case, and `client` is an address, `unix:PATH` or `lua`."""

    database: int
    client: bytes
    name: bytes
    words: Sequence[bytes]
    key_indices: Sequence[int]
    # Shard channels count as keys, because they have slots too.
    keys: Sequence[bytes]

    @property
    def title(self) -> str:
        """The command's name. A script also has the beginning of its SHA-1, and a function its name."""
        if self.name not in SCRIPTS or len(self.words) < 2:
            return shown(self.name.upper())
        if self.name.startswith(b"fcall"):
            return f"FCALL {shown(self.words[1])}"
        is_text = b"sha" not in self.name
        digest = hashlib.sha1(self.words[1], usedforsecurity=False).hexdigest() if is_text else shown(self.words[1])
        return f"EVAL {digest[:_DIGITS_SHOWN].lower()}"

    @property
    def example(self) -> str:
        """The command with its keys, and with `?` for each run of other arguments."""
        words, keys = [self.title], set(self.key_indices)
        for index in range(3 if self.name in SCRIPTS else 1, len(self.words)):
            if len(words) > _WORDS_SHOWN:
                return " ".join([*words, "..."])
            if index in keys:
                words.append(shown(self.words[index]))
            elif index - 1 in keys or len(words) == 1:
                words.append("?")
        return " ".join(words)


def shown(key: bytes) -> str:
    """Return the beginning of a key as text."""
    return key_text(key[:_KEY_BYTES_SHOWN]) + ("*" if len(key) > _KEY_BYTES_SHOWN else "")


def parse_call(line: bytes) -> Call | None:
    """Return None if this is no line of MONITOR."""
    if (head := _HEAD.match(line)) is None:
        return None
    try:
        # Python knows all escapes of Redis, and split_words() would take a hundred times as long.
        words = [codecs.escape_decode(word)[0] if b"\\" in word else word for word in _WORD.findall(line, head.end())]
        name = words[0].lower()
    except (ValueError, IndexError):
        return None
    indices = _key_indices(name, words)
    return Call(int(head[1]), head[2], name, words, indices, [words[index] for index in indices])


def _key_indices(name: bytes, words: Sequence[bytes]) -> list[int]:
    # These are all commands that have keys behind a keyword.
    if name in KEY_FINDERS:
        return KEY_FINDERS[name](words)
    places = PLACES.get(name) or PLACES.get(b"|".join(words[:2]).lower(), [])
    return [index for place in places for index in place.positions(words)]
