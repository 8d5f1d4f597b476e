"""The targets for the query language and for FT.CREATE. A line break separates the arguments of a command."""

from functools import cache
from random import Random

from tests.support.search_indexes import answer, value_of
from tests.support.search_samples import Samples
from trivet_node.search.definitions import parse_create
from trivet_node.search.index import Index
from trivet_node.search.indexes import vectors  # noqa: F401 (the fuzzer follows only what is imported at once)
from trivet_node.search.searching import parse_search  # noqa: F401
from trivet_node.search.views import View
from trivet_wire.errors import CommandError

_DOCUMENTS = 12
_OPTIONS = [
    b"WITHSCORES\nSCORER\nTFIDF\nLIMIT\n1\n3\nRETURN\n4\n$.color\nAS\nc\nprice",
    b"SORTBY\nprice\nDESC\nWITHSORTKEYS\nGEOFILTER\nplace\n13\n52\n100\nkm\nLANGUAGE\ngerman\nTIMEOUT\n5",
]


@cache
def _filled(on_json: bool) -> tuple[Index, dict[bytes, object]]:
    samples = Samples(Random(1), on_json)
    index = Index(parse_create(samples.create("index")))
    values = {b"doc:%d" % at: value_of(index.definition, samples.document()) for at in range(_DOCUMENTS)}
    for key, value in values.items():
        index.put(key, value)
    return index, values


def run_search(data: bytes) -> None:
    """Search hashes on one shard, and JSON on two."""
    for on_json in (False, True):
        index, values = _filled(on_json)
        shards = [index, Index(index.definition)] if on_json else [index]
        try:
            reply = answer(shards, View(values.get), [b"FT.SEARCH", b"index", *data.split(b"\n")])
        except CommandError:
            continue
        assert 0 <= reply[0] <= len(index)


def create_index(data: bytes) -> None:
    """Parse a definition. If it is valid, it must index documents, describe itself and forget them again."""
    try:
        definition = parse_create([b"FT.CREATE", b"index", *data.split(b"\n")])
    except CommandError:
        return
    assert parse_create(definition.arguments()).fields_by_name.keys() == definition.fields_by_name.keys()
    index = Index(definition)
    empty_bytes = index.used_bytes()
    values = dict(_filled(definition.on_json)[1])
    for field in [] if definition.on_json else definition.fields[:8]:
        values[b"doc:" + field.path] = value_of(definition, {field.path: field.name})
        values[b"doc:all" + field.path] = value_of(definition, {field.path: data})
    for key, value in values.items():
        index.put(key, value)
    assert answer([index], View(values.get), [b"FT.SEARCH", b"index", b"*", b"WITHSCORES"])[0] == len(index)
    answer([index], View(values.get), [b"FT.INFO", b"index"])
    for key in values:
        index.remove(key)
    assert index.used_bytes() == empty_bytes


def search_examples() -> list[bytes]:
    samples = Samples(Random(1), on_json=False)
    return [b"\n".join([*samples.search("index")[2:], _OPTIONS[at % 2]]) for at in range(60)]


def create_examples() -> list[bytes]:
    options = b"FILTER\n@price>2\nSCORE\n0.5\nSCORE_FIELD\nprice\nLANGUAGE\nfrench\nSTOPWORDS\n1\nfox\nNOHL\n"
    schemas = [b"\n".join(Samples(Random(seed), seed % 2 == 1).create("index")[2:]) for seed in range(6)]
    return schemas + [options + schema for schema in schemas]
