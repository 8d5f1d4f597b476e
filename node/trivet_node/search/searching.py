"""FT.SEARCH.

A shard contributes its total and its first offset + limit hits, with their fields. After KNN it contributes all its k
nearest, unless they are sorted by their distance, because only the merge knows which of them are the k nearest of all.
"""

from collections.abc import Callable
from random import Random
from typing import Any, Final, final

from pyroaring import BitMap

from trivet_node.search import long_searches, parts, ranking
from trivet_node.search.arguments import shown
from trivet_node.search.definitions import IndexDefinition
from trivet_node.search.hits import HitPlan
from trivet_node.search.index import Index
from trivet_node.search.matching import Matches, find_matches, needed_fields
from trivet_node.search.query.parser import parse_query
from trivet_node.search.query.tree import Query
from trivet_node.search.ranking import Hit, Page, SortValue
from trivet_node.search.requests import Request
from trivet_node.search.statement import Statement
from trivet_node.search.turns import Work
from trivet_node.search.views import View
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

# About how many matches are sorted by their values in a microsecond, and the microseconds to sort and write a hit.
_SORTED_IN_A_US: Final = 3
_HIT_US: Final = 3


@final
class SearchRequest(Request[Page, Page]):
    def __init__(self, definition: IndexDefinition, text: bytes, statement: Statement) -> None:
        super().__init__(statement.options.timeout_ms)
        self.query: Query = parse_query(definition, text, statement.options)
        self.statement: Statement = statement
        order = statement.order
        if order is not None and order.reader is None and order.name not in self.query.distance_names:
            raise CommandError(b"Property `%s` not loaded nor in schema" % shown(order.name))
        sorted_field = None if order is None else definition.field(order.name)
        self.needed_fields = max(needed_fields(self.query), 0 if sorted_field is None else sorted_field.position + 1)
        self._plan: HitPlan = HitPlan(definition, self.query, statement)

    def run_part(self, index: Index, view: View) -> Page:
        statement = self.statement
        matches = find_matches(index, self.query, view)
        if statement.limit == 0 or len(matches) == 0:
            return Page(len(matches), [], 0.0)
        count = len(matches) if self.query.nearest is not None else statement.offset + statement.limit
        view.expect_work(min(count, len(matches)) * _HIT_US)
        needs_all_scores = self._plan.is_normalized or (statement.order is None and not matches.is_ranked_by_length())
        scores = matches.scores_of(matches.documents) if needs_all_scores else None
        documents, hits = self._first_hits(matches, scores, view.is_only_part)
        if scores is None and (statement.with_scores or (statement.order is None and not view.is_only_part)):
            scores = matches.scores_of(BitMap(documents))
            for at, hit in enumerate(hits):
                hit.score = scores.get(documents[at], 0.0)
        if statement.has_content:
            for at in range(statement.offset if view.is_only_part else 0, len(hits)):
                hits[at].fields = self._plan.load(matches, documents[at], hits[at].key)
        return Page(len(matches), hits, max(scores.values()) if scores and self._plan.is_normalized else 0.0)

    def _first_hits(
        self, matches: Matches, scores: dict[int, float] | None, is_only_part: bool
    ) -> tuple[list[int], list[Hit]]:
        """Return documents and their hits in order, without fields."""
        order, nearest = self.statement.order, self.query.nearest
        count = self.statement.offset + self.statement.limit
        if nearest is not None and not is_only_part and not self._plan.is_by_distance():
            count = len(matches)
        key_of = matches.search.index.key_of
        distances = {} if nearest is None else matches.search.distances[nearest.name]
        known: dict[int, float] = scores or {}
        values: list[SortValue] = []
        if order is not None:
            documents = list(order.candidates(matches, count))
            values = order.values(matches, documents)
            matches.search.view.expect_work(len(documents) // _SORTED_IN_A_US)
            places = ranking.best_by_value([key_of[each] for each in documents], values, count, order.is_descending)
            documents, values = [documents[at] for at in places], [values[at] for at in places]
        elif scores is None:
            documents = ranking.best_by_length(matches, count)
        elif nearest is None:
            documents = ranking.best_by_score(matches, known, count)
        else:
            documents = ranking.best_by_score_and_distance(matches, known, distances, count)
        hits = [
            Hit(key_of[each], known.get(each, 0.0), distances.get(each, 0.0), values[at] if values else None, [])
            for at, each in enumerate(documents)
        ]
        return documents, hits

    def encode_part(self, part: Page) -> bytes:
        return parts.encode((part.total, [hit.as_tuple() for hit in part.hits], part.best_score))

    def decode_part(self, data: bytes) -> Page:
        total, hits, best_score = parts.decode(data, parts.PAGE)
        return Page(total, [Hit(hit[0], hit[1], hit[2], hit[3], hit[4]) for hit in hits], best_score)

    def merge(self, parts: list[Page], check_time: Callable[[], None], random: Random) -> Page:
        statement, nearest = self.statement, self.query.nearest
        total = sum([part.total for part in parts])
        hits = [hit for part in parts for hit in part.hits]
        best_score = max([0.0, *[part.best_score for part in parts]])
        if nearest is not None and len(parts) > 1:
            total = min(total, nearest.count)
            hits = ranking.nearest_hits(hits, nearest.count)
            best_score = max([0.0, *[hit.score for hit in hits]])
        if len(parts) > 1:
            hits = ranking.in_order(hits, statement.order, statement.offset + statement.limit)
        return Page(total, hits[statement.offset : statement.offset + statement.limit], best_score)

    def write_reply(self, reply: ReplyBuffer, result: Page) -> None:
        self._plan.write_start(reply, result)
        for hit in result.hits:
            self._plan.write_hit(reply, result, hit)
        self._plan.write_end(reply, result)

    def part_in_turns(self, index: Index, view: View) -> Work[Page]:
        return long_searches.part(self._plan, index, view)

    def encode_in_turns(self, part: Page) -> Work[bytes]:
        return long_searches.encode(part)

    def decode_in_turns(self, data: bytes) -> Work[Page]:
        return long_searches.decode(data)

    def merge_in_turns(self, parts: list[Page], check_time: Callable[[], None], random: Random) -> Work[Page]:
        return long_searches.merge(self._plan, parts)

    def write_in_turns(self, reply: ReplyBuffer, result: Page) -> Work[None]:
        return long_searches.write(self._plan, reply, result)

    def rows_in(self, part_or_result: Any) -> list[Any]:
        page: Page = part_or_result
        return page.hits


def parse_search(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> SearchRequest:
    """Parse a whole FT.SEARCH. Raises CommandError."""
    if len(arguments) < 3:
        raise CommandError(b"ERR wrong number of arguments for 'ft.search' command")
    return SearchRequest(definition, arguments[2], Statement(definition, arguments, default_dialect))
