"""Tools that ask a sentinel while one of its groups ends."""

import pytest

from tests.support.scripted_server import UNKNOWN, scripted
from trivet_client import Options
from trivet_deploy.admin.cluster.sentinels import wait_until_watched
from trivet_deploy.admin.cluster.view import ClusterConnections
from trivet_deploy.admin.monitoring.servers import find_servers
from trivet_wire.connection import ErrorReply, encode_request

GONE = b"-ERR No such master with that name\r\n"
INFO = b"redis_mode:sentinel\r\nrole:slave\r\nrun_id:replica\r\n"


def rows(**ports):
    each = [("name", name, "runid", name, "ip", "127.0.0.1", "port", port) for name, port in ports.items()]
    return b"*%d\r\n" % len(each) + b"".join(map(encode_request, each))


def sentinel_and_replica(error):
    """One fake for both. The sentinel lists two groups, and answers questions about the first with `error`."""
    replies = {
        b"INFO": b"$%d\r\n%b\r\n" % (len(INFO), INFO),
        b"MASTERS": rows(gone=1, kept=2),
        b"gone": error,
        b"REPLICAS": rows(replica=3),
        b"SENTINELS": rows(),
    }

    async def answer(request):
        return next((reply for word, reply in replies.items() if word in request), UNKNOWN)

    return scripted(answer)


async def test_the_servers_of_the_other_groups_are_found():
    async with sentinel_and_replica(GONE) as server:
        found = await find_servers(server.address, Options())
    assert [node.port for node in found.nodes] == [2, 3]


async def test_other_errors_are_raised():
    async with sentinel_and_replica(b"-NOPERM no\r\n") as server:
        with pytest.raises(ErrorReply, match="NOPERM"):
            await find_servers(server.address, Options())


async def test_a_new_replica_counts_as_watched():
    warnings = []
    async with sentinel_and_replica(GONE) as server:
        cluster = ClusterConnections(server.address, Options(), warnings.append)
        await wait_until_watched(cluster, [server.address], Options(), server.address)
        await cluster.connection(server.address).close()
    assert warnings == []
