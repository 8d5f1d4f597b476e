"""Where the words of a document are, and whether they are near enough for a phrase, SLOP or INORDER.

As in RediSearch, stop words have no position, the positions run on from one TEXT field into the next, and the values
of a JSON array are 100 positions apart. Two words of a query may both match the same position.
"""

import math
from bisect import bisect_left
from typing import Final

from trivet_node.search.indexes.text import GAP, TextIndex, words_of

_GAP_POSITIONS: Final = 99


def word_positions(texts: list[TextIndex], document: int) -> dict[int, dict[bytes, list[int]]]:
    """Return the ascending positions of each word, for the position of each TEXT field in the schema."""
    fields: dict[int, dict[bytes, list[int]]] = {}
    position = 0
    for text in texts:
        words: dict[bytes, list[int]] = {}
        fields[text.field.position] = words
        for word in words_of(text.records[document]):
            if word == GAP:
                position += _GAP_POSITIONS
                continue
            position += 1
            known = words.get(word)
            if known is None:
                words[word] = [position]
            else:
                known.append(position)
    return fields


def are_near(lists: list[list[int]], slop: int, in_order: bool) -> bool:
    """Return whether one position of each list can be chosen with at most `slop` others between them all.

    A negative slop allows any number. No list may be empty.
    """
    if len(lists) < 2:
        return True
    reach = slop + len(lists) - 1 if slop >= 0 else -1
    return _are_near_in_order(lists, reach) if in_order else _are_near_in_any_order(lists, reach)


def _are_near_in_order(lists: list[list[int]], reach: int) -> bool:
    for first in lists[0]:
        last = first
        for positions in lists:
            at = bisect_left(positions, last)
            if at == len(positions):
                return False
            last = positions[at]
        if reach < 0 or last - first <= reach:
            return True
    return False


def _are_near_in_any_order(lists: list[list[int]], reach: int) -> bool:
    """Not all words may be at one position."""
    every = sorted({position for positions in lists for position in positions})
    for place in range(len(every) - 1):
        first, last = every[place], every[place + 1]
        for positions in lists:
            at = bisect_left(positions, first)
            if at == len(positions):
                return False
            last = max(last, positions[at])
        if reach < 0 or last - first <= reach:
            return True
    return False


def distance(lists: list[list[int]]) -> int:
    """Return what TFIDF divides by: the root of the summed squares of the least distances in each pair of lists."""
    placed = [positions for positions in lists if positions]
    squares = sum([_least_distance(placed[at - 1], placed[at]) ** 2 for at in range(1, len(placed), 2)])
    return math.isqrt(squares) if squares > 0 else max(1, len(lists) - 1)


def _least_distance(positions: list[int], others: list[int]) -> int:
    least = abs(positions[0] - others[0])
    for position in positions:
        at = bisect_left(others, position)
        for other in others[max(0, at - 1) : at + 1]:
            least = min(least, abs(position - other))
    return least
