"""FT.HYBRID ranks the documents of all shards together."""

import struct

import pytest

from tests.simulation.search.library import YEARS

pytestmark = pytest.mark.long


def test_ranks_count_over_all_shards(library):
    schema = "SCHEMA shelf TAG year NUMERIC place VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
    assert library.call(library.primaries[2], f"FT.CREATE near PREFIX 1 book: {schema}") == b"OK"
    for key, year in YEARS.items():
        library.system.call(library.owner(key), "HSET", key, "place", struct.pack("<f", year))
    words = (
        "FT.HYBRID near SEARCH @shelf:{a|b} VSIM @place $here COMBINE RRF 4 WINDOW 3 CONSTANT 0 LOAD 2 @year @__score"
    )
    # The text ranks the first three books of shelf a, from 1902, 1905 and 1908. The nearest are from 1905, 1906, 1904.
    expected = {1905: 1 / 2 + 1, 1902: 1, 1906: 1 / 2, 1908: 1 / 3, 1904: 1 / 3}
    for node in (library.primaries[0], library.replicas[1]):
        reply = library.system.call(node, *words.split(), "PARAMS", 2, "here", struct.pack("<f", 1905.25))
        found = {int(year): float(score) for _, score, _, year in reply[3]}
        assert (reply[1], list(found), found) == (5, list(expected), pytest.approx(expected))
