import pytest

from trivet_deploy import LocalServer


@pytest.fixture
def server():
    with LocalServer(server="simulated") as started:
        yield started
