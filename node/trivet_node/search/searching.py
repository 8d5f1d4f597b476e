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
from trivet_node.search.fields import FieldReader, all_fields, number_text
from trivet_node.search.index import Index
from trivet_node.search.matching import Matches, find_matches, needed_fields
from trivet_node.search.query.options import BM25STD_NORM
from trivet_node.search.query.parser import parse_query
from trivet_node.search.query.tree import Query
from trivet_node.search.ranking import Hit, Page, SortValue
from trivet_node.search.requests import Request
from trivet_node.search.statement import Statement
from trivet_node.search.turns import Work
from trivet_node.search.views import View
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError
from trivet_wire.replies import RESP2, ReplyBuffer

# About how many matches are sorted by their values in a microsecond, and the microseconds to sort and write a hit.
_SORTED_IN_A_US: Final = 3
_HIT_US: Final = 3


@final
class _Output:
    """A field of the reply. Without a reader, `source` is the name of a distance."""

    def __init__(self, name: bytes, source: bytes, reader: FieldReader | None) -> None:
        self.name: bytes = name
        self.source: bytes = source
        self.reader: FieldReader | None = reader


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
        self._outputs: list[_Output] = self._plan_outputs(definition) if statement.has_content else []
        self.is_normalized: bool = statement.with_scores and self.query.scorer == BM25STD_NORM
        flags = [statement.with_scores, statement.with_payloads, statement.with_sort_keys, statement.has_content]
        # The number of items that a hit has in the reply.
        self._width: int = 1 + flags.count(True)

    def _plan_outputs(self, definition: IndexDefinition) -> list[_Output]:
        """Distances come first, then the field of SORTBY, and then the others."""
        order, returned, distances = self.statement.order, self.statement.returned, self.query.distance_names
        first = distances if order is None else [*distances, order.name]
        sources = {name: name for name in first if returned is None or name in returned}
        if returned is not None:
            sources.update(returned)
        return [
            _Output(name, source, None if source in distances else FieldReader(definition, source))
            for name, source in sources.items()
        ]

    def run_part(self, index: Index, view: View) -> Page:
        statement = self.statement
        matches = find_matches(index, self.query, view)
        if statement.limit == 0 or len(matches) == 0:
            return Page(len(matches), [], 0.0)
        count = len(matches) if self.query.nearest is not None else statement.offset + statement.limit
        view.expect_work(min(count, len(matches)) * _HIT_US)
        needs_all_scores = self.is_normalized or (statement.order is None and not matches.is_ranked_by_length())
        scores = matches.scores_of(matches.documents) if needs_all_scores else None
        documents, hits = self._first_hits(matches, scores, view.is_only_part)
        if scores is None and (statement.with_scores or (statement.order is None and not view.is_only_part)):
            scores = matches.scores_of(BitMap(documents))
            for at, hit in enumerate(hits):
                hit.score = scores.get(documents[at], 0.0)
        if statement.has_content:
            for at in range(statement.offset if view.is_only_part else 0, len(hits)):
                hits[at].fields = self._load(matches, documents[at], hits[at].key)
        return Page(len(matches), hits, max(scores.values()) if scores and self.is_normalized else 0.0)

    def _first_hits(
        self, matches: Matches, scores: dict[int, float] | None, is_only_part: bool
    ) -> tuple[list[int], list[Hit]]:
        """Return documents and their hits in order, without fields."""
        order, nearest = self.statement.order, self.query.nearest
        count = self.statement.offset + self.statement.limit
        if nearest is not None and not is_only_part and not self.is_by_distance():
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

    def hits_of(self, matches: Matches) -> list[Hit]:
        """Return the complete hit of each match."""
        statement, nearest, search = self.statement, self.query.nearest, matches.search
        documents = list(matches.documents)
        scores = matches.scores_of(matches.documents) if statement.with_scores or statement.order is None else {}
        distances = {} if nearest is None else search.distances[nearest.name]
        values = [] if statement.order is None else statement.order.values(matches, documents)
        hits: list[Hit] = []
        for at, each in enumerate(documents):
            key = search.index.key_of[each]
            fields = self._load(matches, each, key) if statement.has_content else []
            hits.append(
                Hit(key, scores.get(each, 0.0), distances.get(each, 0.0), values[at] if values else None, fields)
            )
        return hits

    def is_by_distance(self) -> bool:
        """Return whether the rows begin with the nearest. BM25STD.NORM needs the scores of all k nearest anyway."""
        order, nearest = self.statement.order, self.query.nearest
        if order is None or nearest is None or self.is_normalized:
            return False
        return order.name == nearest.name and not order.is_descending

    def _load(self, matches: Matches, document: int, key: bytes) -> list[bytes | None]:
        search, dialect = matches.search, self.statement.options.dialect
        value = search.view.value(key)
        fields: list[bytes | None] = []
        for output in self._outputs:
            reader, start = output.reader, len(fields)
            if reader is None:
                distance = search.distances.get(output.source, {}).get(document)
                if distance is not None:
                    fields += [output.name, number_text(distance)]
            elif output.source == b"__key":
                fields += [output.name, key]
            else:
                reader.append_to(fields, output.name, value, dialect)
                if reader.may_be_slow:
                    search.check_time()
            search.count_loaded(fields, start)
        if self.statement.returned is None:
            start = len(fields)
            _append_others(fields, all_fields(value, dialect))
            search.count_loaded(fields, start)
        search.step(4 + len(fields))
        return fields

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
        self.write_start(reply, result)
        for hit in result.hits:
            self.write_hit(reply, result, hit)
        self.write_end(reply, result)

    def part_in_turns(self, index: Index, view: View) -> Work[Page]:
        return long_searches.part(self, index, view)

    def encode_in_turns(self, part: Page) -> Work[bytes]:
        return long_searches.encode(part)

    def decode_in_turns(self, data: bytes) -> Work[Page]:
        return long_searches.decode(data)

    def merge_in_turns(self, parts: list[Page], check_time: Callable[[], None], random: Random) -> Work[Page]:
        return long_searches.merge(self, parts)

    def write_in_turns(self, reply: ReplyBuffer, result: Page) -> Work[None]:
        return long_searches.write(self, reply, result)

    def rows_in(self, part_or_result: Any) -> list[Any]:
        page: Page = part_or_result
        return page.hits

    def write_start(self, reply: ReplyBuffer, result: Page) -> None:
        if reply.protocol == RESP2:
            reply.array(1 + len(result.hits) * self._width)
            reply.integer(result.total)
        else:
            reply.raw(b"%5\r\n+attributes\r\n*0\r\n+format\r\n+STRING\r\n+results\r\n")
            reply.array(len(result.hits))

    def write_end(self, reply: ReplyBuffer, result: Page) -> None:
        if reply.protocol != RESP2:
            reply.raw(b"+total_results\r\n:%d\r\n+warning\r\n*0\r\n" % result.total)

    def write_hit(self, reply: ReplyBuffer, result: Page, hit: Hit) -> None:
        if reply.protocol != RESP2:
            reply.map(self._width + 1)
        self._write_items(reply, hit, result.best_score if self.is_normalized and result.best_score > 0.0 else 1.0)
        if reply.protocol != RESP2:
            reply.raw(b"+values\r\n*0\r\n")

    def _write_items(self, reply: ReplyBuffer, hit: Hit, scale: float) -> None:
        PROGRESS.step()
        _write_name(reply, b"id")
        reply.bulk(hit.key)
        if self.statement.with_scores:
            _write_name(reply, b"score")
            reply.double(hit.score / scale)
        if self.statement.with_payloads:
            _write_name(reply, b"payload")
            reply.null()
        if self.statement.with_sort_keys:
            _write_name(reply, b"sortkey")
            _write_sort_key(reply, hit.value)
        if self.statement.has_content:
            _write_name(reply, b"extra_attributes")
            reply.map(len(hit.fields) >> 1)
            for item in hit.fields:
                if item is None:
                    reply.null()
                else:
                    reply.bulk(item)


def parse_search(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> SearchRequest:
    """Parse a whole FT.SEARCH. Raises CommandError."""
    if len(arguments) < 3:
        raise CommandError(b"ERR wrong number of arguments for 'ft.search' command")
    return SearchRequest(definition, arguments[2], Statement(definition, arguments, default_dialect))


def _append_others(fields: list[bytes | None], pairs: list[bytes]) -> None:
    """Append the fields of a document. Each replaces the value of the same name that is there already."""
    places = {fields[at]: at for at in range(0, len(fields), 2)}
    if not places:
        fields.extend(pairs)
        return
    for at in range(0, len(pairs), 2):
        if pairs[at] in places:
            fields[places[pairs[at]] + 1] = pairs[at + 1]
        else:
            fields += [pairs[at], pairs[at + 1]]


def _write_name(reply: ReplyBuffer, name: bytes) -> None:
    if reply.protocol != RESP2:
        reply.simple(name)


def _write_sort_key(reply: ReplyBuffer, value: SortValue) -> None:
    if value is None:
        reply.null()
    else:
        reply.bulk(b"$" + value if isinstance(value, bytes) else b"#%.17g" % value)
