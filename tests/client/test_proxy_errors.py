"""The client behind a proxy that has lost a reply."""

import pytest

from tests.support.scripted_server import UNKNOWN, scripted
from tests.support.tunnels import UNKNOWN as OUTCOME_UNKNOWN
from trivet_client import ConnectionLost

pytestmark = pytest.mark.long


async def test_a_write_whose_outcome_the_proxy_does_not_know_may_have_run(shell):
    async def proxy(request):
        return f"-{OUTCOME_UNKNOWN}\r\n".encode() if request[0] == b"INCR" else UNKNOWN

    async with scripted(proxy) as server, shell.Client(*server.address) as client:
        with pytest.raises(ConnectionLost):
            await client.execute("INCR", "n")
        assert server.names().count(b"INCR") == 1
