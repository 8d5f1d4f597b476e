"""FT.SEARCH in turns. Each function gives the same result as the method of SearchRequest that works at once."""

from collections.abc import Callable
from functools import partial
from operator import itemgetter
from typing import Any, Final, final

from trivet_node.search import parts, ranking
from trivet_node.search.hits import HitPlan
from trivet_node.search.index import Index
from trivet_node.search.matching import Matches
from trivet_node.search.ranking import Hit, Page
from trivet_node.search.scans import Leaders, find_leaders
from trivet_node.search.turns import Work, mapped_in_turns, release_in_turns, sorted_in_turns
from trivet_node.search.views import View
from trivet_node.values.allocation import REFERENCE_BYTES
from trivet_wire.replies import ReplyBuffer

# Stands for each row that LIMIT skips, if no other part is merged.
_SKIPPED: Final = Hit(b"", 0.0, 0.0, None, [])


def part(plan: HitPlan, index: Index, view: View) -> Work[Page]:
    statement, query = plan.statement, plan.query
    end = statement.offset + statement.limit
    start = statement.offset if view.is_only_part else 0
    count, rank = end, partial(ranking.ranks, statement.order if end else None)
    if query.nearest is not None:
        count, rank = query.nearest.count, partial(ranking.ranks_by_distance, query.nearest.name)
    # Which of the nearest are in the reply is then known only when all of them have their scores and values.
    sorts_later = query.nearest is not None and end > 0 and not plan.is_by_distance()
    window = slice(None) if sorts_later else slice(start, end)
    maker = _HitMaker(plan)
    leaders = Leaders(
        index, query, view, count=count, rank=rank, complete=maker.make, discard=maker.discard, window=window
    )
    if plan.is_normalized and query.nearest is None:
        best = Leaders(index, query, view, count=1, rank=partial(ranking.ranks, None), complete=Matches.scores)
        yield from find_leaders(leaders, best)
        scores = best.items()
    else:
        yield from find_leaders(leaders)
        scores = [hit.score for hit in leaders.items()] if plan.is_normalized else []
    total, hits = leaders.total(), leaders.items()
    hits = (yield from _in_order(plan, hits)) if sorts_later else [_SKIPPED] * min(start, total) + hits
    return Page(total, hits, max(scores, default=0.0))


@final
class _HitMaker:
    """Lets the limit on loaded fields hold for all current hits together."""

    def __init__(self, plan: HitPlan) -> None:
        self._plan = plan
        self._loaded_bytes = 0

    def make(self, matches: Matches) -> list[Hit]:
        matches.search.loaded_bytes = self._loaded_bytes
        hits = self._plan.hits_of(matches)
        self._loaded_bytes = matches.search.loaded_bytes
        return hits

    def discard(self, hit: Hit) -> None:
        self._loaded_bytes -= sum(REFERENCE_BYTES + len(item or b"") for item in hit.fields)


def encode(page: Page) -> Work[bytes]:
    items = yield from mapped_in_turns(page.hits, Hit.as_tuple)
    encoded = yield from parts.encode_items(items)
    yield from release_in_turns(items)
    return parts.encode((page.total, encoded, page.best_score))


def decode(data: bytes) -> Work[Page]:
    total, items, best_score = parts.decode(data, parts.RAW_PAGE)
    items = yield from parts.decode_items(items, parts.HITS)
    hits = yield from mapped_in_turns(items, lambda item: Hit(*item))
    yield from release_in_turns(items)
    return Page(total, hits, best_score)


def merge(plan: HitPlan, pages: list[Page]) -> Work[Page]:
    statement, nearest = plan.statement, plan.query.nearest
    total = sum(page.total for page in pages)
    hits = [hit for page in pages for hit in page.hits]
    best_score = max([0.0, *(page.best_score for page in pages)])
    if nearest is not None and len(pages) > 1:
        total = min(total, nearest.count)
        hits = (yield from sorted_in_turns(hits, ranking.by_distance))[: nearest.count]
        best_score = max([0.0, *(hit.score for hit in hits)])
    if len(pages) > 1:
        hits = yield from _in_order(plan, hits)
    return Page(total, hits[statement.offset : statement.offset + statement.limit], best_score)


def _in_order(plan: HitPlan, hits: list[Hit]) -> Work[list[Hit]]:
    order = plan.statement.order
    key: Callable[[Hit], Any] = ranking.by_score if order is None else order.rank_of_hit
    ranked = yield from mapped_in_turns(hits, lambda hit: (key(hit), hit))
    return list(map(itemgetter(1), (yield from sorted_in_turns(ranked, itemgetter(0)))))


def write(plan: HitPlan, reply: ReplyBuffer, page: Page) -> Work[None]:
    plan.write_start(reply, page)
    yield from mapped_in_turns(page.hits, partial(plan.write_hit, reply, page))
    plan.write_end(reply, page)
