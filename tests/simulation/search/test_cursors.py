"""In a cluster, a cursor lives on the node that the client has asked."""

from trivet_deploy.simulation.servers import NODE_PORT

AGGREGATE = "FT.AGGREGATE {} * LOAD 1 @year WITHCURSOR COUNT 5"


def cursor_count(library, node, name):
    info = library.call(node, f"FT.INFO {name}")
    return info[info.index(b"cursor_stats") + 1][1]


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
