"""Longest common subsequence, bit-parallel. (Redis: LCS. Method: Crochemore et al. 2001, Hyyro 2004.)

Redis fills a table: length[i][j] is the result for the first i bytes of one string and the first j of the other. Within
a row, neighbors differ by 0 or 1. Here a row is one integer: bit j-1 is 0 if length[i][j] is length[i][j-1] + 1. A few
operations on whole integers compute the next row.

To find the matches, Redis follows the table back from its end. These bits suffice for that: where the bytes differ,
length[i-1][j] > length[i][j-1] exactly if the bit is 1.
"""

from typing import final

from trivet_node.values.progress import PROGRESS


@final
class Match:
    """A common part of two strings. Positions count from 0, and the ends are included."""

    def __init__(self, first_start: int, first_end: int, second_start: int, second_end: int) -> None:
        self.first_start: int = first_start
        self.first_end: int = first_end
        self.second_start: int = second_start
        self.second_end: int = second_end

    def length(self) -> int:
        return self.first_end - self.first_start + 1


def common_length(first: bytes, second: bytes) -> int:
    """Return the length of the longest common subsequence."""
    # The order of the strings does not change the length. The shorter one as `first` needs fewer rows.
    if len(first) > len(second):
        first, second = second, first
    rows = _rows(first, second, False)
    return len(second) - rows[-1].bit_count()


def common_matches(first: bytes, second: bytes) -> list[Match]:
    """Return the parts of the longest common subsequence that Redis chooses, the last one first."""
    rows = _rows(first, second, True)
    matches: list[Match] = []
    current: Match | None = None
    # Not i64: mypyc would then expect the shifted row to fit into 64 bits.
    at = len(first)
    other = len(second)
    while at > 0 and other > 0:
        PROGRESS.step()
        if first[at - 1] == second[other - 1]:
            at -= 1
            other -= 1
            if current is None:
                current = Match(at, at, other, other)
                matches.append(current)
            else:
                current.first_start = at
                current.second_start = other
            continue
        current = None
        if (rows[at] >> (other - 1)) & 1 == 0:
            at -= 1
        else:
            other -= 1
    return matches


def _rows(first: bytes, second: bytes, keep_all: bool) -> list[int]:
    """Return the rows for all prefixes of `first`, or only the last row."""
    whole = (1 << len(second)) - 1
    masks: list[int] = [0] * 256
    for byte in set(second):
        masks[byte] = _positions(second, byte)
    row = whole
    rows = [row]
    for byte in first:
        PROGRESS.step()
        matching = row & masks[byte]
        row = ((row + matching) | (row - matching)) & whole
        if keep_all:
            rows.append(row)
        else:
            rows[0] = row
    return rows


def _positions(text: bytes, byte: int) -> int:
    """Return an integer whose bit n is 1 if text[n] is `byte`."""
    table = bytearray(b"0" * 256)
    table[byte] = 49
    return int(text[::-1].translate(table), 2)
