"""Commands on search indexes. `trivet_client.search` has the fields of an index and the steps of an aggregation.

The commands have no keys, so in a cluster any primary gets them, and it answers for all shards.
"""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final, Literal, Protocol, TypedDict, Unpack

from trivet_client.arguments import Argument
from trivet_client.commands.base import (
    CommandRunner,
    Key,
    Keys,
    Reply,
    Result,
    V,
    Values,
    counted,
    flag,
    is_ok,
    listed,
    option,
)
from trivet_client.commands.conversions import as_record, as_str
from trivet_client.commands.times import Duration, milliseconds_option
from trivet_client.results import Document, IndexField, IndexInfo, SearchResult
from trivet_client.vectors import pack_vector

# The values of `$name` in a query. A sequence of numbers is sent as a vector of FLOAT32.
Parameters = Mapping[str, Argument | Iterable[float]]
# A row of an aggregation. A value is text, also if it is a number, or a list of texts, or None.
Row = dict[str, Any]
# The parameter in which ft_hybrid() sends its vector.
_HYBRID_VECTOR: Final = "__vector"


class Clause(Protocol):
    """A field of an index or a step of an aggregation, from `trivet_client.search`."""

    def arguments(self) -> list[Argument]: ...


class QueryOptions(TypedDict, total=False):
    """The options of searches and aggregations. `timeout` is in milliseconds, and the default `dialect` is 2."""

    params: Parameters
    verbatim: bool
    scorer: str
    timeout: Duration
    dialect: int


class SearchCommands(CommandRunner[V]):
    """FT.CREATE and its family. `index` is the name of an index, or an alias."""

    def ft_create(
        self,
        index: Key,
        *fields: Clause,
        on: Literal["HASH", "JSON"] = "HASH",
        prefix: Keys = (),
        language: str | None = None,
        stop_words: Values | None = None,
        score: float | None = None,
        score_field: str | None = None,
    ) -> Result[bool]:
        """FT.CREATE: index the hashes or documents whose keys begin with a `prefix`, or all of them."""
        prefixes: list[Argument] = listed(prefix)
        options = [*_counted_option("PREFIX", prefixes or None), *option("LANGUAGE", language)]
        options += [*option("SCORE", score), *option("SCORE_FIELD", score_field)]
        options += _counted_option("STOPWORDS", stop_words)
        return self._run(is_ok, "FT.CREATE", index, "ON", on, *options, "SCHEMA", *_words(fields))

    def ft_alter(self, index: Key, *fields: Clause) -> Result[bool]:
        """FT.ALTER: add fields to an index."""
        return self._run(is_ok, "FT.ALTER", index, "SCHEMA", "ADD", *_words(fields))

    def ft_dropindex(self, index: Key, *, delete_documents: bool = False) -> Result[bool]:
        """FT.DROPINDEX: remove an index, and with `delete_documents` also its keys."""
        return self._run(is_ok, "FT.DROPINDEX", index, *flag("DD", delete_documents))

    def ft_list(self) -> Result[list[V]]:
        """FT._LIST: return the names of all indexes, sorted."""
        return self._run(sorted, "FT._LIST")

    def ft_info(self, index: Key) -> Result[IndexInfo[V]]:
        """FT.INFO: return the definition and the size of an index."""
        return self._run(_index_info, "FT.INFO", index)

    def ft_aliasadd(self, alias: Key, index: Key) -> Result[bool]:
        """FT.ALIASADD: give an index a further name."""
        return self._run(is_ok, "FT.ALIASADD", alias, index)

    def ft_aliasupdate(self, alias: Key, index: Key) -> Result[bool]:
        """FT.ALIASUPDATE: let an alias, which need not exist, name this index."""
        return self._run(is_ok, "FT.ALIASUPDATE", alias, index)

    def ft_aliasdel(self, alias: Key) -> Result[bool]:
        """FT.ALIASDEL: remove an alias."""
        return self._run(is_ok, "FT.ALIASDEL", alias)

    def ft_tagvals(self, index: Key, field: str) -> Result[set[V]]:
        """FT.TAGVALS: return all tags of a field."""
        return self._run(set, "FT.TAGVALS", index, field)

    def ft_search(
        self,
        index: Key,
        query: str = "*",
        *,
        fields: Values | Mapping[str, str] | None = None,
        with_scores: bool = False,
        sort_by: str | None = None,
        desc: bool = False,
        offset: int = 0,
        count: int = 10,
        in_keys: Keys | None = None,
        in_fields: Values | None = None,
        language: str | None = None,
        **options: Unpack[QueryOptions],
    ) -> Result[SearchResult[V]]:
        """FT.SEARCH: return the number of matches, and `count` documents with their `fields`, by default all.

        A mapping gives fields or paths other names. The vector in a hash is no text, so with decode_responses leave it
        out of `fields`, or search with `client.as_bytes()`.
        """
        returned = _returned(fields)
        words = ["NOCONTENT"] if returned == [] else _counted_option("RETURN", returned)
        words += [*flag("WITHSCORES", with_scores), *option("LANGUAGE", language)]
        words += [*_counted_option("INKEYS", in_keys), *_counted_option("INFIELDS", in_fields)]
        if sort_by is not None:
            words += ["SORTBY", sort_by, "DESC" if desc else "ASC"]
        convert = partial(_search_result, with_scores, returned != [])
        return self._run(convert, "FT.SEARCH", index, query, *words, "LIMIT", offset, count, *_query_options(options))

    def ft_aggregate(
        self, index: Key, query: str, *steps: Clause, **options: Unpack[QueryOptions]
    ) -> Result[list[Row]]:
        """FT.AGGREGATE: pass the matches through the steps, and return all rows. See also ft_aggregate_iter()."""
        return self._run(as_rows, *aggregation(index, query, steps, options))

    def ft_hybrid(
        self,
        index: Key,
        query: str,
        field: str,
        vector: bytes | Iterable[float],
        *steps: Clause,
        nearest: int = 10,
        radius: float | None = None,
        vector_filter: str | None = None,
        window: int = 20,
        weights: tuple[float, float] | None = None,
        scorer: str | None = None,
        params: Parameters | None = None,
        timeout: Duration | None = None,
    ) -> Result[list[Row]]:
        """FT.HYBRID: rank documents by `query` and by their vector in `field`, and fuse the first `window` of each.

        The second ranking has the `nearest` vectors that match `vector_filter`, or those within `radius`. Their ranks
        decide, or with `weights` the weighted sum of the two scores. The best rows come first: 10 without a Limit. A
        row has `__key` and `__score`, or what the steps load. `timeout` is in milliseconds.
        """
        words: list[Argument] = ["SEARCH", query, *option("SCORER", scorer)]
        words += ["VSIM", "@" + field.removeprefix("@"), "$" + _HYBRID_VECTOR]
        words += ["KNN", 2, "K", nearest] if radius is None else ["RANGE", 2, "RADIUS", radius]
        words += option("FILTER", vector_filter)
        # COMBINE is always sent. Without it, a server would take a first step FILTER for the filter of the vectors.
        fusion: list[Argument] = [] if weights is None else ["ALPHA", weights[0], "BETA", weights[1]]
        words += ["COMBINE", "LINEAR" if fusion else "RRF", *counted([*fusion, "WINDOW", window]), *_words(steps)]
        words += [*_parameters({**(params or {}), _HYBRID_VECTOR: vector}), *milliseconds_option("TIMEOUT", timeout)]
        return self._run(_hybrid_rows, "FT.HYBRID", index, *words)


