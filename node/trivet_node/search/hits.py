"""Loads the hits of FT.SEARCH and writes them into the reply, for searching.py and long_searches.py alike."""

from typing import final

from trivet_node.search.definitions import IndexDefinition
from trivet_node.search.fields import FieldReader, all_fields, number_text
from trivet_node.search.matching import Matches
from trivet_node.search.query.options import BM25STD_NORM
from trivet_node.search.query.tree import Query
from trivet_node.search.ranking import Hit, Page, SortValue
from trivet_node.search.statement import Statement
from trivet_node.values.progress import PROGRESS
from trivet_wire.replies import RESP2, ReplyBuffer


@final
class _Output:
    """A field of the reply. Without a reader, `source` is the name of a distance."""

    def __init__(self, name: bytes, source: bytes, reader: FieldReader | None) -> None:
        self.name: bytes = name
        self.source: bytes = source
        self.reader: FieldReader | None = reader


@final
class HitPlan:
    """What the reply of one request shows of each hit."""

    def __init__(self, definition: IndexDefinition, query: Query, statement: Statement) -> None:
        self.query: Query = query
        self.statement: Statement = statement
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
            fields = self.load(matches, each, key) if statement.has_content else []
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

    def load(self, matches: Matches, document: int, key: bytes) -> list[bytes | None]:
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
