"""Search through redis-py's RedisCluster, on real nodes with TLS, a password, a secret for the bus and a user."""

from contextlib import ExitStack

import pytest
from redis.cluster import RedisCluster
from redis.commands.search.aggregation import AggregateRequest
from redis.commands.search.field import NumericField, TextField
from redis.commands.search.index_definition import IndexDefinition
from redis.commands.search.query import Query
from redis.exceptions import NoPermissionError, ResponseError

from tests.support.certificates import Certificates
from tests.support.cluster_processes import PATIENT, start_node
from tests.support.clusters import form_cluster
from tests.support.processes import HOST, free_port

pytestmark = pytest.mark.release

PASSWORD = "a password"
SHARDS = 3
BOOKS = 60


@pytest.fixture
def connect(tmp_path):
    """Return a function that connects to a cluster whose nodes talk to each other only with TLS and a secret."""
    files, ports = Certificates(tmp_path / "certificates"), [free_port() for _ in range(SHARDS)]
    protection = (*PATIENT, "--tls-cluster", "yes", "--cluster-secret", "a secret")
    tls = {"ssl_ca_certs": str(files.authority), "ssl_certfile": str(files.certificate), "ssl_keyfile": str(files.key)}
    with ExitStack() as stack:
        nodes = [stack.enter_context(start_node(tmp_path, *files.options(port), *protection)) for port in ports]
        form_cluster(nodes)
        for node in nodes:
            assert node.call("ACL", "SETUSER", "reader", "on", f">{PASSWORD}", "+@all", "~book:1*") == b"OK"
            assert node.call("CONFIG", "SET", "requirepass", PASSWORD) == b"OK"
        yield lambda **options: stack.enter_context(
            RedisCluster(HOST, ports[0], ssl=True, password=PASSWORD, protocol=2, **tls, **options)
        )


def test_redis_py_creates_searches_and_drops_an_index_of_all_shards(connect):

    client = connect()
    books = client.ft("books")
    books.create_index([TextField("title"), NumericField("year")], definition=IndexDefinition(prefix=["book:"]))
    for number in range(BOOKS):
        client.hset(f"book:{number}", mapping={"title": "a tale", "year": 1900 + number, "cover": "x" * 100_000})
    assert all(client.dbsize(target_nodes=node) > 0 for node in client.get_primaries())

    found = books.search(Query("tales @year:[1910 +inf]").sort_by("year").paging(0, BOOKS))
    assert [(each.id, len(each.cover)) for each in found.docs] == [(f"book:{n}", 100_000) for n in range(10, BOOKS)]
    assert int(books.info()["num_docs"]) == BOOKS

    page = books.aggregate(AggregateRequest("*").load("@year").cursor(count=25))
    years = [int(row[1]) for row in page.rows]
    while page.cursor.cid:
        page = books.aggregate(page.cursor)
        years += [int(row[1]) for row in page.rows]
    assert sorted(years) == list(range(1900, 1900 + BOOKS))

    restricted = connect(username="reader").ft("books")
    assert restricted.search(Query("*").no_content()).total == 11
    with pytest.raises(NoPermissionError):
        restricted.dropindex(delete_documents=True)

    books.dropindex(delete_documents=True)
    assert client.dbsize(target_nodes=RedisCluster.PRIMARIES) == 0
    with pytest.raises(ResponseError, match="Unknown index name"):
        books.info()