def aggregation(index: Key, query: str, steps: Iterable[Clause], options: QueryOptions) -> list[Argument]:
    """Return the words of an FT.AGGREGATE."""
    return ["FT.AGGREGATE", index, query, *_query_options(options), *_words(steps)]


def as_rows(reply: Reply) -> list[Row]:
    if isinstance(reply, dict):
        return [_fields(as_record(each).get("extra_attributes")) for each in as_record(reply)["results"]]
    return [_fields(each) for each in reply[1:]]


def _words(clauses: Iterable[Clause]) -> list[Argument]:
    return [word for clause in clauses for word in clause.arguments()]


def _counted_option(name: str, values: Values | None) -> list[Argument]:
    return [] if values is None else [name, *counted(values)]


def _returned(fields: Values | Mapping[str, str] | None) -> list[Argument] | None:
    if isinstance(fields, Mapping):
        return [word for path, name in fields.items() for word in (path, "AS", name)]
    return None if fields is None else listed(fields)


def _query_options(options: QueryOptions) -> list[Argument]:
    if unknown := options.keys() - QueryOptions.__optional_keys__:
        raise TypeError(f"a query has no option {min(unknown)!r}")
    return [
        *flag("VERBATIM", options.get("verbatim", False)),
        *option("SCORER", options.get("scorer")),
        *milliseconds_option("TIMEOUT", options.get("timeout")),
        *_parameters(options.get("params", {})),
        *("DIALECT", options.get("dialect", 2)),
    ]


def _parameters(parameters: Parameters) -> list[Argument]:
    words: list[Argument] = []
    for name, value in parameters.items():
        words += [name, value if isinstance(value, Argument) else pack_vector(value)]
    return _counted_option("PARAMS", words or None)


def _hybrid_rows(reply: Reply) -> list[Row]:
    return [_fields(each) for each in as_record(reply)["results"]]


def _fields(reply: Reply) -> dict[str, Any]:
    """Redis sends null for the fields of a document that has expired during the query."""
    return {} if reply is None else as_record(reply)


def _search_result(has_scores: bool, has_fields: bool, reply: Reply) -> SearchResult[Any]:
    if isinstance(reply, dict):
        result = as_record(reply)
        documents = [
            Document(each["id"], float(each["score"]) if has_scores else None, _fields(each.get("extra_attributes")))
            for each in map(as_record, result["results"])
        ]
        return SearchResult(result["total_results"], documents)
    step = 1 + has_scores + has_fields
    parts = [reply[start : start + step] for start in range(1, len(reply), step)]
    documents = [
        Document(each[0], float(each[1]) if has_scores else None, _fields(each[-1]) if has_fields else {})
        for each in parts
    ]
    return SearchResult(reply[0], documents)


def _index_info(reply: Reply) -> IndexInfo[Any]:
    info = as_record(reply)
    definition = as_record(info["index_definition"])
    return IndexInfo(
        name=info["index_name"],
        on=as_str(definition["key_type"]),
        prefixes=list(definition["prefixes"]),
        fields=[_index_field(each) for each in info["attributes"]],
        documents=int(info["num_docs"]),
        failures=int(info["hash_indexing_failures"]),
        is_indexing=bool(int(info["indexing"])),
        reply=info,
    )


def _index_field(reply: Reply) -> IndexField:
    # In RESP2, flags without a value follow the first three pairs.
    field = as_record(reply if isinstance(reply, dict) else reply[:6])
    return IndexField(*(as_str(field[name]) for name in ("attribute", "identifier", "type")))
