"""Which memory is moved to huge pages."""

import ctypes
import mmap

import pytest

from trivet_node.system.huge_pages import used_regions

_MB = 1024 * 1024


def region(first: int, last: int, used_kib: int, name: str = "", flags: str = "rw-p") -> str:
    inode = "00:00 0" if not name or name.startswith("[") else "fe:00 247749"
    return (
        f"{first:x}-{last:x} {flags} 00000000 {inode}    {name}\nSize:    {(last - first) // 1024} kB\n"
        f"KernelPageSize:        4 kB\nRss:      {used_kib} kB\nAnonymous:    {used_kib} kB\nVmFlags: rd wr mr \n"
    )


def test_used_memory_without_a_file_is_chosen() -> None:
    smaps = "".join(
        [
            region(0x10000000, 0x10C00000, 12 * 1024, "[heap]"),
            region(0x20001000, 0x20E00000, 14 * 1024),
            region(0x30000000, 0x30C00000, 12 * 1024, "/usr/lib/data"),
            region(0x40000000, 0x40C00000, 12 * 1024, flags="r--p"),
        ]
    )
    assert used_regions(smaps.encode()) == [(0x10000000, 12 * _MB), (0x20200000, 12 * _MB)]


def test_small_and_mostly_unused_regions_stay_as_they_are() -> None:
    smaps = region(0x10000000, 0x10100000, 1024) + region(0x20000000, 0x20800000, 100)
    assert used_regions(smaps.encode()) == []


@pytest.mark.linux("/proc")
def test_the_kernel_describes_memory_in_this_form() -> None:
    with mmap.mmap(-1, 8 * _MB, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS) as memory:
        memory.write(b"x" * len(memory))
        address = ctypes.addressof(ctypes.c_char.from_buffer(memory))
        with open("/proc/self/smaps", "rb") as smaps:
            regions = used_regions(smaps.read())
    assert any(begin <= address + 4 * _MB < begin + length for begin, length in regions)
