"""In a cluster, a cursor lives on the node that the client has asked."""

import pytest

from tests.simulation.failover_rules import voting_cluster
from tests.simulation.operating import pipeline
from tests.simulation.search.library import BY_YEAR, YEARS, Library
from trivet_deploy.servers.simulated_host.servers import NODE_PORT
from trivet_node.search.aggregation import cursors

AGGREGATE = "FT.AGGREGATE {} * LOAD 1 @year WITHCURSOR COUNT 5"


def cursor_count(library, node, name):
    info = library.call(node, f"FT.INFO {name}")
    return info[info.index(b"cursor_stats") + 1][1]


def read_all(library, node, first):
    """Return the rows of each batch, from a first reply on."""
    batch, cursor = first
    batches = [batch[1:]]
    while cursor:
        batch, cursor = library.call(node, f"FT.CURSOR READ books {cursor}")
        batches.append(batch[1:])
    return batches


def years_in(*batches):
    return sorted(int(row[1]) for batch in batches for row in batch)


def leave_room_for_keys_only(library, node):
    assert library.call(node, "CONFIG SET maxmemory 4000") == b"OK"


def in_transaction(library, node, line):
    return pipeline(library.system, node, ["MULTI"], line.split(), ["EXEC"])[-1][0]


@pytest.mark.long
@pytest.mark.parametrize(
    "steps",
    [
        "LOAD 2 year __key APPLY @year*2 AS year FILTER @year>3804 APPLY @year+1 AS next",
        "LOAD * SORTBY 2 @year DESC LIMIT 1 9 FILTER @year!=1905 APPLY @year+1 AS next",
        "ADDSCORES LOAD 1 __key LIMIT 2 7",
        "LOAD 1 year FILTER @year<0",
        "GROUPBY 1 @shelf REDUCE TOLIST 1 @year AS years",
    ],
)
def test_a_cursor_has_the_rows_of_the_same_request_without_one(library, steps):
    node, line = library.replicas[1], f"FT.AGGREGATE books * {steps}"
    batches = read_all(library, node, library.call(node, f"{line} WITHCURSOR COUNT 2"))
    assert [row for batch in batches for row in batch] == library.call(node, line)[1:]


def test_a_cursor_over_large_documents_needs_little_memory(library):
    node = library.primaries[1]
    for key in YEARS:
        library.system.call(library.owner(key), "HSET", key, "text", "x" * 100_000)
    assert library.call(node, "CONFIG SET maxmemory 3000000") == b"OK"
    first = library.call(node, "FT.AGGREGATE books * LOAD 1 text WITHCURSOR COUNT 1")
    assert node.server.search.cursors.used_bytes < 1000
    assert read_all(library, node, first) == [[[b"text", b"x" * 100_000]]] * len(YEARS)


def test_a_read_shows_the_current_documents_on_their_current_shards(library):
    source, target, node = library.primaries
    leave_room_for_keys_only(library, node)
    first = library.call(node, "FT.AGGREGATE books '@year:[0 3000]' SORTBY 1 @year MAX 99 WITHCURSOR COUNT 3")
    library.call(node, "CONFIG SET maxmemory 0")
    library.open_slot(source, target)
    library.migrate(source, target, BY_YEAR[3])
    for key, year in ((BY_YEAR[4], 4000), (BY_YEAR[5], 1)):
        library.system.call(library.owner(key), "HSET", key, "year", year)
    library.system.call(library.owner(BY_YEAR[7]), "DEL", BY_YEAR[7])
    years = [[int(row[1]) for row in batch] for batch in read_all(library, node, first)]
    assert years == [[1900, 1901, 1902], [1903, 1, 1906], [1908, 1909, 1910], [1911]]


def test_a_read_that_fails_loses_no_rows(library):
    node = library.primaries[0]
    leave_room_for_keys_only(library, node)
    _, cursor = library.call(node, "FT.AGGREGATE books * SORTBY 1 @year MAX 99 WITHCURSOR COUNT 6")
    library.call(library.primaries[1], "CLIENT PAUSE 3500")
    assert library.error(node, f"FT.CURSOR READ books {cursor}").startswith("CLUSTERDOWN Search needs all shards")
    library.fail_over(library.primaries[2])
    batch, cursor = library.call(node, f"FT.CURSOR READ books {cursor}")
    assert ([int(row[1]) for row in batch[1:]], cursor) == (list(range(1906, 1912)), 0)


def test_a_transaction_and_a_script_read_a_cursor_while_the_other_shards_are_down(simulate):
    library = Library(simulate(voting_cluster(3, 0))).filled()
    node, *others = library.primaries
    first, cursor = library.call(node, AGGREGATE.format("books"))
    for other in others:
        other.kill()
    library.system.expect(lambda: not node.state.healthy, "the failure")
    second, _ = in_transaction(library, node, f"FT.CURSOR READ books {cursor}")
    third, cursor = library.system.call(
        node, "EVAL", "return redis.call('FT.CURSOR', 'READ', 'books', ARGV[1])", 0, cursor
    )
    assert (years_in(first[1:], second[1:], third[1:]), cursor) == (sorted(YEARS.values()), 0)
    assert node.server.search.cursors.used_bytes == 0


