"""Moves a large dataset to huge pages, so that requests for random keys take less time.

With pages of 4 KiB, the processor forgets the addresses of most pages of a large dataset. Each look-up then waits for
the page table. The kernel moves the memory in a thread, while the node goes on. (Linux 6.1 and later: MADV_COLLAPSE.)
"""

import re
from typing import Final

import trio

from trivet_wire.process import linux

_PAGE_BYTES: Final = 2 * 1024 * 1024
# A node without data has about 44 MiB. With 20 MiB of data, GET takes 15 % less processor time in huge pages.
_RESIDENT_MIN_BYTES: Final = 48 * 1024 * 1024
# The memory is examined again when it has grown by this much and by this share.
_GROWTH_MIN_BYTES: Final = 4 * 1024 * 1024
_GROWTH_SHARE: Final = 64
# Huge pages occupy memory where a region had none, so regions that are used less stay as they are.
_USED_MIN_PERCENT: Final = 90
# A region of private memory without a file: its addresses, its size and the used part in KiB.
_REGION: Final = re.compile(
    rb"^([0-9a-f]+)-([0-9a-f]+) rw-p \S+ \S+ 0 *(?:\[heap\])?\nSize: +(\d+) kB\n(?:\w+: .*\n)*?Anonymous: +(\d+) kB$",
    re.M,
)


class HugePages:
    """Moves the memory of this process to huge pages whenever it has grown."""

    def __init__(self) -> None:
        self._examined_bytes = 0
        # None while run() does not wait.
        self._has_grown: trio.Event | None = None

    def check(self) -> None:
        """Call this about once a second, if the node has data."""
        if self._has_grown is None:
            return
        if linux.has_children():
            # They share the memory, and a huge page would be a copy. Each write meanwhile splits a huge page.
            self._examined_bytes = 0
            return
        resident_bytes = _resident_bytes()
        enough_bytes = max(_GROWTH_MIN_BYTES, resident_bytes // _GROWTH_SHARE)
        if resident_bytes >= _RESIDENT_MIN_BYTES and resident_bytes - self._examined_bytes >= enough_bytes:
            self._has_grown.set()

    async def run(self) -> None:
        """Move the memory when check() asks for it. Ends if the kernel cannot do that."""
        while not linux.IS_PORTABLE:
            self._has_grown = trio.Event()
            await self._has_grown.wait()
            self._has_grown = None
            if not await trio.to_thread.run_sync(_collapse_regions):
                return
            self._examined_bytes = _resident_bytes()


def used_regions(smaps: bytes) -> list[tuple[int, int]]:
    """Return address and length of each large region that is in use, aligned to huge pages. `smaps` is from /proc."""
    regions = []
    # A search for all regions at once would block the event loop for milliseconds.
    for region in _REGION.finditer(smaps):
        first, end, size_kib, used_kib = region.groups()
        begin = -(-int(first, 16) // _PAGE_BYTES) * _PAGE_BYTES
        length = int(end, 16) // _PAGE_BYTES * _PAGE_BYTES - begin
        if length > 0 and int(used_kib) * 100 >= int(size_kib) * _USED_MIN_PERCENT:
            regions.append((begin, length))
    return regions


def _collapse_regions() -> bool:
    """Ask the kernel to use huge pages. Return whether it did so anywhere."""
    moved = [linux.move_to_huge_pages(begin, length) for begin, length in used_regions(linux.memory_regions())]
    return not moved or any(moved)


def _resident_bytes() -> int:
    _, resident, _ = linux.memory_sizes()
    return resident
