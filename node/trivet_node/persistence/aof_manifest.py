"""The manifest of the append-only file: the list of its files.

    file appendonly.aof.2.base.rdb seq 2 type b     the data at the last rewrite
    file appendonly.aof.4.incr.aof seq 4 type i     the commands since then, in one or more files

Files of type h are no longer needed, and about to be deleted. (Redis 7.0: aof.c, "AOF Manifest file implementation".)

Comments, which Redis ignores, tell the next start about the files: `# ended`, and one of the changes below.
"""

import re
from typing import Final, NamedTuple, final

from trivet_wire.config_text import config_line, to_bytes, to_text
from trivet_wire.quoting import split_words

BASE: Final = "b"
HISTORY: Final = "h"
INCREMENT: Final = "i"

_LINE_MAX: Final = 1024
_WORDS_MIN: Final = 6
_NUMBER: Final = re.compile(rb"[+-]?[0-9]+")
_ENDING: Final = re.compile(rb"# ended (\S+) ([0-9]{1,19}) ([0-9a-f]{8})\n")

# What has happened to the files since a node has last started with them. A repair has cut off their end:
REPAIRED: Final = b"# repaired\n"
# A primary has cut off their end by itself. This stays until it has the data of a replica:
DAMAGED: Final = b"# damaged\n"
# An operator has declared that the shard shall have these data:
EDITED: Final = b"# edited\n"


class ManifestError(Exception):
    """The manifest cannot be used. The message is that of Redis."""


class Ending(NamedTuple):
    """How a shutdown has left the files: see shell/aof_checksums.py. Size and checksum are those of the last file."""

    summary: bytes
    size_bytes: int
    checksum: int


@final
class AofFile:
    """One line of a manifest."""

    def __init__(self, name: str, number: int, kind: str) -> None:
        self.name: str = name
        self.number: int = number
        self.kind: str = kind

    def encode(self) -> bytes:
        return to_bytes(config_line("file", self.name, "seq", self.number, "type", self.kind) + "\n")


@final
class Manifest:
    """The files of one append-only file. `name` is the setting appendfilename."""

    def __init__(self, name: str) -> None:
        self.name: str = name
        self.base: AofFile | None = None
        self.increments: list[AofFile] = []
        self.history: list[AofFile] = []
        # A copy has no ending, because it is made for other files.
        self.ending: Ending | None = None
        # REPAIRED, DAMAGED, EDITED or empty.
        self.change: bytes = b""
        self._base_number: int = 0
        self._increment_number: int = 0
        # The highest number of a base in the earlier generations.
        self._taken_base_number: int = 0

    def copy(self) -> "Manifest":
        """Return a copy. Change it and write it to disk, then use it instead of this one."""
        other = Manifest(self.name)
        other.base = self.base
        other.increments = list(self.increments)
        other.history = list(self.history)
        other.change = self.change
        other._base_number = self._base_number
        other._increment_number = self._increment_number
        other._taken_base_number = self._taken_base_number
        return other

    def avoid_names_of(self, other: "Manifest") -> None:
        """Give later files higher numbers than those of `other`. Without files for commands, they would begin at 1."""
        self._taken_base_number = max(self._taken_base_number, other._base_number)
        self._increment_number = max(self._increment_number, other._increment_number)

    def files(self) -> list[AofFile]:
        """Return the files with the data, in their order."""
        return [self.base, *self.increments] if self.base is not None else list(self.increments)

    def base_number(self) -> int:
        return self._base_number

    def next_base_name(self, extension: str) -> str:
        """Return the name that the next base file gets. The extension is `rdb` or `aof`."""
        return f"{self.name}.{self._next_base_number()}.base.{extension}"

    def _next_base_number(self) -> int:
        return max(self._base_number, self._taken_base_number) + 1

    def replace_base(self, name: str, kept_increments: int) -> None:
        """Make `name` the base. The files that it replaces become history: all but the last `kept_increments`."""
        count = len(self.increments) - kept_increments
        # Redis' order.
        replaced = self.increments[:count] + ([self.base] if self.base is not None else [])
        self.history = [AofFile(file.name, file.number, HISTORY) for file in replaced] + self.history
        self.increments = self.increments[count:]
        self._base_number = self._next_base_number()
        self.base = AofFile(name, self._base_number, BASE)

    def add_increment(self) -> str:
        """Add a new file for commands and return its name."""
        self._increment_number += 1
        name = f"{self.name}.{self._increment_number}.incr.aof"
        self.increments.append(AofFile(name, self._increment_number, INCREMENT))
        return name

    def adopt_old_file(self) -> None:
        """Make the file that Redis before 7.0 has written the base. It has no number in its name."""
        self._base_number = 1
        self.base = AofFile(self.name, 1, BASE)

    def encode(self) -> bytes:
        base = [self.base] if self.base is not None else []
        comments = b"" if self.ending is None else b"# ended %s %d %08x\n" % self.ending
        comments += self.change
        return comments + b"".join([file.encode() for file in [*base, *self.history, *self.increments]])

    def add(self, file: AofFile) -> None:
        """Add a file that a line of the manifest names. Raises ManifestError."""
        if file.kind == BASE:
            if self.base is not None:
                raise ManifestError("Found duplicate base file information")
            self.base = file
            self._base_number = file.number
        elif file.kind == HISTORY:
            self.history.append(file)
        elif file.kind == INCREMENT:
            if file.number <= self._increment_number:
                raise ManifestError("Found a non-monotonic sequence number")
            self.increments.append(file)
            self._increment_number = file.number
        else:
            raise ManifestError("Unknown AOF file type")


def decode_manifest(name: str, data: bytes) -> Manifest:
    """Return the manifest that a file with `data` holds. Raises ManifestError."""
    manifest = Manifest(name)
    if not data:
        raise ManifestError("Found an empty AOF manifest")
    for number, line in enumerate(data.splitlines(keepends=True), start=1):
        if line.startswith(b"#"):
            if line in (REPAIRED, DAMAGED, EDITED):
                manifest.change = line
            if found := _ENDING.fullmatch(line):
                manifest.ending = Ending(found[1], int(found[2]), int(found[3], 16))
            continue
        try:
            if len(line) > _LINE_MAX or not line.endswith(b"\n"):
                raise ManifestError("The AOF manifest file contains too long line")
            manifest.add(_decode_line(line))
        except ManifestError as error:
            raise ManifestError(f"{error}, at line {number}: '{to_text(line.strip())}'") from None
    return manifest


def _decode_line(line: bytes) -> AofFile:
    words = split_words(line)
    if words is None or len(words) < _WORDS_MIN or len(words) % 2:
        raise ManifestError("Invalid AOF manifest file format")
    # Later versions may add further pairs.
    pairs = {word.lower(): value for word, value in zip(words[::2], words[1::2], strict=True)}
    name = to_text(pairs.get(b"file", b""))
    if "/" in name:
        raise ManifestError("File can't be a path, just a filename")
    found = _NUMBER.match(pairs.get(b"seq", b""))
    number = int(found[0]) if found else 0
    kind = to_text(pairs.get(b"type", b"")[:1])
    if not name or number == 0 or not kind:
        raise ManifestError("Invalid AOF manifest file format")
    return AofFile(name, number, kind)
