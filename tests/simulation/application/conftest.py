import pytest

from trivet_deploy import LocalCluster, LocalServer
from trivet_deploy.testing.in_process.simulated.runner import SimulatedRunner


@pytest.fixture
def server():
    with LocalServer(server="simulated") as started:
        yield started


@pytest.fixture
def cluster():
    with LocalCluster(server="simulated") as started:
        yield started


@pytest.fixture
def unrepeatable(server):
    return SimulatedRunner.current.unrepeatable
