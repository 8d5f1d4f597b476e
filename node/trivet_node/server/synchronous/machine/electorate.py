"""Which nodes of a cluster without sentinels should be the voters of a shard.

Any choice is safe, because the present voters decide each change. The choice only decides which failures the shard
survives. So the voters are on different hosts and in different zones if possible. Among equal places, primaries come
first: a cluster works without any of its replicas, but not without most of its primaries.
"""

import zlib
from collections import Counter
from collections.abc import Sequence
from enum import IntEnum
from functools import lru_cache
from typing import Final, NamedTuple

from trivet_wire.places import Place, crowding
from trivet_wire.record.messages import VOTERS_MIN
from trivet_wire.record.proposer import RESEND_MS

_VOTERS_MAX: Final = 5
_ABSENT_MS: Final = 3000


class Rank(IntEnum):
    MYSELF = 0
    PRIMARY = 1
    OWN_REPLICA = 2
    OTHER_REPLICA = 3
    # Such a node has just joined, or is about to leave.
    WITHOUT_SLOTS = 4


class Candidate(NamedTuple):
    node_id: str
    place: Place
    rank: Rank
    is_voter: bool


class Absences:
    """The nodes whose reports are missing, by their IDs. One that stays silent is absent, and so no candidate."""

    def __init__(self) -> None:
        self._missing_since_ms: dict[str, int] = {}
        self._asked_ms: dict[str, int] = {}

    def note_missing(self, node_ids: list[str], now_ms: int) -> None:
        self._missing_since_ms = {each: self._missing_since_ms.get(each, now_ms) for each in node_ids}
        self._asked_ms = {each: at_ms for each, at_ms in self._asked_ms.items() if each in self._missing_since_ms}

    def may_ask(self, node_id: str, now_ms: int) -> bool:
        """Return whether the next request to a missing node is due. The caller then sends it."""
        if node_id in self._asked_ms and now_ms - self._asked_ms[node_id] < RESEND_MS:
            return False
        self._asked_ms[node_id] = now_ms
        return True

    def absent(self, now_ms: int) -> set[str]:
        return {each for each, since_ms in self._missing_since_ms.items() if now_ms - since_ms >= _ABSENT_MS}

    def awaits_reports(self, now_ms: int) -> bool:
        return len(self.absent(now_ms)) < len(self._missing_since_ms)


@lru_cache(maxsize=16)
def choose(shard_id: str, candidates: tuple[Candidate, ...]) -> tuple[str, ...]:
    """Return the IDs of three or five nodes, the best first; none if there are too few."""
    # Each shard has an order of its own, so that all nodes of a large cluster share the work.
    left = sorted(
        candidates, key=lambda one: (one.rank, not one.is_voter, zlib.crc32((shard_id + one.node_id).encode()))
    )
    chosen: list[Candidate] = []
    while left and len(chosen) < _VOTERS_MAX:
        chosen.append(min(left, key=lambda one: crowding(each.place for each in (*chosen, one))))
        left.remove(chosen[-1])
    few = chosen[:VOTERS_MIN]
    if len(chosen) < _VOTERS_MAX or (_depends_on_one_host(chosen) and not _depends_on_one_host(few)):
        chosen = few
    return tuple(one.node_id for one in chosen) if len(chosen) >= VOTERS_MIN else ()


def _depends_on_one_host(voters: Sequence[Candidate]) -> bool:
    counts = Counter(one.place.host or one.node_id for one in voters)
    return 2 * max(counts.values()) > len(voters)


def next_voters(present: Sequence[str], wanted: Sequence[str], connected: Sequence[str]) -> tuple[str, ...]:
    """Return `present` with one voter added, removed or replaced. The others keep the watermark meanwhile."""
    added = [name for name in wanted if name not in present][:1]
    unwanted = sorted((name for name in present if name not in wanted), key=lambda name: name in connected)
    removed = unwanted[: len(present) + len(added) > len(wanted)]
    return tuple(sorted({*present, *added}.difference(removed)))
