"""The earlier generations of the append-only file: the files that list them, and which of them must go.

A generation is a base file with the files for commands up to the next base. With `aof-history-seconds`, its files stay
where they are when a new base replaces them. Redis and earlier releases ignore them, because the manifest does not name
them. Two kinds of small files describe them:

    appendonly.aof.3.history    a manifest of the generation with base 3, whose comment has its times and sizes
    appendonly.aof.alive        until when the last file for commands is complete, although it has no later time

The list of a generation is on disk before the manifest drops its files, and is deleted after them. So no crash leaves
files that nothing names. A list does not count if the manifest still names its base, or if a file has another size.
aof_marks.py describes the times inside the files.
"""

import re
import zlib
from typing import Final, NamedTuple

from trivet_node.persistence.aof_manifest import Manifest, ManifestError, decode_manifest
from trivet_wire.units import MS_PER_S

# How often an idle node renews its Alive.
ALIVE_EVERY_MS: Final = MS_PER_S
_COMMENT: Final = re.compile(rb"# from ([0-9]{1,19}) until ([0-9]{1,19})\n")
_SIZE: Final = re.compile(rb"^# bytes ([0-9]{1,19})$", re.MULTILINE)
_ALIVE: Final = re.compile(rb"(([0-9]{19}) ([0-9]{19}) ([0-9]{19})) ([0-9a-f]{8})\n")


class Generation(NamedTuple):
    """`sizes` has the bytes of each of `manifest.files()`.

    `from_ms` is the time of its base, or 0 if the history was off then. At `until_ms` the next base has replaced it.
    """

    manifest: Manifest
    sizes: list[int]
    from_ms: int
    until_ms: int


class Alive(NamedTuple):
    """The node ran at `at_ms`. All its writes until then are in the first `size_bytes` of the file with this number."""

    at_ms: int
    increment: int
    size_bytes: int


def generation_name(name: str, base_number: int) -> str:
    """Return the name of a generation's list. `name` is the setting appendfilename."""
    return f"{name}.{base_number}.history"


def generation_names(name: str, names: list[str]) -> list[str]:
    """Return the lists of generations among the names in a directory, oldest first."""
    pattern = re.compile(re.escape(name) + r"\.[0-9]+\.history")
    return [each for _, each in sorted([(len(each), each) for each in names if pattern.fullmatch(each)])]


def encode_generation(generation: Generation) -> bytes:
    lines = [b"# from %d until %d\n" % (generation.from_ms, generation.until_ms)]
    lines += [b"# bytes %d\n" % size for size in generation.sizes]
    return b"".join(lines + [file.encode() for file in generation.manifest.files()])


def decode_generation(name: str, data: bytes) -> Generation:
    """Return the generation whose list has `data`. Raises ManifestError."""
    manifest = decode_manifest(name, data)
    times = _COMMENT.match(data)
    sizes = [int(each) for each in _SIZE.findall(data)]
    if times is None or len(sizes) != len(manifest.files()):
        raise ManifestError("The list of a generation lacks its times or sizes")
    return Generation(manifest, sizes, int(times[1]), int(times[2]))


def alive_name(name: str) -> str:
    return f"{name}.alive"


def encode_alive(alive: Alive) -> bytes:
    """Return a line of fixed length with a checksum, because the node overwrites it in place and does not sync it."""
    text = " ".join([str(each).zfill(19) for each in (alive.at_ms, alive.increment, alive.size_bytes)]).encode()
    return text + f" {zlib.crc32(text):08x}\n".encode()


def decode_alive(data: bytes) -> Alive | None:
    """Return None if the line is torn."""
    found = _ALIVE.fullmatch(data)
    if found is None or zlib.crc32(found[1]) != int(found[5], 16):
        return None
    return Alive(int(found[2]), int(found[3]), int(found[4]))
