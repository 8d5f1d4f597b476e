"""A host name that cannot be used ends no process, also after a restart with that name in its files.

None of these names can be encoded, so no resolver is asked.
"""

import pytest

from tests.support.cluster_processes import PATIENT, nodes
from tests.support.processes import HOST, start_sentinel, start_trivet_node, wait_until
from trivet_wire.addresses import Address
from trivet_wire.config_text import to_text
from trivet_wire.connection import ErrorReply, connect
from trivet_wire.process.host import SystemHost

pytestmark = pytest.mark.release

PASTED = "localhost”".encode()
NAMES = [PASTED, b"caf\xe9", b"localhost\0", "“two words\n”".encode()]


def restart(server):
    assert server.stop() == 0, server.log()
    server.start()


def check_clean_end(server):
    assert server.stop() == 0, server.log()
    assert "Traceback" not in server.log(), server.log()


@pytest.mark.parametrize("name", NAMES)
async def test_connectors_raise_os_errors(name):
    with pytest.raises(OSError, match="Invalid address"):
        await SystemHost().connect(to_text(name), 1, None, HOST)
    with pytest.raises(OSError, match="Invalid address"):
        await connect(Address(to_text(name), 1), 30)


def test_an_announced_name(tmp_path):
    with nodes(tmp_path, 2, *PATIENT) as (first, second):
        first.call("CLUSTER", "MEET", HOST, second.port)
        wait_until(lambda: first.call("CLUSTER", "MYID") in second.call("CLUSTER", "NODES"), 30, "the nodes meet")
        assert first.call("CONFIG", "SET", "cluster-announce-ip", PASTED) == b"OK"
        wait_until(lambda: PASTED in second.call("CLUSTER", "NODES"), 30, "the name is known")
        restart(second)
        assert PASTED in second.call("CLUSTER", "NODES")
        assert first.call("CONFIG", "SET", "cluster-announce-ip", HOST) == b"OK"
        wait_until(lambda: b"disconnected" not in second.call("CLUSTER", "NODES"), 30, "the link is up again")
        check_clean_end(first)
        check_clean_end(second)


def test_a_name_that_nodes_conf_cannot_hold_is_refused(tmp_path):
    with nodes(tmp_path, 1) as (node,):
        for name in (*NAMES[1:], b"127.0.0.1,", b"127.0.0.1 ", "localhost\N{NO-BREAK SPACE}".encode()):
            assert "spaces, commas" in str(node.call("CONFIG", "SET", "cluster-announce-ip", name))
            assert "host:port" in str(node.call("CONFIG", "SET", "external-endpoint", name + b":7000"))
        restart(node)
        check_clean_end(node)


@pytest.mark.parametrize("name", NAMES)
def test_the_name_of_a_primary_or_target(tmp_path, name):
    with start_trivet_node(tmp_path, "--logfile", "server.log") as node:
        node.call("SET", "key", "value")
        assert str(node.call("MIGRATE", name, node.port, "key", 0, 1000)).startswith("IOERR")
        assert node.call("REPLICAOF", name, node.port) == b"OK"
        wait_until(lambda: node.log().count("Invalid address") >= 2, 30, "the node tries again")
        assert b"master_link_status:down" in node.call("INFO", "replication")
        assert node.call("ROLE")[:2] == [b"slave", name]
        assert node.call("GET", "key") == b"value"
        check_clean_end(node)


@pytest.mark.parametrize("name", NAMES)
def test_the_names_that_a_sentinel_hears(tmp_path, name):
    with start_trivet_node(tmp_path) as node, start_sentinel(tmp_path, "sentinel resolve-hostnames yes") as sentinel:
        assert sentinel.call("SENTINEL", "MONITOR", "good", HOST, node.port, 2) == b"OK"
        reply = sentinel.call("SENTINEL", "MONITOR", "bad", name, node.port, 2)
        hello = b"%s,%d,%s,0,good,%s,%d,0" % (name, node.port, b"a" * 40, HOST.encode(), node.port)
        assert sentinel.call("PUBLISH", "__sentinel__:hello", hello) == 1
        restart(sentinel)
        assert len(sentinel.call("SENTINEL", "MASTERS")) == (1 if isinstance(reply, ErrorReply) else 2)
        assert isinstance(sentinel.call("SENTINEL", "SENTINELS", "good"), list)
        wait_until(lambda: b"master" in sentinel.call("SENTINEL", "MASTER", "good")[:10], 30, "the good link is up")
        check_clean_end(sentinel)
