"""The stored form of indexes and aliases. Only these entries are saved and replicated; each node builds its indexes.

An entry has a version, so that the shards of a cluster can merge their catalogs: of two entries for one name, the newer
one counts. An entry without words is a tombstone, which says that the name was dropped. Only cluster nodes keep those.

A node needs neither a parser nor the extra `search` to keep entries. In the replication stream and the append-only
file, a change is the argument of a PING, which other servers ignore:

    mark      `trivet-search`
    action    one byte. S: store these entries. F: forget all entries. R: these are all entries, for a replica that
              may have missed changes
    entries   for each: the number of its strings, and each string after its size. Numbers have 4 bytes, little-endian.
              The strings are kind, name, counter in decimal digits, origin, and then the words

A snapshot has all entries in the aux field `trivet-search`. Readers ignore actions and keep kinds that they don't know.
"""

import hashlib
from typing import Final, final

SEARCH_MARK: Final = b"trivet-search"
STORE: Final = SEARCH_MARK + b"S"
FORGET: Final = SEARCH_MARK + b"F"
REPEAT: Final = SEARCH_MARK + b"R"

# The kinds of entries.
INDEX: Final = b"index"
ALIAS: Final = b"alias"

_NUMBER_BYTES: Final = 4
_HEAD_STRINGS: Final = 4
_COUNTER_MAX_DIGITS: Final = 18
_DIGEST_BYTES: Final = 8
# Approximate memory of an entry, and of each of its words, besides the text.
_ENTRY_BYTES: Final = 300
_WORD_BYTES: Final = 48


@final
class Entry:
    """An index or an alias. `words` are the FT.CREATE of an index, or the name of the index behind an alias."""

    def __init__(self, kind: bytes, name: bytes, counter: int, origin: bytes, words: list[bytes]) -> None:
        self.kind: bytes = kind
        self.name: bytes = name
        self.counter: int = counter
        # The node that has made this version.
        self.origin: bytes = origin
        self.words: list[bytes] = words

    def is_newer_than(self, other: "Entry") -> bool:
        return (self.counter, self.origin, self.words) > (other.counter, other.origin, other.words)

    def memory_bytes(self) -> int:
        return _ENTRY_BYTES + len(self.name) + sum([_WORD_BYTES + len(word) for word in self.words])


@final
class Catalog:
    """The entries of one node."""

    def __init__(self, keeps_tombstones: bool) -> None:
        # Rises with each change. It stays 0 on a node that never has an entry.
        self.generation: int = 0
        self.highest_counter: int = 0
        self.size_bytes: int = 0
        self._keeps_tombstones: bool = keeps_tombstones
        self._entries: dict[tuple[bytes, bytes], Entry] = {}
        self._digest: bytes = b""

    def entries(self) -> list[Entry]:
        """Return all entries, also tombstones, in the same order on each node."""
        return [self._entries[place] for place in sorted(self._entries)]

    def living(self, kind: bytes) -> list[Entry]:
        """Return the entries of one kind that are no tombstones."""
        return [entry for entry in self.entries() if entry.kind == kind and entry.words]

    def has_indexes(self) -> bool:
        return any(entry.kind == INDEX and entry.words for entry in self._entries.values())

    def find(self, kind: bytes, name: bytes) -> Entry | None:
        """Return an entry, or None if it is missing or a tombstone."""
        entry = self._entries.get((kind, name))
        return entry if entry is not None and entry.words else None

    def behind_alias(self, name: bytes) -> Entry | None:
        """Return the index that has this alias, or None."""
        alias = self.find(ALIAS, name)
        return None if alias is None else self.find(INDEX, alias.words[0])

    def resolve(self, name: bytes) -> Entry | None:
        """Return the index that has this name or alias, or None."""
        entry = self.find(INDEX, name)
        return self.behind_alias(name) if entry is None else entry

    def newer_among(self, entries: list[Entry]) -> list[Entry]:
        """Return those of `entries` that this catalog lacks, or has in an older version."""
        found: list[Entry] = []
        for entry in entries:
            known = self._entries.get((entry.kind, entry.name))
            if known is None or entry.is_newer_than(known):
                found.append(entry)
        return found

    def store(self, entries: list[Entry]) -> None:
        """Store entries, whatever their versions are."""
        for entry in entries:
            old = self._entries.pop((entry.kind, entry.name), None)
            if old is not None:
                self.size_bytes -= old.memory_bytes()
            if entry.words or self._keeps_tombstones:
                self._entries[entry.kind, entry.name] = entry
                self.size_bytes += entry.memory_bytes()
            self.highest_counter = max(self.highest_counter, entry.counter)
        self.generation += 1
        self._digest = b""

    def replace(self, entries: list[Entry]) -> None:
        """Replace all entries."""
        if entries or self._entries:
            self._entries, self.size_bytes = {}, 0
            self.store(entries)

    def encode(self) -> bytes:
        """Return the aux field of a snapshot; empty if there are no entries."""
        return encode_entries(self.entries())

    def changes(self) -> list[bytes]:
        """Return the changes that create all entries."""
        return [STORE + self.encode()] if self._entries else []

    def requests(self) -> list[list[bytes]]:
        """Return the commands with which a client creates the same indexes and aliases."""
        aliases = [alias for alias in self.living(ALIAS) if self.behind_alias(alias.name) is not None]
        creations = [index.words for index in self.living(INDEX)]
        return creations + [[b"FT.ALIASUPDATE", alias.name, alias.words[0]] for alias in aliases]

    def digest(self) -> bytes:
        """Return 8 bytes that are the same for catalogs with the same entries."""
        if not self._digest:
            self._digest = hashlib.sha256(self.encode()).digest()[:_DIGEST_BYTES]
        return self._digest


def encode_entries(entries: list[Entry]) -> bytes:
    parts: list[bytes] = []
    for entry in entries:
        strings = [entry.kind, entry.name, b"%d" % entry.counter, entry.origin, *entry.words]
        parts.append(len(strings).to_bytes(_NUMBER_BYTES, "little"))
        parts += [len(string).to_bytes(_NUMBER_BYTES, "little") + string for string in strings]
    return b"".join(parts)


def decode_entries(data: bytes) -> list[Entry] | None:
    """Return the entries that encode_entries() has written, or None if `data` is damaged."""
    entries: list[Entry] = []
    position = 0
    while position < len(data):
        strings, position = _read_strings(data, position)
        if len(strings) < _HEAD_STRINGS or not strings[2].isdigit() or len(strings[2]) > _COUNTER_MAX_DIGITS:
            return None
        entries.append(Entry(strings[0], strings[1], int(strings[2]), strings[3], strings[_HEAD_STRINGS:]))
    return entries


def _read_strings(data: bytes, position: int) -> tuple[list[bytes], int]:
    """Return the strings of one entry, none if `data` ends too early, and the position behind them."""
    count = int.from_bytes(data[position : position + _NUMBER_BYTES], "little")
    position += _NUMBER_BYTES
    strings: list[bytes] = []
    while len(strings) < count:
        begin = position + _NUMBER_BYTES
        position = begin + int.from_bytes(data[position:begin], "little")
        if position > len(data):
            return [], position
        strings.append(data[begin:position])
    return strings, position
