"""WAITAOF at the end of a pipeline."""

import pytest

from tests.support.processes import start_server, start_trivet_node
from tests.support.tools import newer_server

pytestmark = pytest.mark.long

_OPTIONS = ("--appendonly", "yes", "--appendfsync", "always")


@pytest.fixture(scope="module", params=["redis-8", "trivet"])
def durable(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("durable")
    if request.param == "trivet":
        server = start_trivet_node(directory, *_OPTIONS)
    else:
        server = start_server([str(newer_server(request.param))], directory, *_OPTIONS)
    with server:
        yield server


async def test_waitaof_counts_the_nodes_that_have_synced(shell, durable):
    async with shell.Client(*durable.address) as client:
        pipeline = client.pipeline()
        pipeline.set("a", "v")
        pipeline.waitaof(1, 0, 0)
        with pytest.raises(ValueError, match="one WAIT or WAITAOF"):
            pipeline.wait(1, 10)
        assert await pipeline.execute() == [True, (1, 0)]
