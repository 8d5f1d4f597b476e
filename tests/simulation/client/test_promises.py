"""The client keeps its promises under chaos(). `--trivet-seeds 500` runs more seeds."""

import pytest

from tests.simulation.client.promises import Run
from tests.support.amount import scaled

pytestmark = pytest.mark.long


@pytest.mark.trivet_seeds(scaled(1))
async def test_with_one_server(shell, trivet_server):
    await Run(shell, trivet_server).run()


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_sentinels(sync=True)
async def test_behind_sentinels(shell, trivet_sentinels):
    await Run(shell, trivet_sentinels).run()


@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_cluster(sync=True)
async def test_in_a_cluster(shell, trivet_cluster):
    await Run(shell, trivet_cluster).run()
