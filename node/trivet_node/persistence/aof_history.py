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
from typing import Final, NamedTuple, final

from trivet_node.persistence.aof_manifest import Manifest, ManifestError, decode_manifest
from trivet_node.persistence.aof_marks import SETTING, Gap, NodeState
from trivet_node.persistence.aof_reader import AofReader
from trivet_wire.units import MS_PER_S

# How often an idle node renews its Alive.
ALIVE_EVERY_MS: Final = MS_PER_S
# The history leaves a tenth of the disk free, but at most this much, and besides room for a rewrite.
_RESERVE_MAX_BYTES: Final = 1024**3
_COMMENT: Final = re.compile(rb"# from ([0-9]{1,19}) until ([0-9]{1,19})\n")
_SIZE: Final = re.compile(rb"^# bytes ([0-9]{1,19})$", re.MULTILINE)
_ALIVE: Final = re.compile(rb"(([0-9]{19}) ([0-9]{19}) ([0-9]{19}) ([0-9]{19})) ([0-9a-f]{8})\n")


class Generation(NamedTuple):
    """`sizes` has the bytes of each of `manifest.files()`.

    `from_ms` is the first time in its files. At `until_ms` the next base has replaced it.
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
    # A checksum of the machine's boot ID.
    boot: int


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
    text = " ".join([str(each).zfill(19) for each in list(alive)]).encode()
    return text + f" {zlib.crc32(text):08x}\n".encode()


def decode_alive(data: bytes) -> Alive | None:
    """Return None if the line is torn."""
    found = _ALIVE.fullmatch(data)
    if found is None or zlib.crc32(found[1]) != int(found[6], 16):
        return None
    return Alive(int(found[2]), int(found[3]), int(found[4]), int(found[5]))


def lacking_bytes(free_bytes: int, disk_bytes: int, current_bytes: int) -> int:
    """Return how much the history must free. A rewrite can need as much as the current generation has."""
    return max(0, min(disk_bytes // 10, _RESERVE_MAX_BYTES) + current_bytes - free_bytes)


@final
class AofHistory:
    """What a running node knows about its history. Times are Unix milliseconds, or 0 for none."""

    def __init__(self) -> None:
        # Oldest first.
        self.generations: list[Generation] = []
        self.early_deletions: int = 0
        # The first time in the files that the next base replaces, and in the open file for commands.
        self.from_ms: int = 0
        self._file_ms: int = 0
        # The time of the last Begin, and the cause of the next one.
        self.begun_ms: int = 0
        self.next_cause: str = SETTING
        # A start that fails must leave the files unchanged, so marks wait for its end.
        self.is_starting: bool = False
        # The last state in the file.
        self.state: NodeState | None = None
        self.may_have_new_state: bool = False
        # These two are monotonic.
        self.next_alive_ms: int = 0
        self.next_limit_ms: int = 0
        # Both clocks at the last tick.
        self.watched_ms: int = 0
        self.watched_monotonic_ms: int = 0

    def begun(self, now_ms: int) -> None:
        self.begun_ms = now_ms
        self._file_ms = self._file_ms or now_ms
        self.next_cause = SETTING

    def file_closed(self) -> None:
        self.from_ms = self.from_ms or self._file_ms
        self._file_ms = 0

    def forget_current(self) -> None:
        """Let the next rewrite delete the current generation, unless it gets times again before that rewrite starts."""
        self.from_ms = 0
        self._file_ms = 0

    def since_ms(self) -> int:
        """Return the first time in any file. Gaps may follow."""
        return self.generations[0].from_ms if self.generations else self.from_ms or self._file_ms

    def size_bytes(self) -> int:
        return sum([sum(each.sizes) for each in self.generations])

    def is_oldest_expired(self, age_ms: int, now_ms: int) -> bool:
        return len(self.generations) != 0 and (age_ms == 0 or now_ms - self.generations[0].until_ms >= age_ms)


@final
class LoadedTimes:
    """What the files that a node has loaded say about their times."""

    def __init__(self) -> None:
        self.first_ms: int = 0
        self.last_ms: int = 0
        # Whether no End follows the last time, as after a crash.
        self.is_timed: bool = False
        # Whether the end was cut off, or someone has edited the files.
        self.is_changed: bool = False
        # Of the last file: its number and size, the offset of its last mark, and the end of its last command.
        self._number: int = 0
        self._size_bytes: int = 0
        self._marked_bytes: int = 0
        self._valid_bytes: int = 0

    def add_file(self, number: int, commands: AofReader, valid_bytes: int) -> None:
        """Call this for each file that has been read, in their order."""
        if commands.offset != 0:
            self.first_ms = self.first_ms or commands.times.first_ms
            self.last_ms = commands.times.last_ms or self.last_ms
            self.is_timed = commands.times.at_ms is not None
        self._number = number
        self._size_bytes = commands.offset
        self._marked_bytes = commands.marked_bytes
        self._valid_bytes = valid_bytes

    def find_gap(self, alive: Alive | None, boot: int, syncs_each_write: bool) -> Gap | None:
        """Return a Gap unless the files end with the data that the previous process had at its end."""
        if self.is_changed and self.last_ms != 0:
            return Gap(self.last_ms, "the files were cut or edited")
        if not self.is_timed:
            return None
        if (alive is None or alive.boot != boot) and not syncs_each_write:
            return Gap(self.last_ms, "the machine may have lost the last writes")
        return None if alive is None or alive.increment != self._number else self._compare(alive)

    def _compare(self, alive: Alive) -> Gap | None:
        if alive.size_bytes > self._size_bytes:
            return Gap(self.last_ms, "the end of the file is missing")
        # A node writes a new time before the first command after each Alive.
        if self._marked_bytes < alive.size_bytes < self._valid_bytes:
            return Gap(self.last_ms, "a server has written without times")
        return None
