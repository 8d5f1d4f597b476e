"""Returns free memory to the system, in small steps.

Python returns an arena of one megabyte when it holds no object. Its lists of deleted objects that it may use again can
keep hundreds of arenas, so FreeMemory empties these lists first.

glibc's malloc_trim() releases all free memory at once. Meanwhile no thread can allocate memory: for 500 MB that takes
25 ms or more. So FreeMemory allocates the free memory as large blocks, tells the kernel that their pages are not
needed, and frees the blocks again. Then malloc_trim() has little to do. The kernel tells when the free memory is used
up: a further block makes the process larger.

malloc() itself returns only the end of its heap. After heavy writes, values lie between the freed buffers of the
append-only file, of replicas and of snapshots, so the process would keep its largest size. Surplus notices that.
"""

import ctypes
import time
from typing import Final

from trivet_node.system.garbage import empty_free_lists
from trivet_wire.process import linux

# The sizes of the blocks. malloc_trim() releases smaller pieces of free memory.
_BLOCK_SIZES: Final = (1024 * 1024, 64 * 1024, 16 * 1024, 8 * 1024)
_STEP_S: Final = 0.001
# A smaller surplus stays. The share exceeds what huge_pages.py may fill again, or the two would take turns for ever.
_SURPLUS_MIN_BYTES: Final = 16 * 1024 * 1024
_SURPLUS_SHARE: Final = 9
# Memory that was in use without being counted, such as Lua's, can become free unnoticed. So a release is tried again.
_RETRY_EVERY_CHECKS: Final = 60


class Surplus:
    """Decides when to return the resident memory that the node does not count as used."""

    def __init__(self, interpreter_bytes: int) -> None:
        self._interpreter_bytes = interpreter_bytes
        self._checks = 0
        # What a release cannot return: the interpreter, Lua, and the gaps between small objects.
        self._kept_bytes = interpreter_bytes

    def is_due(self, resident_bytes: int, used_bytes: int, traffic_bytes: int) -> bool:
        """`traffic_bytes` has passed the node's sockets since the last call, some seconds ago."""
        self._checks += 1
        if self._checks % _RETRY_EVERY_CHECKS == 0:
            self._kept_bytes = self._interpreter_bytes
        self._kept_bytes = min(self._kept_bytes, resident_bytes - used_bytes)
        surplus_bytes = resident_bytes - used_bytes - self._kept_bytes
        # Heavy traffic would need the memory again at once, and pay a page fault for each 4 KB.
        return surplus_bytes > max(_SURPLUS_MIN_BYTES, resident_bytes // _SURPLUS_SHARE, traffic_bytes)

    def released(self, resident_bytes: int, used_bytes: int) -> None:
        self._kept_bytes = resident_bytes - used_bytes


class FreeMemory:
    """The free memory of malloc() in the main thread. Use it only there."""

    def __init__(self) -> None:
        # The C library of this process. A call is so short that other threads need not run meanwhile.
        self._libc = ctypes.PyDLL(None)
        self._libc.malloc.argtypes = (ctypes.c_size_t,)
        self._libc.malloc.restype = ctypes.c_void_p
        self._libc.free.argtypes = (ctypes.c_void_p,)
        self._libc.free.restype = None
        self._blocks: list[int] = []
        # The sizes of blocks that still fit into the free memory, the largest last. Empty: the blocks are being freed.
        self._sizes: list[int] = []

    def release_all(self) -> None:
        """Return all free memory at once. This blocks the process."""
        empty_free_lists()
        linux.trim_heap()

    def release_some(self) -> bool:
        """Return free memory for about a millisecond. Return whether the caller must call this again."""
        if self.release_large_pieces():
            return True
        # Release the small pieces that are left. After most data were deleted they are few, so this is fast.
        self.release_all()
        return False

    def release_large_pieces(self) -> bool:
        """Do the same as release_some(), without its last step, which can take long among many living values."""
        if not linux.HAS_GLIBC:
            return False
        if not self._sizes and not self._blocks:
            self._sizes = sorted(_BLOCK_SIZES)
        until = time.monotonic() + _STEP_S
        try:
            self._release_blocks(until)
        except OSError:
            # The size of the process is unknown, for example because no more files can be opened.
            self._sizes.clear()
        while self._blocks and time.monotonic() < until:
            self._libc.free(self._blocks.pop())
        return bool(self._sizes or self._blocks)

    def _release_blocks(self, until: float) -> None:
        """Allocate blocks of free memory and release their pages, until a monotonic time. Raises OSError."""
        with linux.mapped_pages() as mapped_pages:
            pages = mapped_pages()
            while self._sizes and time.monotonic() < until:
                size = self._sizes[-1]
                address = self._libc.malloc(size)
                if address is not None and mapped_pages() <= pages:
                    self._blocks.append(address)
                    linux.release_pages(address, address + size)
                else:
                    self._libc.free(address)
                    self._sizes.pop()
                    pages = mapped_pages()
