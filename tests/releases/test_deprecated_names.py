"""Former names of `trivet_wire` work, and name their successors."""

import runpy
from importlib.util import find_spec

import pytest

from tests.support.processes import HOST, start_trivet_node
from trivet_wire.addresses import Address
from trivet_wire.connection import connect
from trivet_wire.failures import first_of

pytestmark = pytest.mark.long


def test_answers():
    with pytest.deprecated_call(match="reply_parsing"):
        answers = runpy.run_path(find_spec("trivet_wire.answers").origin)
    assert answers["info_fields"](b"# Server\r\nrole:master\r\n") == {"role": "master"}
    assert answers["as_dict"]([b"a", 1]) == {b"a": 1}


def test_an_address_is_a_pair():
    host, port = address = Address("::1", 7000)
    assert address == (host, port) == ("::1", 7000)
    assert f"{address}" == "[::1]:7000"


def test_first_of():
    with pytest.deprecated_call(match="unwrap_group"), pytest.raises(KeyError), first_of(KeyError):
        raise ExceptionGroup("both", [ValueError(), KeyError()])


async def test_connect_with_host_and_port(tmp_path):
    with start_trivet_node(tmp_path) as node, pytest.deprecated_call(match="Address"):
        for connection in (await connect(HOST, node.port, 30), await connect(host=HOST, port=node.port, timeout_s=30)):
            assert await connection.call("PING") == b"PONG"
            await connection.close()