@pytest.mark.parametrize("call", [Library.call, in_transaction])
def test_a_transaction_reads_a_cursor_from_the_time_of_a_single_shard(simulate, call):
    library = Library(simulate(voting_cluster(1, 0))).filled()
    (node,) = library.primaries
    first, cursor = call(library, node, AGGREGATE.format("books"))
    library.open_slot(node, library.add_primary())
    rest, _ = in_transaction(library, node, f"FT.CURSOR READ books {cursor} COUNT 99")
    assert years_in(first[1:], rest[1:]) == sorted(YEARS.values())


def test_prefetched_rows_stay_and_keep_no_later_cursor_from_opening(library):
    node = library.primaries[0]
    library.call(node, "CONFIG SET maxmemory 10000")
    firsts = [library.call(node, AGGREGATE.format("books")) for _ in range(5)]
    assert node.server.search.cursors.used_bytes <= 2 * 2500
    assert "exceed the limit" in library.error(node, AGGREGATE.format("books"))
    library.call(node, "CONFIG SET maxmemory 0")
    (batch, oldest), *later = firsts
    rest, _ = in_transaction(library, node, f"FT.CURSOR READ books {oldest} COUNT 99")
    assert years_in(batch[1:], rest[1:]) == sorted(YEARS.values())
    assert "needs other shards" in str(in_transaction(library, node, f"FT.CURSOR READ books {later[-1][1]}"))
    assert [years_in(*read_all(library, node, first)) for first in later] == [sorted(YEARS.values())] * 4
    assert node.server.search.cursors.used_bytes == 0


def test_a_prefetch_that_fails_leaves_its_error_to_the_read(library):
    node, last = library.primaries[0], max(YEARS)
    for key in YEARS:
        library.system.call(library.owner(key), "HSET", key, "n", "text" if key == last else 1)
    first = library.call(node, "FT.AGGREGATE books * LOAD 2 year n APPLY @n*2 AS n WITHCURSOR COUNT 1")
    assert "to a number" in library.error(node, f"FT.CURSOR READ books {first[1]} COUNT 99")
    library.system.call(library.owner(last), "HSET", last, "n", 1)
    assert years_in(*read_all(library, node, first)) == sorted(YEARS.values())


def test_a_transaction_reads_a_cursor_whose_prefetch_has_outlasted_the_time_limit(library, monkeypatch):
    node, add = library.replicas[0], cursors.Prefetch.add

    def add_late(self, *arguments):
        self._cursors.now_ms += 20_000
        add(self, *arguments)

    monkeypatch.setattr(cursors.Prefetch, "add", add_late)
    first = library.call(node, "FT.AGGREGATE books * LOAD 1 year WITHCURSOR COUNT 1")
    rest = in_transaction(library, node, f"FT.CURSOR READ books {first[1]} COUNT 99")
    assert years_in(first[0][1:], rest[0][1:]) == sorted(YEARS.values())


def test_a_read_that_needs_shards_is_refused_in_a_transaction_and_loses_no_rows(library):
    node = library.primaries[0]
    leave_room_for_keys_only(library, node)
    first = library.call(node, AGGREGATE.format("books"))
    library.call(node, "CONFIG SET maxmemory 0")
    *_, (refused,) = pipeline(library.system, node, ["MULTI"], ["FT.CURSOR", "READ", "books", first[1]], ["EXEC"])
    assert "needs other shards" in str(refused)
    assert sorted(int(row[1]) for batch in read_all(library, node, first) for row in batch) == sorted(YEARS.values())


def test_a_cursor_is_not_idle_while_its_read_waits(library):
    node = library.primaries[0]
    leave_room_for_keys_only(library, node)
    _, cursor = library.call(node, AGGREGATE.format("books") + " MAXIDLE 500")
    library.call(library.primaries[1], "CLIENT PAUSE 1200")
    assert library.call(node, f"FT.CURSOR READ books {cursor}")[1] == cursor
    library.world.run(600)
    assert library.error(node, f"FT.CURSOR READ books {cursor}") == f"Cursor not found, id: {cursor}"


def test_two_connections_never_get_the_same_rows(library):
    node = library.primaries[0]
    leave_room_for_keys_only(library, node)
    _, cursor = library.call(node, AGGREGATE.format("books"))
    calls = [library.ask(node, f"FT.CURSOR READ books {cursor}") for _ in range(2)]
    library.world.run(100)
    assert [str(call.value) for call in calls].count(f"Cursor not found, id: {cursor}") == 1


def test_info_counts_the_cursors_of_the_node(library):
    node, other = library.primaries[:2]
    assert library.call(node, "FT.ALIASADD alias books") == b"OK"
    library.call(node, AGGREGATE.format("books"))
    assert [cursor_count(library, *each) for each in ((node, "books"), (node, "alias"), (other, "books"))] == [1, 1, 0]


def test_a_replica_that_lags_keeps_the_cursor_of_a_new_index(library):
    primary, replica = library.primaries[0], library.replicas[0]
    unblock = library.world.network.block([(replica.address, primary.address)], NODE_PORT)
    assert library.call(primary, "FT.CREATE new PREFIX 1 book: SCHEMA year NUMERIC") == b"OK"
    _, cursor = library.call(replica, AGGREGATE.format("new"))
    assert library.call(replica, "FT._LIST") == [b"books"]
    assert library.call(replica, f"FT.CURSOR READ new {cursor}")[1] == cursor
    unblock()
    library.wait_for_indexes([replica], [b"books", b"new"])
    assert library.call(primary, "FT.DROPINDEX new") == b"OK"
    library.wait_for_indexes([replica], [b"books"])
    assert library.error(replica, f"FT.CURSOR READ new {cursor}") == f"Cursor not found, id: {cursor}"
