"""The stored form of indexes and aliases."""

import itertools

from trivet_node.search.catalog import ALIAS, INDEX, Catalog, Entry, decode_entries, encode_entries

WORDS = [b"FT.CREATE", b"i", b"SCHEMA", b"\0\xff", b"TAG"]
ENTRIES = [Entry(INDEX, b"i", 5, b"a", WORDS), Entry(ALIAS, b"", 6, b"", [b"i"]), Entry(INDEX, b"gone", 7, b"b", [])]


def test_the_format_stays_readable_for_later_releases():
    encoded = b"\5\0\0\0" + b"\5\0\0\0alias" + b"\1\0\0\0a" + b"\2\0\0\x0012" + b"\1\0\0\0o" + b"\1\0\0\0i"
    assert encode_entries([Entry(ALIAS, b"a", 12, b"o", [b"i"])]) == encoded
    (entry,) = decode_entries(encoded)
    assert (entry.kind, entry.name, entry.counter, entry.origin, entry.words) == (ALIAS, b"a", 12, b"o", [b"i"])


def test_entries_that_are_cut_off_are_refused():
    encoded = encode_entries(ENTRIES)
    readable = [size for size in range(len(encoded) + 1) if decode_entries(encoded[:size]) is not None]
    assert readable == [len(encode_entries(ENTRIES[:count])) for count in range(4)]
    assert decode_entries(b"\xff" * 8) is None


def test_catalogs_agree_whatever_the_order_of_the_versions():
    versions = [*ENTRIES, Entry(INDEX, b"i", 5, b"b", []), Entry(INDEX, b"gone", 8, b"a", WORDS)]
    digests = set()
    for order in itertools.permutations(versions):
        catalog = Catalog(keeps_tombstones=True)
        for entry in order:
            catalog.store(catalog.newer_among([entry]))
        assert [entry.name for entry in catalog.living(INDEX)] == [b"gone"]
        assert catalog.resolve(b"") is None
        digests.add(catalog.digest())
    assert len(digests) == 1


def test_a_lone_node_keeps_no_tombstones():
    catalog = Catalog(keeps_tombstones=False)
    catalog.store(ENTRIES)
    assert catalog.resolve(b"").words == WORDS
    catalog.store([Entry(each.kind, each.name, 9, b"", []) for each in ENTRIES])
    assert (catalog.encode(), catalog.size_bytes, catalog.highest_counter) == (b"", 0, 9)
