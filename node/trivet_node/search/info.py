"""FT.INFO: the definition of an index, and counts that are sums over the shards.

The reply has the names of RediSearch, as far as they mean something here. A word that two fields or two shards have
counts twice in `num_terms`. The offsets are the records of indexes/text.py. The cursors are those of the node that the
client has asked.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Final, final

from trivet_node.search import parts
from trivet_node.search.definitions import TAG, TEXT, FieldDefinition, IndexDefinition, VectorDefinition
from trivet_node.search.index import Index
from trivet_node.search.indexes.numbers import NumberIndex
from trivet_node.search.indexes.tags import TagIndex
from trivet_node.search.indexes.text import TextIndex
from trivet_node.search.requests import Request
from trivet_node.search.views import View
from trivet_wire.replies import RESP2, ReplyBuffer

_MB: Final = 1024 * 1024
_SIZES: Final = ("field_bytes", "vector_bytes", "sortable_bytes", "key_bytes")
_NONE: Final = b"N/A"
# What FT.INFO calls the attributes of HNSW, and their defaults.
_GRAPH: Final = ((b"M", b"M", 16), (b"ef_construction", b"EF_CONSTRUCTION", 200), (b"ef_runtime", b"EF_RUNTIME", 10))


@dataclass
class Totals:
    counts: Counter[str]
    last_error: bytes = b""
    last_error_key: bytes = b""
    # The caller sets these before it writes the reply.
    is_indexing: bool = False
    percent_indexed: float = 1.0
    cursors: int = 0
    uses: int = 0


@final
class InfoRequest(Request[Totals, Totals]):
    def __init__(self, definition: IndexDefinition) -> None:
        super().__init__()
        self._definition = definition
        # During FT.ALTER, the counts are those of the old index, which has all documents.
        self.needed_fields = 0

    def run_part(self, index: Index, view: View) -> Totals:
        if view.may_see is not None:
            # All else would tell of keys that the user may not see.
            return Totals(Counter(documents=index.count(view)))
        counts = Counter(documents=index.count(view), numbers=len(index.key_of), failures=index.failures)
        counts.update(bytes=index.used_bytes(), key_bytes=index.key_bytes, length=index.total_length)
        counts["sortable_bytes"] = sum(column.sort_bytes for column in index.columns)
        for field_index in (column.index for column in index.columns):
            counts["vector_bytes" if field_index.field.vector else "field_bytes"] += field_index.used_bytes()
            if isinstance(field_index, TextIndex):
                counts["terms"] += len(field_index.terms)
                counts["text_records"] += field_index.terms.records
                counts["offset_bytes"] += field_index.record_bytes
            if isinstance(field_index, TextIndex | TagIndex):
                counts["records"] += field_index.terms.records
            elif isinstance(field_index, NumberIndex):
                counts["records"] += field_index.records
        return Totals(counts, index.last_error, index.last_error_key)

    def encode_part(self, part: Totals) -> bytes:
        return parts.encode((dict(part.counts), part.last_error, part.last_error_key))

    def decode_part(self, data: bytes) -> Totals:
        counts, last_error, last_error_key = parts.decode(data, parts.TOTALS)
        return Totals(Counter(counts), last_error, last_error_key)

    def merge(self, parts: list[Totals], check_time: Callable[[], None], random: Random) -> Totals:
        last_error, last_error_key = max(((part.last_error, part.last_error_key) for part in parts), default=(b"", b""))
        return Totals(sum((part.counts for part in parts), Counter()), last_error, last_error_key)

    def write_reply(self, reply: ReplyBuffer, result: Totals) -> None:
        definition = self._definition
        info: dict[bytes, object] = {
            b"index_name": definition.name,
            b"index_options": [
                name for name in (b"NOHL", b"MAXTEXTFIELDS") if name in definition.options_without_effect
            ],
            b"index_definition": _rules(definition),
            b"attributes": [_attribute(field, reply.protocol == RESP2) for field in definition.fields],
            **_statistics(result),
        }
        if definition.has_own_stop_words:
            info[b"stopwords_list"] = sorted(definition.stop_words)
        info[b"Index Errors"] = {
            b"indexing failures": result.counts["failures"],
            b"last indexing error": result.last_error or _NONE,
            b"last indexing error key": result.last_error_key if result.last_error else _NONE,
            b"background indexing status": b"OK",
        }
        _write(reply, info)


def parse_info(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> InfoRequest:
    return InfoRequest(definition)


def _rules(definition: IndexDefinition) -> dict[bytes, object]:
    rules: dict[bytes, object] = {
        b"key_type": b"JSON" if definition.on_json else b"HASH",
        b"prefixes": list(definition.prefixes),
    }
    if definition.filter:
        rules[b"filter"] = definition.filter
    if definition.language != b"english":
        rules[b"default_language"] = definition.language
    rules[b"default_score"] = definition.score
    if definition.score_field:
        rules[b"score_field"] = definition.score_field
    return {**rules, b"indexes_all": b"false"}


def _attribute(field: FieldDefinition, is_flat: bool) -> object:
    attribute: dict[bytes, object] = {b"identifier": field.path, b"attribute": field.name, b"type": field.kind}
    if field.kind == TEXT:
        attribute[b"WEIGHT"] = field.weight
    elif field.kind == TAG:
        attribute[b"SEPARATOR"] = field.separator
    elif field.vector is not None:
        attribute |= _vector_attributes(field.vector)
    options = {
        b"CASESENSITIVE": field.is_case_sensitive,
        b"SORTABLE": field.is_sortable,
        b"UNF": field.is_unnormalized,
        b"NOSTEM": not field.is_stemmed,
        b"NOINDEX": not field.is_indexed,
        b"WITHSUFFIXTRIE": field.has_suffix_trie,
        b"INDEXEMPTY": field.indexes_empty,
        b"INDEXMISSING": field.indexes_missing,
    }
    flags = [name for name, is_set in options.items() if is_set]
    return (
        [*(item for pair in attribute.items() for item in pair), *flags] if is_flat else {**attribute, b"flags": flags}
    )


def _vector_attributes(vector: VectorDefinition) -> dict[bytes, object]:
    attributes: dict[bytes, object] = {
        b"algorithm": vector.algorithm,
        b"data_type": vector.element_type,
        b"dim": vector.dimensions,
        b"distance_metric": vector.metric,
    }
    if vector.algorithm == b"HNSW":
        attributes |= {name: min(int(vector.tuning.get(option, usual)), 2**63 - 1) for name, option, usual in _GRAPH}
    return attributes


def _statistics(totals: Totals) -> dict[bytes, object]:
    counts = totals.counts
    inverted_bytes = counts["field_bytes"] - counts["offset_bytes"]
    return {
        b"num_docs": counts["documents"],
        b"max_doc_id": counts["numbers"],
        b"num_terms": counts["terms"],
        b"num_records": counts["records"],
        b"inverted_sz_mb": inverted_bytes / _MB,
        b"vector_index_sz_mb": counts["vector_bytes"] / _MB,
        b"offset_vectors_sz_mb": counts["offset_bytes"] / _MB,
        b"doc_table_size_mb": (counts["bytes"] - sum(counts[name] for name in _SIZES)) / _MB,
        b"sortable_values_size_mb": counts["sortable_bytes"] / _MB,
        b"key_table_size_mb": counts["key_bytes"] / _MB,
        b"total_index_memory_sz_mb": counts["bytes"] / _MB,
        b"records_per_doc_avg": counts["records"] / max(counts["documents"], 1),
        b"bytes_per_record_avg": inverted_bytes / max(counts["records"], 1),
        b"offsets_per_term_avg": counts["length"] / max(counts["text_records"], 1),
        b"offset_bits_per_record_avg": 8 * counts["offset_bytes"] / max(counts["length"], 1),
        b"hash_indexing_failures": counts["failures"],
        b"indexing": int(totals.is_indexing),
        b"percent_indexed": float(totals.percent_indexed),
        b"number_of_uses": totals.uses,
        b"cursor_stats": {b"index_total": totals.cursors},
    }


def _write(reply: ReplyBuffer, value: object) -> None:
    if isinstance(value, dict):
        reply.map(len(value))
        for name, item in value.items():
            reply.simple(name)
            _write(reply, item)
    elif isinstance(value, list):
        reply.array(len(value))
        for item in value:
            _write(reply, item)
    elif isinstance(value, bytes):
        reply.bulk(value)
    elif isinstance(value, float):
        reply.double(value)
    else:
        assert isinstance(value, int)
        reply.integer(value)
