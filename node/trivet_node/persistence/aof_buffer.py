"""The entries that wait to be written to the append-only file: annotations, and the effects of one command each.

Short entries are copied into chunks at once. Thousands of them wait during an fsync. As single objects they would lie
between the stored values, where each allocation and each later copy misses the processor's cache.
"""

from typing import Final, final

from librt.strings import BytesWriter
from mypy_extensions import i64

from trivet_node.persistence.aof_reader import SIZE_MARK
from trivet_node.persistence.aof_tail import has_ambiguous_value

_CHUNK_BYTES: Final = 512 * 1024
# An entry of this size is a chunk of its own, so that it is not copied.
_LONG_ENTRY_BYTES: Final = 32 * 1024


@final
class AofBuffer:
    def __init__(self) -> None:
        self.size_bytes: i64 = 0
        self._chunks: list[bytes] = []
        # The entries after the chunks. The writer keeps its memory from burst to burst.
        self._latest: BytesWriter = BytesWriter()
        # The number of chunks whose entries have their time, or need none.
        self._stamped_chunks: int = 0

    def __bool__(self) -> bool:
        return self.size_bytes != 0

    def append(self, entry: bytes) -> None:
        if has_ambiguous_value(entry):
            self.append(b"%b%d\r\n" % (SIZE_MARK, len(entry)))
        size: i64 = len(entry)
        self.size_bytes += size
        if size >= _LONG_ENTRY_BYTES:
            self.chunks().append(entry)
            return
        if len(self._latest) + size > _CHUNK_BYTES:
            self._end_chunk()
        self._latest.write(entry)

    def lacks_time(self) -> bool:
        return len(self._latest) != 0 or len(self._chunks) > self._stamped_chunks

    def stamp(self, line: bytes) -> None:
        """Put `line`, which may be empty, before the entries that were appended since the last call."""
        self._end_chunk()
        if line:
            self._chunks.insert(self._stamped_chunks, line)
            self.size_bytes += len(line)
        self._stamped_chunks = len(self._chunks)

    def chunks(self) -> list[bytes]:
        """Return all bytes. They stay in the buffer, because the write may fail."""
        self._end_chunk()
        return self._chunks

    def clear(self) -> None:
        self.size_bytes = 0
        self._chunks = []
        self._latest.truncate(0)
        self._stamped_chunks = 0

    def _end_chunk(self) -> None:
        if len(self._latest) != 0:
            self._chunks.append(self._latest.getvalue())
            self._latest.truncate(0)
