"""A search in which a named fault of data never finds a key says so."""

import pytest

from tests.support.pytest_project import PytestProject

pytestmark = pytest.mark.long

TEST = """
import pytest
from redis import Redis

@pytest.mark.trivet_seeds(2)
def test_it(trivet_server):
    redis = Redis.from_url(trivet_server.url)
    redis.set("without expiry", 1)
    with trivet_server.chaos(kinds=["expiry"], rate=1):
        redis.get("without expiry")
    with trivet_server.chaos(kinds=["eviction"], rate=1):
        redis.get("without expiry")
"""


def test_pytest_warns_only_of_the_fault_that_never_happened(tmp_path):
    output = PytestProject(tmp_path).run(TEST)
    assert "1 passed" in output
    assert "No seed had the fault expiry" in output
    assert "No seed had the fault eviction" not in output
